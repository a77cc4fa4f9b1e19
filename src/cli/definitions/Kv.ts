/** Flags and help for `shoal kv` and its subcommands. */
import { Command, toggle } from "../parser/Cli.ts"
import { client, runClient } from "./Shared.ts"

const load = () => import("../commands/Kv.ts")

const status = Command.make("status", client, (flags) => runClient(flags, load, (_) => _.status(flags)))
  .pipe(Command.withDescription("Show the store's holders and size"))

const conflicts = Command.make(
  "conflicts",
  { clear: toggle("clear", "Delete the discarded values"), ...client },
  (flags) => runClient(flags, load, (_) => _.conflicts(flags))
).pipe(
  Command.withDescription("List the writes that a merge discarded; --json includes their values"),
  Command.withExamples([{ command: "shoal kv conflicts --json > discarded.jsonl" }])
)

const recover = Command.make(
  "recover",
  { acceptLoss: toggle("accept-loss", "Confirm that writes on the missing copies may be lost"), ...client },
  (flags) => runClient(flags, load, (_) => _.recover(flags))
).pipe(Command.withDescription("Continue with the data on the reachable nodes, which may be none"))

export const kv = Command.make("kv", client, (flags) => runClient(flags, load, (_) => _.status(flags))).pipe(
  Command.withDescription("Manage the key-value store"),
  Command.withSubcommands([status, conflicts, recover])
)
