/** Streams the progress of a slow admin request as newline-delimited JSON, followed by its response.
 *
 * A request that finishes quickly and reports no progress gets its ordinary response instead. If the client disconnects
 * from a stream, the request is interrupted. */
import type * as Cause from "effect/Cause"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Base64 from "effect/encoding/Base64"
import * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import * as Queue from "effect/Queue"
import * as Stream from "effect/Stream"
import type * as TaskLink from "../../contract/protocol/TaskLink.ts"
import type { Reply, Request } from "./AdminHandler.ts"
import type { Progress } from "./TaskSchemas.ts"

/** How often a blank line is sent, so that both ends notice a broken connection. */
const heartbeat = "10 seconds"

const Reporter = Context.Reference<(event: Progress) => Effect.Effect<void>>("shoal/admin/Reporter", {
  defaultValue: () => () => Effect.void
})

export const report = (event: Progress): Effect.Effect<void> => Effect.flatMap(Reporter, (send) => send(event))

export const step = (message: string): Effect.Effect<void> => report({ event: "step", message })

export const warn = (message: string): Effect.Effect<void> => report({ event: "step", message, isWarning: true })

export const output = ({ data, stream }: TaskLink.Output): Effect.Effect<void> => {
  const text = new TextDecoder("utf-8", { ignoreBOM: true }).decode(data)
  return report({ event: "output", stream, ...(text.includes("\ufffd") ? { base64: Base64.encode(data) } : { text }) })
}

export const isWanted = ({ method, path, query }: Request): boolean =>
  method !== "GET" && /^\/system\/(?:functions|projects|volumes)/.test(path) &&
  (new URLSearchParams(query).get("stream") === "true" || /^\/system\/functions\/[^/]+\/(?:run|restart)$/.test(path))

export const wrap = Effect.fnUntraced(function*(handle: Effect.Effect<Reply>): Effect.fn.Return<Reply> {
  const lines = yield* Queue.bounded<string, Cause.Done>(4)
  const began = yield* Latch.make()
  const send = (event: Progress) => Effect.andThen(began.open, Queue.offer(lines, `${JSON.stringify(event)}\n`))
  const fiber = yield* handle.pipe(
    Effect.provideService(Reporter, (event) => Effect.asVoid(send(event))),
    Effect.ensuring(Queue.end(lines)),
    Effect.forkDetach
  )
  const early = yield* Effect.raceFirst(Fiber.join(fiber), Effect.timeoutOption(began.await, heartbeat)).pipe(
    Effect.onInterrupt(() => Fiber.interrupt(fiber))
  )
  if ("status" in early && !began.isOpen()) return early
  const result = Effect.map(Fiber.join(fiber), ({ body, status }) => {
    const json = body instanceof Uint8Array ? new TextDecoder().decode(body) : "null"
    return `{"event":"result","status":${status},"body":${json}}\n`
  })
  const body = Stream.concat(Stream.fromQueue(lines), Stream.fromEffect(result)).pipe(
    Stream.merge(Stream.as(Stream.tick(heartbeat), "\n"), { haltStrategy: "left" }),
    Stream.encodeText,
    Stream.ensuring(Fiber.interrupt(fiber))
  )
  // Without the header, nginx would buffer the stream.
  return { status: 200, contentType: "application/x-ndjson", headers: { "x-accel-buffering": "no" }, body }
})
