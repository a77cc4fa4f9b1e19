/** Flags and help for `shoal cert` and its subcommands. */
import { Argument, Command } from "../parser/Cli.ts"
import { client, runClient } from "./Shared.ts"

const load = () => import("../commands/Cert.ts")

const host = Argument.String("host").pipe(Argument.withDescription("Host name, as shown by `shoal cert list`"))

const list = Command.make("list", client, (flags) => runClient(flags, load, (_) => _.list(flags))).pipe(
  Command.withDescription("Show the certificate status, expiry and last error of each host")
)

const add = Command.make("add", {
  files: Argument.String("file").pipe(
    Argument.withDescription("PEM files with the certificate, its intermediates and its private key, in any order"),
    Argument.atLeast(1)
  ),
  ...client
}, (flags) => runClient(flags, load, (_) => _.add(flags))).pipe(
  Command.withDescription("Install your own certificate, such as a wildcard, on every node"),
  Command.withExamples([{ command: "shoal cert add fullchain.pem privkey.pem" }])
)

const renew = Command.make("renew", { host, ...client }, (flags) => runClient(flags, load, (_) => _.renew(flags)))
  .pipe(Command.withDescription("Order a new certificate now, or retry a failed order"))

const remove = Command.make("remove", { host, ...client }, (flags) => runClient(flags, load, (_) => _.remove(flags)))
  .pipe(Command.withDescription("Remove a host's certificate"))

export const cert = Command.make("cert").pipe(
  Command.withDescription("Manage TLS certificates"),
  Command.withSubcommands([list, add, renew, remove])
)
