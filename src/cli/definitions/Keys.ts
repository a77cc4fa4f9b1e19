/** Flags and help for `shoal key` and its subcommands. */
import { Argument, Command, optionalArgument, text, toggle } from "../parser/Cli.ts"
import { client, loadAndRun, runClient } from "./Shared.ts"

const keyGenerate = Command.make("generate", {
  bits: text({ flag: "bits", metavar: "128|192|256", description: "Key length in bits", default: "256" }),
  out: text({ flag: "out", metavar: "FILE", description: "Write the key to a new file instead of stdout" })
}, (flags) => loadAndRun(() => import("../commands/Key.ts"), (_) => _.generate(flags))).pipe(
  Command.withDescription("Generate a key"),
  Command.withExamples([{ command: "shoal key generate --out cluster.key" }])
)

const keyToken = Command.make(
  "token",
  client,
  (flags) => runClient(flags, () => import("../commands/Key.ts"), (_) => _.token(flags))
).pipe(Command.withDescription("Print an admin API bearer token for use with curl or other clients"))

const keyList = Command.make(
  "list",
  client,
  (flags) => runClient(flags, () => import("../commands/Key.ts"), (_) => _.list(flags))
).pipe(Command.withDescription("List the installed keys and how many members use each key"))

const keyInstall = Command.make("install", {
  newKey: optionalArgument("key", "New key; visible in process lists, so prefer --from FILE"),
  from: text({ flag: "from", metavar: "FILE", description: "Read the new key from a file" }),
  ...client
}, (flags) => runClient(flags, () => import("../commands/Key.ts"), (_) => _.install(flags))).pipe(
  Command.withDescription("Install a key on all members so they can accept messages encrypted with it")
)

const keyStep = {
  id: Argument.String("id").pipe(Argument.withDescription("Fingerprint of the key, from `shoal key list`")),
  force: toggle("force", "Proceed even if the change would disconnect some members"),
  ...client
}

const keyUse = Command.make(
  "use",
  keyStep,
  (flags) => runClient(flags, () => import("../commands/Key.ts"), (_) => _.use(flags))
).pipe(Command.withDescription("Switch all members to an installed key for encryption"))

const keyRemove = Command.make(
  "remove",
  keyStep,
  (flags) => runClient(flags, () => import("../commands/Key.ts"), (_) => _.remove(flags))
).pipe(Command.withDescription("Remove a key from all members, and close connections that use it"))

export const key = Command.make("key").pipe(
  Command.withDescription("Generate and rotate cluster keys"),
  Command.withSubcommands([keyGenerate, keyToken, keyList, keyInstall, keyUse, keyRemove])
)
