/** Authenticates client commands. If the user supplied no token or cluster key, the node's local token is used.
 *
 * Tokens are sent only to `/system/*`, and with a job or a call to a version, in a header that no function sees.
 * The local token is not cached: before each request, the node must prove that it already knows the token. A process
 * that takes over the node's port therefore cannot obtain the token. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import type { IncomingMessage } from "node:http"
import * as Target from "../../contract/protocol/Target.ts"
import * as AdminRequest from "../../platform/api/AdminRequest.ts"
import type { CommandError } from "../Failure.ts"

export interface Supplied {
  readonly token: string
  /** Runs before the token is sent to `server`. */
  readonly beforeSend: (server: URL) => Effect.Effect<void>
}

/** The token that the user supplied, or that was derived from the user's cluster key. */
export const Credentials: Context.Reference<Supplied | undefined> = Context.Reference<Supplied | undefined>(
  "shoal/cli/client/Credentials",
  { defaultValue: () => undefined }
)

/** The part of a request that authentication reads and changes. */
interface Request {
  readonly path: string
  readonly body?: unknown
  readonly headers?: Readonly<Record<string, string>>
}

/** A request with no side effects. It is sent only because the node's 403 response gives the path of the token file. */
const probe = { ...AdminRequest.make("POST /system/token", {}), method: "GET" } as const

const newNonce = (): string => Buffer.from(crypto.getRandomValues(new Uint8Array(16))).toString("hex")

type Send<R> = (request: R | typeof probe) => Effect.Effect<IncomingMessage, CommandError>

/** Sends a request without a token. If the node rejects the request, its response may give the path of a token file. If
 * this user can read that file, the result includes `token`. */
const challenge = Effect.fnUntraced(function*<R extends Request>(
  request: R,
  send: (request: R) => Effect.Effect<IncomingMessage, CommandError>
): Effect.fn.Return<{ readonly response: IncomingMessage; readonly token?: string | undefined }, CommandError> {
  const nonce = newNonce()
  const response = yield* send({ ...request, headers: { ...request.headers, "x-shoal-challenge": nonce } })
  if (response.statusCode !== 403) return { response }
  // Copy the addresses now, because they are unavailable once the socket closes.
  const { localAddress = "", remoteAddress, remotePort } = response.socket
  const { accept } = yield* Effect.promise(() => import("../../platform/config/LocalToken.ts"))
  const socket = { localAddress, remoteAddress, remotePort }
  return { response, token: accept(nonce, { headers: response.headers, socket }) }
})

/** Returns the node's local token, or undefined if the node has no token file that this user can read. */
export const findLocalToken = (send: Send<never>): Effect.Effect<string | undefined, CommandError> =>
  Effect.map(challenge(probe, send), ({ response, token }) => {
    response.destroy()
    return token
  })

/** Requests with a body up to this size are sent without the local token first, and resent with it if rejected. For
 * larger bodies and streams, the token is looked up in advance. */
const maxResendBytes = 1024 * 1024

const canResend = ({ body = "" }: Request): boolean =>
  (typeof body === "string" || body instanceof Uint8Array) && body.length <= maxResendBytes

/** Sends a request, adding a bearer token if the route requires authentication. */
export const authenticate = Effect.fnUntraced(function*<R extends Request>(
  server: URL,
  request: R,
  send: Send<R>
): Effect.fn.Return<IncomingMessage, CommandError> {
  const isCall = Target.isRestricted(request.path)
  if (!isCall && !request.path.startsWith("/system/")) return yield* send(request)

  const headerFor = (token: string) => isCall ? { [Target.tokenHeader]: token } : { authorization: `Bearer ${token}` }
  const sendWith = (token: string | undefined) =>
    send(token === undefined ? request : { ...request, headers: { ...headerFor(token), ...request.headers } })
  const given = yield* Credentials
  if (given !== undefined) return yield* Effect.andThen(given.beforeSend(server), sendWith(given.token))
  if (!canResend(request)) return yield* sendWith(yield* findLocalToken(send))
  const { response, token } = yield* challenge<R>(request, send)
  if (token === undefined) return response
  response.destroy()
  return yield* sendWith(token)
})
