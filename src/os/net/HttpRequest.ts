/** Sends requests to control APIs, such as a node's, a container engine's or a CA's. It follows no redirects and does
 * not retry. Interruption closes the connection. */
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import type { IncomingMessage } from "node:http"
import type { RequestOptions } from "node:https"
import process from "node:process"
import type { Readable } from "node:stream"
import { NodeHttp } from "./NodeHttp.ts"

/** The server may have processed the request. `cause` is the system's error, if there is one. */
export class RequestError extends Schema.TaggedError<RequestError>()("RequestError", {
  reason: Schema.Literals(["failed", "too-large", "timeout"]),
  cause: Schema.Unknown
}) {}

/** Node's options, such as `socketPath`, `ca` and `agent`, take precedence over `url`. With `timeout`,
 * the request fails if no data moves for that many milliseconds. */
export interface Request extends RequestOptions {
  readonly url: URL | string
  readonly body?: string | Uint8Array | Readable | undefined
}

export interface Response {
  readonly status: number
  readonly headers: IncomingMessage["headers"]
  readonly body: Buffer
}

const failed = (cause: unknown) => Effect.fail(new RequestError({ reason: "failed", cause }))

/** Returns once the response's headers have arrived. */
export const open = ({ body, url, ...options }: Request): Effect.Effect<IncomingMessage, RequestError> =>
  Effect.callback((resume) => {
    try {
      const { request } = /^https:/i.test(String(url)) ? process.getBuiltinModule("node:https") : NodeHttp
      const sent = request(url, options, (message) => resume(Effect.succeed(message)))
      sent.on("error", (cause) => resume(failed(cause)))
      if (options.timeout !== undefined) sent.on("timeout", () => sent.destroy(new Error("timed out")))
      if (typeof body === "object" && "pipe" in body) body.on("error", (error) => sent.destroy(error)).pipe(sent)
      else sent.end(body)
      return Effect.sync(() => sent.destroy())
    } catch (cause) {
      return resume(failed(cause)) // The URL or a header is invalid.
    }
  })

export const read = (message: IncomingMessage, maxBytes: number): Effect.Effect<Response, RequestError> =>
  Effect.callback<Response, RequestError>((resume) => {
    const { headers, statusCode: status = 0 } = message
    const chunks: Array<Uint8Array> = []
    let size = 0
    if (message.destroyed) return resume(failed(message.errored))
    message.on("data", (chunk: Uint8Array) => {
      if ((size += chunk.length) <= maxBytes) chunks.push(chunk)
      else resume(Effect.fail(new RequestError({ reason: "too-large", cause: "the response is too large" })))
    })
    message.on("error", (cause) => resume(failed(cause)))
    message.on("end", () => resume(Effect.succeed({ status, headers, body: Buffer.concat(chunks) })))
  }).pipe(Effect.ensuring(Effect.sync(() => message.destroy())))

/** Sends a request and buffers its response, whatever the status. `within` includes the body. */
export const send = (
  request: Request,
  { maxBytes, within = Duration.infinity }: { readonly maxBytes: number; readonly within?: Duration.Input }
): Effect.Effect<Response, RequestError> =>
  Effect.timeoutOrElse(Effect.flatMap(open(request), (message) => read(message, maxBytes)), {
    duration: within,
    orElse: () => Effect.fail(new RequestError({ reason: "timeout", cause: "timed out" }))
  })
