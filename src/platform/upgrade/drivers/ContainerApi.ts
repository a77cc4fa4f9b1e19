/** A JSON client for the Docker and Kubernetes APIs.
 *
 * Connection errors, timeouts, 429 and 5xx responses are retried with backoff, so every request must be safe to
 * repeat. */
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Formatter from "effect/Formatter"
import * as Schedule from "effect/Schedule"
import * as Schema from "effect/Schema"
import type * as Http from "node:http"
import * as HttpRequest from "../../../os/net/HttpRequest.ts"
import * as SystemError from "../../../os/SystemError.ts"
import { InfrastructureError } from "../Infrastructure.ts"

const maxBytes = 16 * 1024 * 1024
/** Retries wait 0.25, 0.5, 1 and 2 seconds. */
const maxRetries = 4

export interface Server {
  /** The name to show in errors. */
  readonly name: string
  /** Advice to show when the server is unreachable. */
  readonly remedy: string
  readonly options: Http.RequestOptions & { readonly ca?: string | undefined }
  /** Whether to use TLS. */
  readonly isSecure: boolean
  /** Returns the request headers. Called for each request, because the access token may have been rotated. */
  readonly headers: () => Promise<Readonly<Record<string, string>>>
}

export interface Request {
  readonly method: "GET" | "POST" | "PATCH" | "DELETE"
  readonly path: string
  readonly body?: unknown
  readonly type?: string
  readonly headers?: Readonly<Record<string, string>>
  /** Timeout per attempt, including the response body. Defaults to 30 seconds. */
  readonly within?: Duration.Input
}

export interface Response {
  readonly status: number
  readonly bytes: Uint8Array
}

const Message = Schema.fromJsonString(Schema.Struct({ message: Schema.String }))

/** Formats the message and status of an error response. */
const describeError = ({ bytes, status }: Response): string => {
  const found = Schema.decodeExit(Message)(Buffer.from(bytes).toString())
  return `${found._tag === "Success" ? found.value.message.trim().slice(0, 200) : "no error message"} (${status})`
}

export type Client = (request: Request) => Effect.Effect<Response, InfrastructureError>

export const make = (server: Server): Client => {
  const { name, remedy } = server
  const unreachable = (why: string) =>
    new InfrastructureError({ reason: "unreachable", message: `${name} ${why}: ${remedy}` })
  const failed = (cause: unknown) =>
    unreachable(`cannot be reached (${SystemError.codeOf(cause) ?? (cause instanceof Error ? cause.message : "")})`)
  const once = Effect.fnUntraced(function*(request: Request) {
    const { method, path, type = "application/json", within = "30 seconds" } = request
    const body = request.body === undefined ? undefined : Formatter.formatJson(request.body)
    const headers = {
      ...yield* Effect.tryPromise({ try: server.headers, catch: failed }),
      ...request.headers,
      ...(body === undefined ? {} : { "content-type": type, "content-length": Buffer.byteLength(body) })
    }
    const target = {
      url: `${server.isSecure ? "https" : "http"}://localhost`,
      hostname: server.options.host ?? "localhost"
    }
    const { body: bytes, status } = yield* Effect.mapError(
      HttpRequest.send(
        { ...server.options, ...target, path, method, headers, body, agent: false },
        { maxBytes, within }
      ),
      ({ cause, reason }) =>
        reason === "failed" ? failed(cause) : unreachable(
          reason === "too-large"
            ? `sent more than ${maxBytes / 1024 / 1024} MB`
            : `did not respond within ${Duration.format(Duration.fromInputUnsafe(within))}`
        )
    )
    if (status === 429 || status >= 500) {
      return yield* unreachable(`returned an error: ${describeError({ status, bytes })}`)
    }
    return { status, bytes }
  })
  return (request) =>
    Effect.retry(once(request), Schedule.exponential("250 millis").pipe(Schedule.upTo({ times: maxRetries })))
}

/** Decodes a successful response, and fails on any other status. */
export const read = <A>(
  { name }: Server,
  schema: Schema.Codec<A, unknown>,
  response: Response
): Effect.Effect<A, InfrastructureError> => {
  if (response.status < 200 || response.status > 299) return Effect.fail(rejectedError({ name }, response))
  const found = Schema.decodeExit(Schema.fromJsonString(schema))(Buffer.from(response.bytes).toString())
  return found._tag === "Success" ? Effect.succeed(found.value) : Effect.fail(malformedError({ name }))
}

export const malformedError = ({ name }: Pick<Server, "name">): InfrastructureError =>
  new InfrastructureError({
    reason: "malformed",
    message: `${name} sent an unexpected response: check that the configured address is correct`
  })

export const rejectedError = ({ name }: Pick<Server, "name">, response: Response): InfrastructureError =>
  new InfrastructureError({ reason: "refused", message: `${name} rejected the request: ${describeError(response)}` })
