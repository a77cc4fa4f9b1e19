/** `shoal invoke`: calls a function and streams the response body to stdout. Exits with 1 if the status is 400 or
 * above. */
import * as Effect from "effect/Effect"
import * as Formatter from "effect/Formatter"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import type { IncomingMessage } from "node:http"
import * as Target from "../../contract/protocol/Target.ts"
import * as DurationText from "../../os/text/DurationText.ts"
import * as AdminDomain from "../client/AdminDomain.ts"
import * as Client from "../client/Client.ts"
import { CommandError, UsageError } from "../Failure.ts"
import * as CallBody from "../input/CallBody.ts"
import { Session } from "../Session.ts"
import type { Flags } from "./Inspect.ts"

export interface InvokeFlags extends Flags {
  readonly name: string
  readonly data: string | undefined
  readonly path: string | undefined
  readonly method: string | undefined
  readonly header: ReadonlyArray<string>
  readonly async?: boolean
  readonly delay?: string | undefined
  readonly idempotencyKey?: string | undefined
}

const Warned = Schema.Struct({ warnings: Schema.Array(Schema.String) })
const Repeated = Schema.Struct({ state: Schema.String })
const namePattern = /^[A-Za-z0-9][A-Za-z0-9._-]*(?:[:@][A-Za-z0-9._-]+)?$/
const methods = ["GET", "POST", "PUT", "DELETE", "PATCH", "HEAD", "OPTIONS"] as const

export const invoke = Effect.fn("Invoke.invoke")(function*(flags: InvokeFlags) {
  const session = yield* Session
  const server = yield* Client.serverUrl(flags.server, session.env)
  const request = yield* buildRequest(flags)
  const reply = yield* (yield* AdminDomain.is(server))
    ? AdminDomain.call(server, request)
    : Client.open(server, request)
  const status = reply.statusCode ?? 0
  if (flags.json) {
    const { body } = yield* Client.read(reply, maxBufferedBytes)
    yield* session.print(`${Formatter.formatJson(summary(reply, body), { space: 2 })}\n`)
    if (status >= 400) return yield* failWithStatus(flags.name, { status, body, printed: true })
    return
  }
  if (flags.async === true && status === 202) {
    const { body } = yield* Client.read(reply)
    for (const { warnings } of Option.toArray(Option.filter(Client.parseJson(body), Schema.is(Warned)))) {
      for (const warning of warnings) yield* session.printError(`warning: ${warning}\n`)
    }
    for (const { state } of Option.toArray(Option.filter(Client.parseJson(body), Schema.is(Repeated)))) {
      yield* session.printError(`the key already has a job, whose state is ${state}\n`)
    }
    return yield* session.print(`${String(reply.headers["x-call-id"])}\n`)
  }
  // Errors from Shoal itself go to stderr. An error response from the function goes to stdout.
  if (status >= 400 && isJson(reply)) {
    const { body } = yield* Client.read(reply, maxBufferedBytes)
    if (Option.isNone(Client.platformError(body))) yield* session.print(body)
    return yield* failWithStatus(flags.name, { status, body, printed: false })
  }
  let lastByte = 0x0a
  yield* Client.forEachChunk(reply, (chunk) => {
    lastByte = chunk.at(-1) ?? lastByte
    return session.print(chunk)
  })
  if (session.terminal.interactive && lastByte !== 0x0a) yield* session.print("\n")
  if (status >= 400) return yield* failWithStatus(flags.name, { status, body: new Uint8Array(0), printed: false })
})

const isJson = ({ headers }: IncomingMessage): boolean => String(headers["content-type"]).includes("json")

