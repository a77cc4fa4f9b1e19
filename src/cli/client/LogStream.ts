/** Streams the cluster's logs through one node. If the connection drops in follow mode, the stream fails over to
 * another node and skips the lines that it has already received. */
import type * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as Bounded from "../../os/Bounded.ts"
import * as AdminRequest from "../../platform/api/AdminRequest.ts"
import type * as Endpoints from "../../platform/api/Endpoints.ts"
import * as Event from "../../platform/telemetry/logs/Event.ts"
import * as Line from "../../platform/telemetry/logs/Line.ts"
import * as Since from "../../platform/telemetry/logs/Since.ts"
import { CommandError } from "../Failure.ts"
import * as Client from "./Client.ts"
import * as FallbackNodes from "./FallbackNodes.ts"

const route = "GET /system/logs"

export interface Options {
  /** The node to connect to first. */
  readonly server: URL
  /** The log filters. With `follow`, the stream stays open. */
  readonly query: AdminRequest.Query<typeof route>
  readonly onEvent: (event: Endpoints.Line<typeof route>, json: string) => Effect.Effect<void, CommandError>
  /** How long a connection may be idle before the node is considered gone. Defaults to 40 seconds. */
  readonly silence?: Duration.Input | undefined
  /** Called before reconnecting, with the node that will be used. */
  readonly onMove: (server: URL) => Effect.Effect<void>
}

/** Number of recent lines to remember for deduplication after a failover. */
const dedupeWindow = 5000
const overlapMs = 5000
const maxLineLength = 4 * 1024 * 1024

const decode = Schema.decodeOption(Schema.fromJsonString(Event.Event))
/** Creates a function that splits chunks into lines, buffering any incomplete line. */
const makeLineSplitter = () => {
  const decoder = new TextDecoder()
  let rest = ""
  return (chunk: Uint8Array): ReadonlyArray<string> => {
    const lines = (rest + decoder.decode(chunk, { stream: true })).split("\n")
    rest = (lines.pop() ?? "").slice(0, maxLineLength)
    return lines.filter((line) => line !== "")
  }
}

/** Nodes send an empty line every 15 seconds as a heartbeat, so a healthy connection is never idle for this long. */
const defaultIdleTimeout = "40 seconds"
const reconnectDelay = "500 millis"

/** Creates a watchdog that fails if no data arrives during a whole `silence` interval. */
const makeWatchdog = (server: URL, silence: Duration.Input) => {
  let isSilent = true
  const checkIdle = Effect.suspend(() => {
    const wasSilent = isSilent
    isSilent = true
    return wasSilent
      ? Effect.fail(new CommandError({ message: `${server.origin} stopped sending logs` }))
      : Effect.void
  })
  const arrived = Effect.sync(() => {
    isSilent = false
  })
  return { arrived, ended: Effect.forever(Effect.andThen(Effect.sleep(silence), checkIdle)) }
}

/** Streams logs from a single node until the response ends. */
const readFromNode = (
  server: URL,
  { query, silence, use }: {
    readonly query: Options["query"]
    /** The idle timeout, which is only set in follow mode. */
    readonly silence: Duration.Input | undefined
    readonly use: (json: string) => Effect.Effect<void, CommandError>
  }
) =>
  Effect.gen(function*() {
    const request = AdminRequest.make(route, { query })
    const message = yield* Client.open(server, request)
    if (message.statusCode !== 200) return yield* Client.ensureSuccess(server, request, yield* Client.read(message))
    const split = makeLineSplitter()
    const { arrived, ended } = makeWatchdog(server, silence ?? defaultIdleTimeout)
    const all = Client.forEachChunk(
      message,
      (chunk) => Effect.andThen(arrived, Effect.forEach(split(chunk), use, { discard: true }))
    )
    return yield* silence === undefined ? all : Effect.raceFirst(all, ended)
  })

/** Deduplicates events and tracks the timestamp to resume from. */
const makeCursor = ({ onEvent, query }: Options) => {
  const seen = new Set<string>()
  let last: number | undefined
  const use = (json: string) => {
    const event = Option.getOrUndefined(decode(json))
    // Skip unknown events, which a newer node may send.
    if (event === undefined || seen.has(json)) return Effect.void
    if (event.event === "line") {
      // A node of 0.11.0 ignores the search.
      if (!Line.contains(event, query.search)) return Effect.void
      last = Math.max(last ?? 0, Date.parse(event.at))
      Bounded.trim(seen.add(json), dedupeWindow)
    }
    return onEvent(event, json)
  }
  const remaining = (): Options["query"] =>
    last === undefined ? query : { ...query, tail: undefined, since: Since.format(last - overlapMs) }
  return { use, remaining }
}

export const read = (options: Options): Effect.Effect<void, CommandError> =>
  Effect.gen(function*() {
    const { onMove, query, silence = defaultIdleTimeout } = options
    const { remaining, use } = makeCursor(options)
    if (query.follow !== true) {
      return yield* readFromNode(options.server, { query: remaining(), silence: undefined, use })
    }
    let server = options.server
    while (true) {
      const known = yield* FallbackNodes.discover(server)
      const ended = yield* Effect.result(readFromNode(server, { query: remaining(), silence, use }))
      if (Result.isFailure(ended) && isFinal(ended.failure)) return yield* ended.failure
      yield* Effect.sleep(reconnectDelay)
      const next = yield* FallbackNodes.findReady([...known, server])
      if (Option.isNone(next)) {
        return yield* Result.isFailure(ended)
          ? ended.failure
          : new CommandError({ message: `${server.origin} closed the log stream, and no other node is reachable` })
      }
      server = next.value
      yield* onMove(server)
    }
  })

/** Whether the error is permanent, so that failing over would not help. */
const isFinal = ({ answer, retryable }: CommandError): boolean => answer !== undefined && retryable !== true
