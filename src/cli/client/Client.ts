/** The CLI's HTTP client. Sends requests to a node and turns failures into actionable errors. */
import type * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import type { IncomingMessage } from "node:http"
import type { Readable } from "node:stream"
import { isLoopback } from "../../library/membership/Loopback.ts"
import * as Endpoint from "../../library/settings/Endpoint.ts"
import * as HttpRequest from "../../os/net/HttpRequest.ts"
import { CommandError, UsageError } from "../Failure.ts"
import { Session } from "../Session.ts"
import { authenticate } from "./Credentials.ts"

export const defaultServer = "http://127.0.0.1:8080"

/** Resolves the node's URL from `--server`, then SHOAL_SERVER, then the default. */
export const serverUrl = (
  flag: string | undefined,
  env: Readonly<Record<string, string | undefined>>
): Effect.Effect<URL, UsageError> => {
  const variable = env["SHOAL_SERVER"] === "" ? undefined : env["SHOAL_SERVER"]
  const [text, from] = flag === undefined && variable !== undefined
    ? [variable, "SHOAL_SERVER"]
    : [flag ?? defaultServer, "--server"]
  // Accept a bare host:port as well.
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
  /** Absolute path, including the query string. */
  readonly path: string
  readonly body?: string | Uint8Array | Readable
  readonly contentType?: string
  /** Length of a streamed body in bytes, if known. */
  readonly length?: number
  readonly headers?: Readonly<Record<string, string>>
}

export interface BufferedResponse {
  readonly status: number
  readonly headers: IncomingMessage["headers"]
  readonly body: Uint8Array
}

const maxResponseBytes = 64 * 1024 * 1024

/** Sends an authenticated request and returns once the response headers arrive. Interruption closes the connection. */
export const open = (server: URL, request: Request): Effect.Effect<IncomingMessage, CommandError> =>
  authenticate(server, request, (authenticated) => send(server, authenticated))

/** Like `open`, but adds no token. */
export const send = (server: URL, request: Request): Effect.Effect<IncomingMessage, CommandError> => {
  const body = typeof request.body === "string" ? new TextEncoder().encode(request.body) : request.body
  const length = body instanceof Uint8Array ? body.byteLength : request.length
  const headers = {
    accept: "application/json, */*;q=0.8",
    ...(body === undefined ? {} : {
      "content-type": request.contentType ?? "application/octet-stream",
      ...(length === undefined ? {} : { "content-length": String(length) })
    }),
    ...request.headers
  }
  return Effect.catch(
    HttpRequest.open({ url: new URL(request.path, server), method: request.method, headers, body }),
    ({ cause }) => unreachable(server, cause as NodeJS.ErrnoException)
  )
}

export const streamBody = (message: IncomingMessage): Stream.Stream<Uint8Array, CommandError> => {
  const chunks: AsyncIterator<Uint8Array> = message[Symbol.asyncIterator]()
  const pull = Effect.tryPromise({
    try: () => chunks.next(),
    catch: (cause) => new CommandError({ message: `the response was interrupted: ${messageOf(cause)}` })
  })
  return Stream.ensuring(
    Stream.unfold(
      undefined,
      () => Effect.map(pull, (next) => next.done === true ? undefined : [next.value, undefined] as const)
    ),
    Effect.sync(() => message.destroy())
  )
}

/** Consumes a response body chunk by chunk, with backpressure. */
export const forEachChunk = <R>(
  message: IncomingMessage,
  use: (chunk: Uint8Array) => Effect.Effect<void, CommandError, R>
): Effect.Effect<void, CommandError, R> => Stream.runForEach(streamBody(message), use)

/** Buffers a response, failing if its body exceeds `maxBytes`. */
export const read = (
  message: IncomingMessage,
  maxBytes: number = maxResponseBytes
): Effect.Effect<BufferedResponse, CommandError> =>
  Effect.mapError(HttpRequest.read(message, maxBytes), ({ cause, reason }) =>
    new CommandError({
      message: reason === "too-large"
        ? `the response exceeds ${maxBytes} bytes`
        : `the response was interrupted: ${messageOf(cause)}`
    }))

