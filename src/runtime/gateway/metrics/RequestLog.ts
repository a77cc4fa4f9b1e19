/** Counts responses by function and status class, and records requests for `shoal logs --requests`. Of a request's
 * headers, only the host is recorded, and its query string never is.
 *
 * Invariants: M5 (each batch has a limit for each status class). */
import type { Clock } from "../../../os/Clock.ts"
import type * as Line from "../../../platform/telemetry/logs/Line.ts"
import type * as Exchange from "../http/Exchange.ts"
import type { LogMasks } from "../secrets/LogMasks.ts"
import type { GatewayMetrics } from "./GatewayMetrics.ts"

type AnyExchange = Exchange.Exchange<Exchange.ResponseSink>

export interface Options {
  readonly clock: Clock
  readonly metrics: Pick<GatewayMetrics, "response">
  /** Whether successful requests are recorded too. */
  readonly logsAllRequests?: boolean | undefined
  readonly masks?: LogMasks | undefined
  readonly onRequests?: ((lines: ReadonlyArray<Line.Draft>) => void) | undefined
  readonly clientOf: (exchange: AnyExchange) => string | undefined
}

const batchMs = 500
/** Each level has its own limit, so that neither successes nor a scanner's 404s crowd out server errors. */
const perBatch = { info: 500, warn: 100, error: 100 }
const maxText = 512
/** The status that nginx records for a client that left before the response. */
const clientLeft = 499

type Level = keyof typeof perBatch

/** The lines in the order of their requests, and each level's counts. `last` is the index of its last line. */
interface Batch extends Record<Level, { kept: number; lost: number; last: number }> {
  readonly lines: Array<Line.Draft>
}

const bytesOf = ({ request, response, visit }: AnyExchange, status: number): number | null => {
  if (request.method === "HEAD" || status === 304 || status === clientLeft) return 0
  const head = visit?.head ?? []
  const at = head.findIndex((name, at) => at % 2 === 0 && name.toLowerCase() === "content-length")
  return at !== -1 && response.writableFinished ? Number(head[at + 1]) : response.call?.sentBytes ?? null
}

export class RequestLog {
  readonly #options: Options
  #batch: Batch | undefined

  constructor(options: Options) {
    this.#options = options
  }

  /** Records the exchange when it ends. */
  watch(exchange: AnyExchange, startedAt: number = this.#options.clock.now()): void {
    exchange.visit ??= {
      onEnd: this.#onEnd,
      startedAt,
      name: undefined,
      client: undefined,
      reason: undefined,
      head: undefined
    }
  }

  readonly #onEnd = (exchange: AnyExchange, visit: Exchange.Visit): void => {
    const { clock, logsAllRequests, metrics } = this.#options
    const { headersSent, statusCode, writableFinished } = exchange.response
    const status = headersSent && statusCode !== undefined && visit.hasLeft !== true ? statusCode : clientLeft
    metrics.response(visit.name ?? "", status)
    const reason = visit.hasLeft === true
      ? "aborted"
      : visit.reason ?? (writableFinished || status === 101 ? undefined : "aborted")
    const isCutShort = status < 400 && status !== 101 && visit.reason !== undefined
    const level = status >= 500 || isCutShort ? "error" : status >= 400 ? "warn" : "info"
    if (level === "info" && logsAllRequests !== true) return
    const lines = this.#admit(level)
    if (lines === undefined) return
    const request = { ...this.#describe(exchange, visit), status, bytes: bytesOf(exchange, status) }
    const durationMs = Math.round((clock.now() - visit.startedAt) * 10) / 10
    lines.push({
      at: Date.now(),
      level,
      ...(visit.name === undefined ? {} : { function: visit.name }),
      callId: exchange.callId,
      text: "",
      request: { ...request, durationMs, ...(reason === undefined ? {} : { reason }) }
    })
  }

  /** Records a request whose headers were too large to parse, so that only its client is known. */
  tooLarge({ callId, client }: { readonly callId: string; readonly client: string }): void {
    this.#options.metrics.response("", 431)
    const request = { client, host: "", method: "-", path: "-", status: 431, bytes: null, durationMs: 0 }
    this.#admit("warn")?.push({
      at: Date.now(),
      level: "warn",
      callId,
      text: "",
      request: { ...request, reason: "headers-too-large" }
    })
  }

  /** Returns the list to append one line to, or undefined if the batch has no room for it. */
  #admit(level: Level): Batch["lines"] | undefined {
    if (this.#batch === undefined) {
      const counts = () => ({ kept: 0, lost: 0, last: -1 })
      const batch: Batch = { lines: [], info: counts(), warn: counts(), error: counts() }
      this.#batch = batch
      this.#options.clock.setTimer(batchMs, () => this.#flush(batch), { ref: false })
    }
    const part = this.#batch[level]
    if (part.kept === perBatch[level]) return void part.lost++
    part.kept++
    part.last = this.#batch.lines.length
    return this.#batch.lines
  }

  #describe(exchange: AnyExchange, { client, name = "" }: Exchange.Visit) {
    const { authority, connection, request, url } = exchange
    const { clientOf, masks } = this.#options
    const host = authority ?? request.headers.host ?? ""
    const [path = ""] = url.split(/[?#]/, 1)
    return {
      client: (client ?? clientOf(exchange) ?? connection?.peer ?? "").slice(0, maxText),
      // An absolute URL may have a user name and a password before the host.
      host: host.slice(host.lastIndexOf("@") + 1).slice(0, maxText),
      method: request.method ?? "",
      path: (masks?.text(name, path) ?? path).slice(0, maxText)
    }
  }

  #flush({ lines, ...levels }: Batch): void {
    this.#batch = undefined
    const losses = new Map(Object.values(levels).filter(({ lost }) => lost > 0).map(({ last, lost }) => [last, lost]))
    this.#options.onRequests?.(lines.map((line, at) => {
      const lost = losses.get(at)
      return lost === undefined ? line : { ...line, lost }
    }))
  }
}
