/** Flags and help for the subcommands of `shoal kv` that work on data. */
import { Argument, Command, optionalArgument, text, toggle } from "../parser/Cli.ts"
import { client, runClient } from "./Shared.ts"

const load = () => import("../commands/KvData.ts")

const argument = (name: string, description: string) =>
  Argument.String(name).pipe(Argument.withDescription(description))
const namespace = argument("namespace", "A shared namespace, or FUNCTION/BINDING")
const name = argument("key", "Name of the key")

const list = Command.make("list", {
  namespace: optionalArgument("namespace", "List this namespace's keys"),
  prefix: text({ flag: "prefix", metavar: "TEXT", description: "List only the keys that start with this" }),
  ...client
}, (flags) => runClient(flags, load, (_) => _.list(flags)))
  .pipe(Command.withDescription("List the namespaces, or the keys of one"))

const get = Command.make("get", { namespace, name, ...client }, (flags) => runClient(flags, load, (_) => _.get(flags)))
  .pipe(Command.withDescription("Print a value; --json includes its metadata and expiration"))

const put = Command.make("put", {
  namespace,
  name,
  value: optionalArgument("value", "The value, which is otherwise read from stdin"),
  ttl: text({ flag: "ttl", metavar: "DURATION", description: "Time until the key expires" }),
  metadata: text({ flag: "metadata", metavar: "JSON", description: "Metadata to store with the key" }),
  ...client
}, (flags) => runClient(flags, load, (_) => _.put(flags))).pipe(
  Command.withDescription("Write a key"),
  Command.withExamples([{ command: "shoal kv put flags banner on --ttl 12h" }])
)

const deleteKey = Command.make(
  "delete",
  { namespace, name, ...client },
  (flags) => runClient(flags, load, (_) => _.deleteKey(flags))
)
  .pipe(Command.withDescription("Delete a key"))

const exportKeys = Command.make(
  "export",
  { namespace, file: argument("file", "JSON file to write, or - for stdout"), ...client },
  (flags) => runClient(flags, load, (_) => _.exportKeys(flags))
).pipe(Command.withDescription("Download a snapshot of a namespace"))

const importKeys = Command.make("import", {
  namespace,
  file: argument("file", "JSON file to read, or - for stdin"),
  overwrite: toggle("overwrite", "Replace existing keys"),
  ...client
}, (flags) => runClient(flags, load, (_) => _.importKeys(flags))).pipe(
  Command.withDescription("Add the keys from an export, or from Wrangler's bulk JSON"),
  Command.withExamples([{ command: "shoal kv import shop/SESSIONS sessions.json" }])
)

const pull = Command.make("pull", {
  namespace,
  id: argument("id", "ID of the namespace on Cloudflare"),
  overwrite: toggle("overwrite", "Replace existing keys"),
  ...client
}, (flags) => runClient(flags, () => import("../commands/KvPull.ts"), (_) => _.pull(flags))).pipe(
  Command.withDescription("Copy a namespace from Cloudflare, using CLOUDFLARE_ACCOUNT_ID and CLOUDFLARE_API_TOKEN"),
  Command.withExamples([{ command: "shoal kv pull shop/SESSIONS 0f2ac74b498b48028cb68387c421e279" }])
)

const limit = Command.make(
  "limit",
  { namespace, size: argument("size", "A size such as 100MiB, or `none`"), ...client },
  (flags) => runClient(flags, load, (_) => _.limit(flags))
).pipe(
  Command.withDescription("Limit the size of a namespace"),
  Command.withExamples([{ command: "shoal kv limit shop/CACHE 100MiB" }])
)

const remove = Command.make(
  "remove",
  { namespace, yes: toggle("yes", "Do not ask for confirmation"), ...client },
  (flags) => runClient(flags, load, (_) => _.remove(flags))
).pipe(Command.withDescription("Delete a namespace that is no longer in use"))

export const commands = [list, get, put, deleteKey, exportKeys, importKeys, pull, limit, remove] as const
