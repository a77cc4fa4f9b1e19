/** Chooses the node and the credentials for a client command.
 *
 * Flags take precedence over environment variables, which take precedence over the current context. A saved token is
 * only used with the address that it was saved for. */
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { type CommandError, UsageError } from "../Failure.ts"
import type * as KeyOption from "../input/KeyOption.ts"
import { Session } from "../Session.ts"
import type { Context, Machine } from "./Contexts.ts"
import { Credentials } from "./Credentials.ts"
import * as PlainHttp from "./PlainHttp.ts"

export interface Flags extends KeyOption.Flags {
  readonly server: string | undefined
  readonly context?: string | undefined
  /** The machine of an SSH login that must handle the command. */
  readonly onNode?: string | undefined
}

type Env = Session["Service"]["env"]

const isSet = (text: string | undefined): text is string => text !== undefined && text !== ""

/** Reads SHOAL_TOKEN. The value is trimmed because CI systems often add a trailing newline. */
export const tokenFromEnv = (env: Env): Effect.Effect<string | undefined, UsageError> => {
  const token = env["SHOAL_TOKEN"]?.trim()
  return !isSet(token) || /^[\w-]{1,100}$/.test(token) ? Effect.succeed(token || undefined) : Effect.fail(
    new UsageError({ message: "SHOAL_TOKEN does not contain a token: set it to the output of `shoal token create`" })
  )
}

const loadContexts = Effect.promise(() => import("./Contexts.ts"))

const tokenFromKey = (flags: Flags, env: Env) =>
  Effect.flatMap(Effect.promise(() => import("./KeyToken.ts")), ({ tokenOf }) => tokenOf(flags, env))

const chooseToken = Effect.fnUntraced(function*(flags: Flags, env: Env, saved: string | undefined) {
  if (isSet(flags.key) || isSet(flags.keyFile)) return yield* tokenFromKey(flags, env)
  if (isSet(flags.context) && saved !== undefined) return saved
  const token = yield* tokenFromEnv(env)
  if (token !== undefined) return token
  return isSet(env["SHOAL_KEY"]) || isSet(env["SHOAL_KEY_FILE"]) ? yield* tokenFromKey(flags, env) : saved
})

/** Runs a command with a token, and prints one warning per server before sending the token over plain HTTP. */
const withToken = Effect.fnUntraced(function*<A, E, R>(token: string, command: Effect.Effect<A, E, R>) {
  const session = yield* Session
  const warned = new Set<string>()
  const beforeSend = (server: URL) => {
    if (warned.has(server.origin)) return Effect.void
    warned.add(server.origin)
    return Effect.provideService(PlainHttp.warn(server, "your token"), Session, session)
  }
  return yield* Effect.provideService(command, Credentials, { token, beforeSend })
})

/** Opens a tunnel to the machines of an SSH login, or to the one named `only`. The login learns the cluster's machines
 * while the command runs, or before it if the name is new. */
const openTunnel = Effect.fnUntraced(function*(context: Context, saved: ReadonlyArray<Machine>, only?: string) {
  const [Tunnel, { learn }] = yield* Effect.promise(() =>
    Promise.all([import("../machine/Tunnel.ts"), import("../machine/Roster.ts")])
  )
  const connect = yield* Tunnel.pool
  const named = (machines: ReadonlyArray<Machine>) => machines.filter(({ name }) => name === (only ?? name))
  const first = yield* Tunnel.open(named(saved).length > 0 ? named(saved) : saved, connect)
  const learning = yield* Effect.acquireRelease(
    Effect.forkScoped(learn(context, first.url, first.route().machine.name)),
    Fiber.await
  )
  const machines = Fiber.join(learning)
  const wanted = named(saved).length > 0 ? undefined : named(yield* machines)
  if (wanted?.length === 0) return yield* new UsageError({ message: `--node: no machine is named "${only}"` })
  const { route, url } = wanted === undefined ? first : yield* Tunnel.open(wanted, connect)
  return { url, machine: () => route().machine.name, machines }
})

const select = Effect.fnUntraced(function*(flags: Flags) {
  const session = yield* Session
  const Contexts = yield* loadContexts
  const context = yield* Contexts.select(flags)
  const machines = context === undefined ? [] : Contexts.machinesOf(context)
  const tunnel = context === undefined || machines.length === 0
    ? undefined
    : yield* openTunnel(context, machines, flags.onNode)
  if (tunnel === undefined && flags.onNode !== undefined) {
    return yield* new UsageError({ message: "--node needs a login from `shoal machine add`; use --server URL instead" })
  }
  // Commands read the context's address from SHOAL_SERVER.
  const server = tunnel?.url.origin ?? context?.server ??
    (flags.context === undefined ? session.env["SHOAL_SERVER"] : undefined)
  const env = { ...session.env, SHOAL_SERVER: server }
  return { session: { ...session, env, tunnel }, saved: context?.token }
})

/** Runs a command that calls a function. That needs no credentials, except on the admin domain, which uses HTTPS. */
export const provideServer = <A, E, R>(
  flags: Flags,
  command: Effect.Effect<A, E, R>
): Effect.Effect<A, E | CommandError | UsageError, R | Session> =>
  Effect.scoped(Effect.gen(function*() {
    const { saved, session } = yield* select(flags)
    const isSecure = (flags.server ?? session.env.SHOAL_SERVER)?.startsWith("https:") === true
    // An invalid key or token must not fail a call that does not need it. The admin domain reports a missing token.
    const token = isSecure
      ? yield* Effect.orElseSucceed(chooseToken(flags, session.env, saved), () => saved)
      : undefined
    const connected = Effect.provideService(command, Session, session)
    return yield* token === undefined ? connected : withToken(token, connected)
  }))

/** Runs a command that uses the admin API. */
export const provide = <A, E, R>(
  flags: Flags,
  command: Effect.Effect<A, E, R>
): Effect.Effect<A, E | CommandError | UsageError, R | Session> =>
  Effect.scoped(Effect.gen(function*() {
    const { saved, session } = yield* select(flags)
    const token = yield* chooseToken(flags, session.env, saved)
    const connected = Effect.provideService(command, Session, session)
    return yield* token === undefined ? connected : withToken(token, connected)
  }))
