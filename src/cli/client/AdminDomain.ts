/** Calls functions through the admin domain. That domain serves only the admin API, so calls go through
 * `POST /system/call`, which responds with the function's status and headers on one line, followed by its body. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import type { IncomingMessage } from "node:http"
import * as Target from "../../contract/protocol/Target.ts"
import * as HttpBody from "../../os/net/HttpBody.ts"
import * as AdminRequest from "../../platform/api/AdminRequest.ts"
import { CommandError } from "../Failure.ts"
import * as Client from "./Client.ts"

/** Whether an error comes from an admin domain. */
export const isSourceOf = ({ cause }: Client.PlatformError): boolean => cause === "admin-domain"

/** Whether `server` is an admin domain. If it cannot be reached, the caller's next request reports why. */
export const is = (server: URL): Effect.Effect<boolean> =>
  server.protocol !== "https:" ? Effect.succeed(false) : Effect.match(
    Client.call(server, { method: "GET", path: Target.prefix }),
    {
      onFailure: () => false,
      onSuccess: ({ body }) => Option.exists(Client.platformError(body), isSourceOf)
    }
  )

/** The admin API's request limit, less the overhead of base64. */
const maxBytes = 16 * 1024 * 1024
const tooLarge = () => new CommandError({ message: "--data: calls through the admin domain are limited to 16 MiB" })

const Head = Schema.Struct({ status: Schema.Int, headers: Schema.Array(Schema.Tuple([Schema.String, Schema.String])) })

/** Consumes the first line of a response, and leaves the rest in the stream. */
const readLine = (message: IncomingMessage): Effect.Effect<Uint8Array> =>
  Effect.callback((resume) => {
    let bytes = Buffer.alloc(0)
    const finish = () => {
      message.off("readable", onReadable).off("close", finish)
      const end = bytes.indexOf("\n") + 1
      if (end > 0 && end < bytes.length) message.unshift(bytes.subarray(end))
      resume(Effect.succeed(bytes.subarray(0, end)))
    }
    const onReadable = () => {
      bytes = Buffer.concat([bytes, message.read() ?? Buffer.alloc(0)])
      if (bytes.includes("\n") || bytes.length > maxBytes) finish()
    }
    message.on("readable", onReadable).on("close", finish)
  })

/** Like `Client.open`, for a request to a function. */
export const call = Effect.fnUntraced(function*(server: URL, { body = "", contentType, ...call }: Client.Request) {
  const bytes = typeof body === "string" || body instanceof Uint8Array ? body : yield* HttpBody.read(
    Stream.fromAsyncIterable<Uint8Array, CommandError>(body, (cause) => new CommandError({ message: String(cause) })),
    { maxBytes, tooLarge }
  )
  const { pathname, search } = new URL(call.path, server)
  const headers = { ...contentType === undefined ? {} : { "content-type": contentType }, ...call.headers }
  const payload = { path: pathname + search, method: call.method, headers, body: Buffer.from(bytes).toString("base64") }
  const request = AdminRequest.make("POST /system/call", { payload })
  const message = yield* Client.open(server, request)
  if (message.statusCode !== 200) yield* Client.ensureSuccess(server, request, yield* Client.read(message))
  const head = Option.filter(Client.parseJson(yield* readLine(message)), Schema.is(Head))
  if (Option.isNone(head)) return yield* new CommandError({ message: "the response was interrupted" })
  const received = new Headers(head.value.headers.map((pair) => [...pair]))
  return Object.assign(message, { statusCode: head.value.status, headers: Object.fromEntries(received) })
})
