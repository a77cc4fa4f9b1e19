/** Talks HTTP to the administration of one node.
 *
 * Boundary: sends, reads and explains what went wrong; what a reply means is up to the commands. Replies held in memory
 * are at most `replyBytes`; a longer one is a failure, a streamed one has no limit. */
import type * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import type { IncomingMessage, request as httpRequest, RequestOptions } from "node:http"
import type { Readable } from "node:stream"
import * as Endpoint from "../config/Endpoint.ts"
import { authenticate } from "./Credentials.ts"
import { CommandError, UsageError } from "./Failure.ts"

export const defaultServer = "http://127.0.0.1:8080"

/** The node that is spoken to: `--server`, else SHOAL_SERVER, else this machine. */
export const serverUrl = (
  flag: string | undefined,
  env: Readonly<Record<string, string | undefined>>
): Effect.Effect<URL, UsageError> => {
  const variable = env["SHOAL_SERVER"] === "" ? undefined : env["SHOAL_SERVER"]
  const [text, from] = flag === undefined && variable !== undefined
    ? [variable, "SHOAL_SERVER"]
    : [flag ?? defaultServer, "--server"]
  // What `shoal up` prints for people to read, and what they type, has no scheme.
  const address = Result.isSuccess(Endpoint.parse(text)) ? `http://${text}` : text
  const url = URL.canParse(address) ? new URL(address) : undefined
  if (url === undefined || (url.protocol !== "http:" && url.protocol !== "https:")) {
    return Effect.fail(
      new UsageError({ message: `${from}: "${text}" is not a URL; use an address such as ${defaultServer}` })
    )
  }
  return Effect.succeed(url)
}

export interface Request {
  readonly method: "GET" | "POST" | "PUT" | "DELETE" | "PATCH" | "HEAD" | "OPTIONS"
  /** Path and query, from the root of the server. */
  readonly path: string
  readonly body?: string | Uint8Array | Readable
  readonly contentType?: string
  /** Of a body that is a stream, where it is known. */
  readonly length?: number
  readonly headers?: Readonly<Record<string, string>>
}

export interface Reply {
  readonly status: number
  readonly headers: IncomingMessage["headers"]
  readonly body: Uint8Array
}

const replyBytes = 64 * 1024 * 1024

/** The head of a reply; the body is in the message. Interruption closes the connection. */
export const open = (server: URL, request: Request): Effect.Effect<IncomingMessage, CommandError> =>
  authenticate(request, (authenticated) => send(server, authenticated))

/** Like `open`, but adds no token. */
export const send = (server: URL, request: Request): Effect.Effect<IncomingMessage, CommandError> =>
  Effect.flatMap(
    Effect.promise((): Promise<{ readonly request: typeof httpRequest }> =>
      server.protocol === "https:"
        ? import("node:https")
        : import("../os/NodeHttp.ts").then(({ NodeHttp }) => NodeHttp)
    ),
    (http) =>
      Effect.callback<IncomingMessage, CommandError>((resume) => {
        const body = typeof request.body === "string" ? new TextEncoder().encode(request.body) : request.body
        const length = body instanceof Uint8Array ? body.byteLength : request.length
        const options: RequestOptions = {
          method: request.method,
          headers: {
            accept: "application/json, */*;q=0.8",
            ...(body === undefined ? {} : {
              "content-type": request.contentType ?? "application/octet-stream",
              ...(length === undefined ? {} : { "content-length": String(length) })
            }),
            ...request.headers
          }
        }
        const sent = http.request(new URL(request.path, server), options)
        sent.on("response", (message) => resume(Effect.succeed(message)))
        sent.on("error", (error) => resume(unreachable(server, error)))
        if (body === undefined || body instanceof Uint8Array) sent.end(body)
        else body.on("error", (error) => sent.destroy(error)).pipe(sent)
        return Effect.sync(() => sent.destroy())
      })
  )

/** Passes every piece of a body on, waiting for each. */
export const forEachChunk = <R>(
  message: IncomingMessage,
  use: (chunk: Uint8Array) => Effect.Effect<void, CommandError, R>
): Effect.Effect<void, CommandError, R> =>
  Effect.gen(function*() {
    const chunks: AsyncIterator<Uint8Array> = message[Symbol.asyncIterator]()
    while (true) {
      const next = yield* Effect.tryPromise({
        try: () => chunks.next(),
        catch: (cause) => new CommandError({ message: `the response was interrupted: ${messageOf(cause)}` })
      })
      if (next.done === true) return
      yield* use(next.value)
    }
  }).pipe(Effect.onInterrupt(() => Effect.sync(() => message.destroy())))

/** A whole reply, whatever its status. */
export const call = (
  server: URL,
  request: Request,
  timeout: Duration.Input = "15 seconds"
): Effect.Effect<Reply, CommandError> =>
  Effect.gen(function*() {
    const message = yield* open(server, request)
    const parts: Array<Uint8Array> = []
    let size = 0
    yield* forEachChunk(message, (chunk) => {
      parts.push(chunk)
      size += chunk.byteLength
      if (size <= replyBytes) return Effect.void
      message.destroy()
      return Effect.fail(
        new CommandError({ message: `the response from ${server.origin} exceeds ${replyBytes} bytes` })
      )
    })
    return { status: message.statusCode ?? 0, headers: message.headers, body: Buffer.concat(parts) }
  }).pipe(
    Effect.timeoutOrElse({
      duration: timeout,
      orElse: () =>
        Effect.fail(
          new CommandError({
            reason: "no-answer",
            message: `timed out waiting for ${server.origin} to respond to ${request.method} ${request.path}`,
            remedy: "The node may be overloaded or suspended; try another node with --server URL."
          })
        )
    })
  )

