/** Flags and help for `shoal secret` and its subcommands. */
import { Argument, Command, toggle } from "../parser/Cli.ts"
import { client, runClient } from "./Shared.ts"

const name = Argument.String("name").pipe(Argument.withDescription("Name of the secret, such as DATABASE_URL"))

const load = () => import("../commands/Secret.ts")

const gradual = toggle("gradual", "Keep each instance until its successor is ready, and wait for the last one")

const set = Command.make("set", { name, gradual, ...client }, (flags) => runClient(flags, load, (_) => _.set(flags)))
  .pipe(
    Command.withDescription("Create or rotate a secret, reading its value from stdin or a prompt"),
    Command.withExamples([
      { command: "shoal secret set DATABASE_URL" },
      { command: "shoal secret set SIGNING_KEY < key.pem" },
      { command: "shoal secret set DATABASE_URL --gradual" }
    ])
  )

const list = Command.make("list", client, (flags) => runClient(flags, load, (_) => _.list(flags))).pipe(
  Command.withDescription("List secrets and the functions that use them")
)

const remove = Command.make(
  "remove",
  { name, force: toggle("force", "Remove the secret even if it is in use; dependent functions will stop"), ...client },
  (flags) => runClient(flags, load, (_) => _.remove(flags))
).pipe(Command.withDescription("Remove a secret"))

export const secret = Command.make("secret").pipe(
  Command.withDescription("Manage encrypted environment variables for functions"),
  Command.withSubcommands([set, list, remove])
)
