/** Stores contexts, which are the logins saved by `shoal login`, in a file that only its owner can read. */
import * as Effect from "effect/Effect"
import * as Formatter from "effect/Formatter"
import * as Schema from "effect/Schema"
import * as Fs from "node:fs/promises"
import * as Path from "node:path"
import * as DataDirectory from "../../os/DataDirectory.ts"
import * as SystemError from "../../os/SystemError.ts"
import * as JsonText from "../../os/text/JsonText.ts"
import * as TextFile from "../../os/text/TextFile.ts"
import { CommandError, UsageError } from "../Failure.ts"
import { isDestination } from "../machine/SshText.ts"
import { Session } from "../Session.ts"
import * as Client from "./Client.ts"

/** The built-in context, which connects to a node on this machine without a saved token. */
export const local = "local"

const Machine = Schema.Struct({
  name: Schema.String,
  destination: Schema.String.check(Schema.makeFilter(isDestination)),
  /** The node's HTTP address, as seen from the machine. */
  http: Schema.String,
  /** The node's gossip address, which shows when the machine has moved. */
  address: Schema.optionalKey(Schema.String)
})
export type Machine = typeof Machine.Type

const Context = Schema.Struct({
  name: Schema.String,
  /** The origin of the cluster's admin API, or the first machine as an `ssh://` URL. */
  server: Schema.String,
  token: Schema.String.check(Schema.isPattern(/^[\w-]{1,100}$/)),
  machines: Schema.optionalKey(Schema.Array(Machine))
})
export type Context = typeof Context.Type

const Contexts = Schema.Struct({ current: Schema.String, contexts: Schema.Array(Context) })
export type Contexts = typeof Contexts.Type

const none: Contexts = { current: local, contexts: [] }

const fileName = "contexts.json"

const locate = (name: string) =>
  Effect.map(Effect.service(Session), ({ env, home }) => {
    const configured = env["XDG_CONFIG_HOME"] ?? ""
    const base = Path.isAbsolute(configured) ? configured : home && Path.join(home, ".config")
    return base === undefined ? undefined : Path.join(base, "shoal", name)
  })

/** Treats any error as a missing file, because a service account's home directory is often missing or owned by another
 * user. */
const isAbsent = (file: string): Promise<boolean> => Fs.stat(file).then(() => false, () => true)

const explainInvalid = (text: string | undefined): string => {
  if (text === undefined) return "it is not a text file"
  const mistake = JsonText.mistake(text)
  return mistake === undefined
    ? `expected "current" and a "contexts" list in which each entry has a name, server and token`
    : `invalid JSON at line ${mistake.line}, column ${mistake.column}`
}

export const read: Effect.Effect<Contexts, CommandError, Session> = Effect.gen(function*() {
  const file = yield* locate(fileName)
  if (file === undefined || (yield* Effect.promise(() => isAbsent(file)))) return none
  const bytes = yield* Effect.tryPromise({
    try: () => Fs.readFile(file),
    catch: (cause) => new CommandError({ message: SystemError.explainRead(cause, "the saved logins in", file) })
  })
  const text = TextFile.decode(bytes)
  if (text?.trim() === "") return none
  // The validation error is discarded because it could quote a token.
  return yield* Effect.mapError(
    Schema.decodeEffect(Schema.fromJsonString(Contexts))(text ?? ""),
    () =>
      new CommandError({
        message: `cannot read the saved logins in ${file}: ${explainInvalid(text)}`,
        remedy: "Fix the JSON in that file, or delete the file and run `shoal login` again."
      })
  )
})

/** Atomically replaces a private file in the directory of the saved logins, and returns its path. */
export const writeFile = Effect.fnUntraced(function*(name: string, text: string) {
  const file = yield* locate(name)
  if (file === undefined) {
    return yield* new CommandError({
      message: "cannot save the login because no home directory was found",
      remedy: "Set XDG_CONFIG_HOME, or use SHOAL_SERVER and SHOAL_TOKEN instead."
    })
  }
  yield* Effect.tryPromise({
    try: () => DataDirectory.make(Path.dirname(file)).then(() => DataDirectory.put(file, text)),
    catch: (cause) => new CommandError({ message: `cannot write ${file}: ${SystemError.explainFile(cause, file)}` })
  })
  return file
})

export const write = (contexts: Contexts) => writeFile(fileName, `${Formatter.formatJson(contexts, { space: 2 })}\n`)

/** Returns the machines through which a context connects over SSH, if any. A saved context may lack the
 * list, and name its only machine in `server`. */
export const machinesOf = ({ machines, server }: Context): ReadonlyArray<Machine> => {
  const destination = /:\d+$/.test(server) ? server : server.slice("ssh://".length)
  const isSsh = server.startsWith("ssh://") && isDestination(destination)
  return machines ?? (isSsh ? [{ name: destination, destination, http: "127.0.0.1:8080" }] : [])
}

/** Changes the machines of a context, and returns them. `use` also makes it the current context. */
export const saveMachines = Effect.fnUntraced(function*(
  { name, token }: Pick<Context, "name" | "token">,
  change: (machines: ReadonlyArray<Machine>) => ReadonlyArray<Machine>,
  { use = false } = {}
) {
  const { contexts, current } = yield* read
  const before = contexts.find((each) => each.name === name)
  const machines = change(before === undefined ? [] : machinesOf(before))
  const after = { name, server: `ssh://${machines[0]?.destination.replace("ssh://", "")}`, token, machines }
  const all = before === undefined ? [...contexts, after] : contexts.map((each) => each === before ? after : each)
  yield* write({ current: use ? name : current, contexts: all })
  return machines
})

/** Looks up a context by name. Returns undefined for the built-in `local` context. */
export const find = ({ contexts }: Contexts, name: string): Effect.Effect<Context | undefined, UsageError> => {
  const context = contexts.find((each) => each.name === name)
  if (context !== undefined || name === local) return Effect.succeed(context)
  const names = [local, ...contexts.map((each) => each.name)].join(", ")
  return Effect.fail(
    new UsageError({ message: `no context named "${name}"; choose one of ${names}, or run \`shoal login URL\`` })
  )
}

/** Chooses the context for a command. If the user specified a server address, only contexts saved for that address are
 * considered. */
export const select = Effect.fnUntraced(
  function*(flags: { readonly server: string | undefined; readonly context?: string | undefined }) {
    const { env } = yield* Session
    if (flags.context !== undefined && flags.server !== undefined) {
      return yield* new UsageError({ message: "pass either --context or --server, but not both" })
    }
    const saved = yield* read
    const preferred = flags.context ?? (env["SHOAL_CONTEXT"] || saved.current)
    if (flags.context !== undefined || (flags.server ?? env["SHOAL_SERVER"] ?? "") === "") {
      return yield* find(saved, preferred)
    }
    if (saved.contexts.length === 0) return undefined
    const { origin } = yield* Client.serverUrl(flags.server, env)
    const matches = saved.contexts.filter(({ server }) => server === origin)
    return matches.find(({ name }) => name === preferred) ?? matches[0]
  }
)