/** The JSON of a reply with status 2xx; anything else is a failure with the reason that the node gave. */
export const json = (server: URL, request: Request, timeout?: Duration.Input): Effect.Effect<unknown, CommandError> =>
  Effect.flatMap(call(server, request, timeout), (reply) => {
    const value = parseJson(reply.body)
    if (reply.status >= 200 && reply.status < 300 && Option.isSome(value)) return Effect.succeed(value.value)
    return Effect.fail(refused(server, request, reply))
  })

/** Fails like `json` unless the status is 2xx; the body does not matter. */
export const accepted = (server: URL, request: Request, reply: Reply): Effect.Effect<void, CommandError> =>
  reply.status >= 200 && reply.status < 300 ? Effect.void : Effect.fail(refused(server, request, reply))

const PlatformError = Schema.Struct({
  component: Schema.String,
  reason: Schema.String,
  callId: Schema.optional(Schema.String),
  retryable: Schema.optional(Schema.Boolean),
  message: Schema.optional(Schema.String)
})
export type PlatformError = typeof PlatformError.Type

/** The error that a node puts into its own refusals, if this reply is one. */
export const platformError = (body: Uint8Array): Option.Option<PlatformError> =>
  Option.flatMap(parseJson(body), (value) => Result.getSuccess(Schema.decodeUnknownResult(PlatformError)(value)))

/** Says in one line what a platform error means: first what happened, then its codes. */
export const explain = ({ callId = "", component, message, reason }: PlatformError): string => {
  const codes = `${component}: ${reason}${callId === "" ? "" : `, call ID ${callId}`}`
  return message === undefined ? codes : `${message} (${codes})`
}

const remedies: Readonly<Record<string, string>> = {
  forbidden:
    "Pass the cluster key with --key-file FILE or SHOAL_KEY, or connect directly from the node's machine as its user or root.",
  "not-found": "`shoal functions` lists what is deployed."
}

/** What went wrong in a function is in the log of the cluster. */
const ofFunction = new Set(["handler-error", "crashed", "out-of-memory", "over-cpu", "timeout"])

/** The error of a node as a failure of a command. `printed`: stdout has it already. */
export const failure = (
  error: PlatformError,
  body: Uint8Array,
  { prefix = "", printed = false }: { readonly prefix?: string; readonly printed?: boolean } = {}
): CommandError => {
  const remedy = ofFunction.has(error.reason) && error.callId !== undefined
    ? `\`shoal logs --call ${error.callId}\` shows the cause.`
    : error.retryable === true && error.reason !== "not-ready" // its message says what comes first
    ? "Try again, or use another node with --server URL."
    : remedies[error.reason]
  return new CommandError({
    message: `${prefix}${explain(error)}`,
    retryable: error.retryable === true,
    printed,
    answer: Option.getOrElse(Option.flatMap(parseJson(body), Schema.decodeUnknownOption(Fields)), () => ({ ...error })),
    ...(remedy === undefined ? {} : { remedy })
  })
}

const refused = (server: URL, request: Request, reply: Reply): CommandError => {
  const error = platformError(reply.body)
  if (Option.isSome(error)) return failure(error.value, reply.body)
  const type = reply.headers["content-type"] ?? "no content type"
  return new CommandError({
    message:
      `${server.origin} does not appear to be a Shoal node: ${request.method} ${request.path} returned ${reply.status}, ` +
      type,
    remedy: "Specify a node's HTTP address with --server URL or SHOAL_SERVER."
  })
}

const Fields = Schema.Record(Schema.String, Schema.Unknown)
const Json = Schema.fromJsonString(Schema.Unknown)

/** Unknown JSON, or nothing when the bytes are not JSON. */
export const parseJson = (body: Uint8Array): Option.Option<unknown> =>
  Result.getSuccess(Schema.decodeResult(Json)(new TextDecoder().decode(body)))

/** Where `shoal dev` and the examples have further nodes. */
const otherPorts = [8081, 8082, 8083, 8084]

const unreachable = (server: URL, error: NodeJS.ErrnoException): Effect.Effect<never, CommandError> =>
  Effect.gen(function*() {
    const isUsual = server.origin === defaultServer && error.code === "ECONNREFUSED"
    const other = isUsual
      ? yield* Effect.flatMap(Effect.promise(() => import("./LocalFallback.ts")), ({ find }) => find(otherPorts))
      : undefined
    return yield* new CommandError({
      reason: "unreachable",
      message: `cannot reach ${server.origin}: ${reasonOf(error)}`,
      remedy: other === undefined
        ? "Start a node with `shoal up` or `shoal dev`, or specify another node with --server URL or SHOAL_SERVER."
        : `Another node is running on this machine; use --server ${other} or set SHOAL_SERVER.`
    })
  })

const reasonOf = (error: NodeJS.ErrnoException): string => {
  switch (error.code) {
    case "ECONNREFUSED":
      return "connection refused"
    case "ENOTFOUND":
    case "EAI_AGAIN":
      return "host not found"
    case "ECONNRESET":
      return "the connection closed before a response arrived"
    default:
      return messageOf(error)
  }
}

const messageOf = (cause: unknown): string =>
  cause instanceof Error && cause.message !== "" ? cause.message : String(cause)
