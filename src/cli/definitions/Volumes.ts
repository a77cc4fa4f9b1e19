/** Flags and help for `shoal volume` and its subcommands. */
import { Argument, Command, optionalArgument, text } from "../parser/Cli.ts"
import { functionName as name } from "./Functions.ts"
import { client, runClient } from "./Shared.ts"

const load = () => import("../commands/Volume.ts")

const to = (fallback: string) =>
  text({ flag: "to", metavar: "NODE", description: "Node to put it on", default: fallback })
const from = (fallback: string) =>
  text({ flag: "snapshot", metavar: "ID", description: "Snapshot to use", default: fallback })

const list = Command.make(
  "list",
  { name: optionalArgument("name", "List this function's snapshots"), ...client },
  (flags) => runClient(flags, load, (_) => _.list(flags))
).pipe(Command.withDescription("List the volumes, or the snapshots of one (the default)"))

const snapshot = Command.make(
  "snapshot",
  { name, ...client },
  (flags) => runClient(flags, load, (_) => _.snapshot(flags))
)
  .pipe(Command.withDescription("Take a snapshot now"))

const restore = Command.make(
  "restore",
  { name, snapshot: from("the newest"), to: to("its node, if that is running"), ...client },
  (flags) => runClient(flags, load, (_) => _.restore(flags))
).pipe(Command.withDescription("Return to a snapshot, after saving the current data in another"))

const move = Command.make(
  "move",
  { name, to: to("the node with the most room"), ...client },
  (flags) => runClient(flags, load, (_) => _.move(flags))
).pipe(Command.withDescription("Move a volume and its app to another node, without losing data"))

const save = Command.make("export", {
  name,
  file: Argument.String("file").pipe(Argument.withDescription("Tar file to write")),
  snapshot: from("a new one"),
  ...client
}, (flags) => runClient(flags, load, (_) => _.save(flags))).pipe(
  Command.withDescription("Download a volume's files"),
  Command.withExamples([{ command: "shoal volume export shop shop.tar" }])
)

const upload = Command.make("import", {
  name,
  path: Argument.String("path").pipe(
    Argument.withDescription("A project directory, or a tar file with the same paths")
  ),
  to: to("its node, if that is running"),
  ...client
}, (flags) => runClient(flags, load, (_) => _.upload(flags))).pipe(
  Command.withDescription("Replace a volume's files, after saving the current data in a snapshot"),
  Command.withExamples([{ command: "shoal volume import shop ." }])
)

const set = Command.make("set", {
  name,
  interval: text({ flag: "interval", metavar: "DURATION", description: "Time between snapshots; at first 1h" }),
  maxSize: text({
    flag: "max-size",
    metavar: "SIZE",
    description: "Largest volume that gets snapshots; at first 1024G"
  }),
  maxPause: text({ flag: "max-pause", metavar: "DURATION", description: "Longest pause for a snapshot; at first 2s" }),
  release: text({
    flag: "release",
    metavar: "stop|share",
    description: "Whether the app stops for its release command; at first stop"
  }),
  ...client
}, (flags) => runClient(flags, load, (_) => _.set(flags))).pipe(
  Command.withDescription("Show or change a volume's settings"),
  Command.withExamples([{ command: "shoal volume set shop --interval 5m --max-size 10G" }])
)

const remove = Command.make("remove", { name, ...client }, (flags) => runClient(flags, load, (_) => _.remove(flags)))
  .pipe(Command.withDescription("Delete a volume that is no longer in use, and its snapshots"))

export const volume = Command.make("volume", client, (flags) => runClient(flags, load, (_) => _.list(flags))).pipe(
  Command.withDescription("List, snapshot, restore, move, export, import and remove volumes"),
  Command.withSubcommands([list, snapshot, restore, move, save, upload, set, remove])
)
