/** Flags and help for `shoal domains` and its subcommands. */
import { Argument, Command, toggle } from "../parser/Cli.ts"
import { client, runClient } from "./Shared.ts"

const load = () => import("../commands/Domains.ts")

const domain = Argument.String("domain").pipe(Argument.withDescription("HOST, *.HOST or HOST/PREFIX"))

const list = Command.make("list", client, (flags) => runClient(flags, load, (_) => _.list(flags))).pipe(
  Command.withDescription("List domains and their functions (the default)")
)

const add = Command.make("add", {
  domain,
  name: Argument.String("name").pipe(Argument.withDescription("Function name")),
  force: toggle("force", "Reassign the domain if another function owns it"),
  ...client
}, (flags) => runClient(flags, load, (_) => _.add(flags))).pipe(
  Command.withDescription("Route a domain to a deployed function"),
  Command.withExamples([{ command: "shoal domains add shop.example.com shop" }])
)

const remove = Command.make("remove", { domain, ...client }, (flags) => runClient(flags, load, (_) => _.remove(flags)))
  .pipe(Command.withDescription("Stop serving a domain without removing its function"))

export const domains = Command.make("domains", client, (flags) => runClient(flags, load, (_) => _.list(flags))).pipe(
  Command.withDescription("List, add and remove domains"),
  Command.withSubcommands([list, add, remove])
)