const buildRequest = Effect.fnUntraced(function*(flags: InvokeFlags) {
  if (!namePattern.test(flags.name)) {
    return yield* new UsageError({ message: `"${flags.name}" is not NAME, NAME:ALIAS or NAME@VERSION` })
  }
  const wanted = flags.method?.toUpperCase() ?? (flags.data === undefined && flags.async !== true ? "GET" : "POST")
  const method = methods.find((name) => name === wanted)
  if (method === undefined) {
    return yield* new UsageError({ message: `--method: "${flags.method}" is not one of ${methods.join(", ")}` })
  }
  const path = flags.path === undefined || flags.path === "" ? "" : flags.path.replace(/^(?=[^/?])/, "/")
  const headers = yield* parseHeaders([...flags.header, ...yield* jobHeaders(flags, method)])
  const prefix = flags.async === true ? Target.asyncPrefix : Target.prefix
  const request: Client.Request = { method, path: `${prefix}${flags.name}${path}`, headers }
  return flags.data === undefined ? request : { ...request, ...(yield* CallBody.read(flags.data)) }
})

/** Converts the flags of an async call to header lines. */
const jobHeaders = Effect.fnUntraced(
  function*({ async, delay, idempotencyKey: key }: InvokeFlags, method: string) {
    const fail = (message: string) => new UsageError({ message })
    if (async !== true && (delay ?? key) !== undefined) {
      return yield* fail("--delay and --idempotency-key require --async")
    }
    if (async === true && method !== "POST") return yield* fail("--method: async calls must use POST")
    if (delay !== undefined && Option.isNone(DurationText.parse(delay, { allowZero: true }))) {
      return yield* fail(`--delay: "${delay}" is not a duration; use a value such as 30s or 5m`)
    }
    if (key !== undefined && !/^[ -~]{1,255}$/.test(key)) {
      return yield* fail("--idempotency-key: expected 1 to 255 printable ASCII characters")
    }
    return [
      ...delay === undefined ? [] : [`X-Shoal-Delay: ${delay}`],
      ...key === undefined ? [] : [`Idempotency-Key: ${key}`]
    ]
  }
)

/** Headers that the HTTP client sets itself. */
const reservedHeaders = new Set(["connection", "content-length", "transfer-encoding"])

const parseHeaders = Effect.fnUntraced(function*(lines: ReadonlyArray<string>) {
  const headers: Record<string, string> = {}
  for (const line of lines) {
    const [, name = "", value = ""] = /^([!#$%&'*+.^_`|~0-9A-Za-z-]+):[ \t]*([\t\x20-\x7e\x80-\xff]*)$/.exec(line) ?? []
    if (name === "") {
      return yield* new UsageError({
        message: `--header: "${line}" is not a valid header; use NAME: VALUE, such as "X-Team: shop"`
      })
    }
    const key = name.toLowerCase()
    if (reservedHeaders.has(key)) {
      return yield* new UsageError({ message: `--header: ${name} is set automatically and cannot be overridden` })
    }
    const before = headers[key]
    headers[key] = before === undefined ? value : `${before}${key === "cookie" ? "; " : ", "}${value}`
  }
  return headers
})

/** Size limit for responses that must be buffered before printing. */
const maxBufferedBytes = 16 * 1024 * 1024

const summary = (reply: IncomingMessage, body: Uint8Array) => ({
  status: reply.statusCode ?? 0,
  callId: reply.headers["x-call-id"] ?? null,
  node: reply.headers["x-shoal-node"] ?? null,
  start: reply.headers["x-shoal-start"] ?? null,
  version: reply.headers["x-shoal-version"] ?? null,
  hops: reply.headers["x-shoal-hops"] === undefined ? null : Number(reply.headers["x-shoal-hops"]),
  contentType: reply.headers["content-type"] ?? null,
  headers: reply.headers,
  body: isJson(reply)
    ? Option.getOrElse(Client.parseJson(body), () => new TextDecoder().decode(body))
    : new TextDecoder().decode(body)
})

const failWithStatus = (
  name: string,
  { body, printed, status }: { readonly status: number; readonly body: Uint8Array; readonly printed: boolean }
): Effect.Effect<never, CommandError> => {
  const error = Client.platformError(body)
  const prefix = `${name} returned ${status}`
  return Effect.fail(
    Option.isSome(error)
      ? Client.failure(error.value, body, { prefix: `${prefix}: `, printed })
      : new CommandError({ message: prefix, printed })
  )
}
