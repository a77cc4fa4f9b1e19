/** Flags and help for `shoal kv` and its subcommands. */
import { Command, optionalArgument, toggle } from "../parser/Cli.ts"
import * as KvData from "./KvData.ts"
import { client, runClient } from "./Shared.ts"

const load = () => import("../commands/Kv.ts")
const loadEngine = () => import("../commands/KvEngine.ts")

const status = Command.make("status", client, (flags) => runClient(flags, load, (_) => _.status(flags)))
  .pipe(Command.withDescription("Show the store's engine, holders and size"))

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

const move = Command.make("move", {
  engine: optionalArgument("engine", "`embedded`, `postgres` for the URL in SHOAL_KV_DATABASE, or a URL"),
  cancel: toggle("cancel", "Cancel the move that is under way"),
  acceptLoss: toggle("accept-loss", "Give up a lost database, and continue with the old embedded copy, if any"),
  ...client
}, (flags) => runClient(flags, loadEngine, (_) => _.move(flags))).pipe(
  Command.withDescription("Move the data to PostgreSQL or back, and verify it; writes wait meanwhile"),
  Command.withExamples([{ command: "shoal kv move postgres" }, { command: "shoal kv move embedded" }])
)

const connect = Command.make(
  "connect",
  {
    url: optionalArgument("url", "The database's URL, instead of SHOAL_KV_DATABASE"),
    acceptLoss: toggle("accept-loss", "Accept a copy of the tables, which may lack writes"),
    ...client
  },
  (flags) => runClient(flags, loadEngine, (_) => _.connect(flags))
).pipe(Command.withDescription("Use a database that already has the data, as after a change of its password"))

const prune = Command.make("prune", client, (flags) => runClient(flags, loadEngine, (_) => _.prune(flags)))
  .pipe(Command.withDescription("Delete the old copy that a move has left in the other engine"))

export const kv = Command.make("kv", client, (flags) => runClient(flags, load, (_) => _.status(flags))).pipe(
  Command.withDescription("Manage the key-value store"),
  Command.withSubcommands([status, ...KvData.commands, conflicts, recover, move, connect, prune])
)
