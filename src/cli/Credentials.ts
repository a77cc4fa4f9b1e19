/** Authenticates client commands, with the cluster key's token if a key was given and with the node's local token otherwise.
 *
 * Tokens go to `/system/*` only, never to a function. A local token is never cached: a node proves before each request that it
 * knows the token, so a process that takes over its port learns nothing. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import type { IncomingMessage } from "node:http"
import type { CommandError, UsageError } from "./Failure.ts"
import type * as KeyOption from "./KeyOption.ts"
import { Session } from "./Session.ts"

/** The token of the key that the command was given, if any. */
export const Credentials: Context.Reference<string | undefined> = Context.Reference<string | undefined>(
  "shoal/cli/Credentials",
  { defaultValue: () => undefined }
)

/** The part of a request that authentication reads and changes. */
interface Request {
  readonly path: string
  readonly body?: unknown
  readonly headers?: Readonly<Record<string, string>>
}

/** A request without side effects. */
const probe = { method: "GET", path: "/system/token" } as const

const newNonce = (): string => Buffer.from(crypto.getRandomValues(new Uint8Array(16))).toString("hex")

type Send<R> = (request: R | typeof probe) => Effect.Effect<IncomingMessage, CommandError>

/** Sends a request without a token. `token` is set if the node refused it and pointed to a token that this user can read. */
const challenge = Effect.fnUntraced(function*<R extends Request>(
  request: R,
  send: (request: R) => Effect.Effect<IncomingMessage, CommandError>
): Effect.fn.Return<{ readonly response: IncomingMessage; readonly token?: string | undefined }, CommandError> {
  const nonce = newNonce()
  const response = yield* send({ ...request, headers: { ...request.headers, "x-shoal-challenge": nonce } })
  if (response.statusCode !== 403) return { response }
  // The socket forgets its addresses when it closes.
  const { localAddress = "", remoteAddress, remotePort } = response.socket
  const { accept } = yield* Effect.promise(() => import("../config/LocalToken.ts"))
  const socket = { localAddress, remoteAddress, remotePort }
  return { response, token: accept(nonce, { headers: response.headers, socket }) }
})

/** Finds the local token of the node that `send` reaches, if it has one that this user can read. */
export const findLocalToken = (send: Send<never>): Effect.Effect<string | undefined, CommandError> =>
  Effect.map(challenge(probe, send), ({ response, token }) => {
    response.destroy()
    return token
  })

/** Larger bodies, and streams, are sent only once the token is known. */
const maxResendBytes = 1024 * 1024

const canResend = ({ body = "" }: Request): boolean =>
  (typeof body === "string" || body instanceof Uint8Array) && body.length <= maxResendBytes

/** Sends a request with the token that it needs. */
export const authenticate = Effect.fnUntraced(function*<R extends Request>(
  request: R,
  send: Send<R>
): Effect.fn.Return<IncomingMessage, CommandError> {
  if (!request.path.startsWith("/system/")) return yield* send(request)
  const sendWith = (token: string | undefined) =>
    send(
      token === undefined ? request : { ...request, headers: { authorization: `Bearer ${token}`, ...request.headers } }
    )
  const given = yield* Credentials
  if (given !== undefined) return yield* sendWith(given)
  if (!canResend(request)) return yield* sendWith(yield* findLocalToken(send))
  const { response, token } = yield* challenge<R>(request, send)
  if (token === undefined) return response
  response.destroy()
  return yield* sendWith(token)
})

/** Runs a command with the token of the key that was given to it. */
export const authorized = <A, E, R>(
  flags: KeyOption.Flags,
  command: Effect.Effect<A, E, R>
): Effect.Effect<A, E | CommandError | UsageError, R | Session> =>
  Effect.gen(function*() {
    const { env } = yield* Session
    const given = [flags.key, flags.keyFile, env["SHOAL_KEY"], env["SHOAL_KEY_FILE"]]
    if (given.every((text) => text === undefined || text === "")) return yield* command
    const { tokenOf } = yield* Effect.promise(() => import("./KeyToken.ts"))
    return yield* Effect.provideService(command, Credentials, yield* tokenOf(flags, env))
  })