const warned = new WeakMap<Session["Service"], Set<string>>()

/** The ways in which a response fell short, by the header that reports each. */
const shortfalls: Readonly<Record<string, (value: string) => string>> = {
  "x-shoal-copies": (value) =>
    `the change is stored on only ${value.replace("/", " of ")} disks; run \`shoal doctor\` to find out why`,
  "x-shoal-partial": () => "a node is unreachable, so the list of jobs may be incomplete or out of date",
  "x-shoal-unconfirmed": (nodes) => `${nodes} did not confirm the change, and will apply it once reachable`
}

/** Prints each kind of shortfall once per command. */
const warnOfShortfalls = Effect.fnUntraced(function*({ headers }: BufferedResponse) {
  const session = Option.getOrUndefined(yield* Effect.serviceOption(Session))
  if (session === undefined) return

  const printed = warned.get(session) ?? new Set()
  warned.set(session, printed)
  for (const [name, describe] of Object.entries(shortfalls)) {
    const value = headers[name]
    if (typeof value !== "string" || printed.has(name)) continue
    printed.add(name)
    yield* session.printError(`shoal: warning: ${describe(value)}\n`)
  }
})

/** Sends a request and buffers the response, regardless of its status. */
export const call = (
  server: URL,
  request: Request,
  timeout: Duration.Input = "15 seconds"
): Effect.Effect<BufferedResponse, CommandError> =>
  open(server, request).pipe(
    Effect.flatMap((message) => read(message)),
    Effect.tap(warnOfShortfalls),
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

/** Returns the parsed body of a 2xx response, or fails with the node's error. */
export const toJson = (
  server: URL,
  request: Request,
  reply: BufferedResponse
): Effect.Effect<unknown, CommandError> => {
  const value = parseJson(reply.body)
  if (reply.status >= 200 && reply.status < 300 && Option.isSome(value)) return Effect.succeed(value.value)
  return Effect.fail(toResponseError(server, request, reply))
}

/** Fails with the node's error unless the status is 2xx. */
export const ensureSuccess = (
  server: URL,
  request: Request,
  reply: BufferedResponse
): Effect.Effect<void, CommandError> =>
  reply.status >= 200 && reply.status < 300 ? Effect.void : Effect.fail(toResponseError(server, request, reply))

const PlatformError = Schema.Struct({
  component: Schema.String,
  reason: Schema.String,
  callId: Schema.optional(Schema.String),
  retryable: Schema.optional(Schema.Boolean),
  message: Schema.optional(Schema.String),
  cause: Schema.optional(Schema.Unknown)
})
export type PlatformError = typeof PlatformError.Type

/** Decodes a response body as a Shoal error, if it is one. */
export const platformError = (body: Uint8Array): Option.Option<PlatformError> =>
  Option.flatMap(parseJson(body), (value) => Result.getSuccess(Schema.decodeUnknownResult(PlatformError)(value)))

/** Formats an error as its message followed by its component, reason and call ID. */
export const explain = ({ callId = "", component, message, reason }: PlatformError): string => {
  const codes = `${component}: ${reason}${callId === "" ? "" : `, call ID ${callId}`}`
  return message === undefined ? codes : `${message} (${codes})`
}

const remedies: Readonly<Record<string, string>> = {
  forbidden:
    "Run `shoal login URL`, set SHOAL_TOKEN, or pass the cluster key with --key-file FILE or SHOAL_KEY. You can also connect directly from the node's machine, as root or as the user that runs the node.",
  "not-found": "`shoal functions` lists the deployed functions."
}

/** Error reasons that indicate a failure inside a function. The details are only available in the logs. */
const functionFailures = new Set(["handler-error", "crashed", "out-of-memory", "over-cpu", "timeout"])

/** Converts a node's error into a `CommandError`. Set `printed` if the error has already been written to stdout. */
export const failure = (
  error: PlatformError,
  body: Uint8Array,
  { prefix = "", printed = false }: { readonly prefix?: string; readonly printed?: boolean } = {}
): CommandError => {
  const remedy = functionFailures.has(error.reason) && error.callId !== undefined
    ? `\`shoal logs --call ${error.callId}\` shows the cause.`
    : error.retryable === true && error.reason !== "not-ready" // A `not-ready` message already says what to do.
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

const isUnknownRoute = ({ component, reason }: PlatformError): boolean =>
  component === "admin" && reason === "not-found"

const toResponseError = (server: URL, request: Request, reply: BufferedResponse): CommandError => {
  const error = platformError(reply.body)
  if (Option.exists(error, isUnknownRoute)) {
    return new CommandError({
      reason: "unsupported",
      answer: { component: "admin", reason: "unsupported" },
      message: `the node at ${server.origin} is too old for this command: it has no ${request.method} ${request.path}`,
      remedy:
        "Upgrade the cluster, or choose a newer node with --server URL; `shoal members` shows each node's version."
    })
  }
  if (Option.isSome(error)) return failure(error.value, reply.body)
  if (reply.status === 413) {
    return new CommandError({
      message: `a proxy at ${server.origin} rejected ${request.method} ${request.path} as too large (413)`,
      remedy:
        "Raise the proxy's request size limit (client_max_body_size in nginx), or connect directly to a node with --server URL."
    })
  }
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

export const parseJson = (body: Uint8Array): Option.Option<unknown> =>
  Result.getSuccess(Schema.decodeResult(Json)(new TextDecoder().decode(body)))

/** Ports that `shoal dev` and the examples use for additional nodes. */
const otherPorts = [8081, 8082, 8083, 8084]

const unreachable = (server: URL, error: NodeJS.ErrnoException): Effect.Effect<never, CommandError> =>
  Effect.gen(function*() {
    const isDefault = server.origin === defaultServer && error.code === "ECONNREFUSED"
    const other = isDefault
      ? yield* Effect.flatMap(Effect.promise(() => import("./LocalFallback.ts")), ({ find }) => find(otherPorts))
      : undefined
    const first = isLoopback(server.hostname)
      ? "Start a node with `shoal up` or `shoal dev`"
      : "Check that the node is running"
    return yield* new CommandError({
      reason: "unreachable",
      message: `cannot reach ${server.origin}: ${reasonOf(error)}`,
      remedy: tlsRemedy(error) ?? (other === undefined
        ? `${first}, or specify another node with --server URL or SHOAL_SERVER. \`shoal agent\` only accepts commands if it was started with --http.`
        : `Another node is running on this machine; use --server ${other} or set SHOAL_SERVER.`)
    })
  })

const tlsRemedy = ({ code = "" }: NodeJS.ErrnoException): string | undefined => {
  if (/SELF_SIGNED|^UNABLE_TO_(GET_ISSUER|VERIFY)|^CERT_UNTRUSTED/.test(code)) {
    return "The server's certificate is not trusted. If it is self-signed or from a private CA, set NODE_EXTRA_CA_CERTS to the issuer's PEM file."
  }
  if (/^CERT_(HAS_EXPIRED|NOT_YET_VALID)/.test(code)) {
    return "Renew the server's certificate, or correct this machine's clock."
  }
  return code === "ERR_TLS_CERT_ALTNAME_INVALID" ? "Use a host name that the server's certificate covers." : undefined
}

const reasonOf = (error: NodeJS.ErrnoException): string => {
  switch (error.code) {
    case "ECONNREFUSED":
      return "connection refused"
    case "ENOTFOUND":
    case "EAI_AGAIN":
      return "host not found"
    case "ECONNRESET":
      return "the connection closed before a response was received"
    default:
      return messageOf(error)
  }
}

const messageOf = (cause: unknown): string =>
  cause instanceof Error && cause.message !== "" ? cause.message : String(cause)
