/** Reads the log of a cluster from a node, and goes on with another one when that ends.
 *
 * Boundary: brings each event once, decoded and as it came; what becomes of it is up to the command. */
import type * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as Event from "../telemetry/logs/Event.ts"
import * as Since from "../telemetry/logs/Since.ts"
import * as Client from "./Client.ts"
import { CommandError } from "./Failure.ts"
import * as FallbackNodes from "./FallbackNodes.ts"

export interface Options {
  /** The node to begin with. */
  readonly server: URL
  /** `follow` makes it endless. */
  readonly query: Readonly<Record<string, string>>
  readonly onEvent: (event: Event.Event, json: string) => Effect.Effect<void, CommandError>
  /** A node that sends nothing for so long is gone, though its connection stands; default 40 seconds. */
  readonly silence?: Duration.Input | undefined
  /** The log goes on through another node. */
  readonly onMove: (server: URL) => Effect.Effect<void>
}

/** Events that another node may send once more. */
const remembered = 5000
const overlapMs = 5000
const longestLine = 4 * 1024 * 1024

const decode = Schema.decodeOption(Schema.fromJsonString(Event.Event))
/** Calls `use` for every whole line of some bytes; what is left waits for more. */
const splitter = () => {
  const decoder = new TextDecoder()
  let rest = ""
  return (chunk: Uint8Array): ReadonlyArray<string> => {
    const lines = (rest + decoder.decode(chunk, { stream: true })).split("\n")
    rest = (lines.pop() ?? "").slice(0, longestLine)
    return lines.filter((line) => line !== "")
  }
}

/** Nodes send an empty line every 15 seconds. */
const usualSilence = "40 seconds"
/** Between the end of a log and the next attempt. */
const pause = "500 millis"

/** Fails when nothing has arrived for that long since the last time. */
const watch = (server: URL, silence: Duration.Input) => {
  let isSilent = true
  const look = Effect.suspend(() => {
    const wasSilent = isSilent
    isSilent = true
    return wasSilent
      ? Effect.fail(new CommandError({ message: `${server.origin} stopped sending logs` }))
      : Effect.void
  })
  const arrived = Effect.sync(() => {
    isSilent = false
  })
  return { arrived, ended: Effect.forever(Effect.andThen(Effect.sleep(silence), look)) }
}

/** The log through one node, until that ends it. */
const once = (
  server: URL,
  { path, silence, use }: {
    readonly path: string
    /** Undefined: the answer has an end. */
    readonly silence: Duration.Input | undefined
    readonly use: (json: string) => Effect.Effect<void, CommandError>
  }
) =>
  Effect.gen(function*() {
    const request = { method: "GET", path } as const
    const message = yield* Client.open(server, request)
    if (message.statusCode !== 200) {
      const parts: Array<Uint8Array> = []
      yield* Client.forEachChunk(message, (chunk) => Effect.sync(() => void parts.push(chunk)))
      const reply = { status: message.statusCode ?? 0, headers: message.headers, body: Buffer.concat(parts) }
      return yield* Client.accepted(server, request, reply)
    }
    const split = splitter()
    const { arrived, ended } = watch(server, silence ?? usualSilence)
    const all = Client.forEachChunk(
      message,
      (chunk) => Effect.andThen(arrived, Effect.forEach(split(chunk), use, { discard: true }))
    )
    return yield* silence === undefined ? all : Effect.raceFirst(all, ended)
  })

/** Passes each event on once, and remembers where another node has to continue. */
const follower = ({ onEvent, query }: Options) => {
  const seen = new Set<string>()
  let last: number | undefined
  const use = (json: string) => {
    const event = Option.getOrUndefined(decode(json))
    // A newer node may tell what this program does not know.
    if (event === undefined || seen.has(json)) return Effect.void
    if (event.event === "line") {
      last = Math.max(last ?? 0, Date.parse(event.at))
      seen.add(json)
      const [oldest = ""] = seen
      if (seen.size > remembered) seen.delete(oldest)
    }
    return onEvent(event, json)
  }
  const path = () => {
    const { tail, ...lasting } = query
    const wanted = last !== undefined
      ? { ...lasting, since: Since.format(last - overlapMs) }
      : { ...lasting, ...(tail === undefined ? {} : { tail }) }
    return `/system/logs?${new URLSearchParams(wanted).toString()}`
  }
  return { use, path }
}

export const read = (options: Options): Effect.Effect<void, CommandError> =>
  Effect.gen(function*() {
    const { onMove, query, silence = usualSilence } = options
    const { path, use } = follower(options)
    if (query["follow"] === undefined) {
      return yield* once(options.server, { path: path(), silence: undefined, use })
    }
    let server = options.server
    while (true) {
      const known = yield* FallbackNodes.of(server)
      const ended = yield* Effect.result(once(server, { path: path(), silence, use }))
      if (Result.isFailure(ended) && isFinal(ended.failure)) return yield* ended.failure
      yield* Effect.sleep(pause)
      const next = yield* FallbackNodes.ready([...known, server])
      if (Option.isNone(next)) {
        return yield* Result.isFailure(ended)
          ? ended.failure
          : new CommandError({ message: `${server.origin} closed the log stream, and no other node is reachable` })
      }
      server = next.value
      yield* onMove(server)
    }
  })

/** Whether another node would say the same. */
const isFinal = ({ answer, retryable }: CommandError): boolean => answer !== undefined && retryable !== true
