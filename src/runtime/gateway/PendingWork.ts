/** Lists the calls, uploads and client connections that keep a draining gateway from stopping. */
import type * as Clock from "../../os/Clock.ts"
import type { Call } from "./dispatch/Call.ts"
import type { Dispatcher } from "./dispatch/Dispatcher.ts"
import type { Client, ConnectionLimit } from "./http/ConnectionLimit.ts"
import * as QuietMoment from "./QuietMoment.ts"

/** The end of a shorter call is not worth a look at all the others. */
const slowMs = 200

interface Parts extends Clock.Clock {
  readonly dispatcher: Dispatcher
  readonly connectionLimit: ConnectionLimit
}

interface Request {
  /** The function's name. */
  readonly name: string
  readonly arrivedAt: number
  readonly client: Call["client"]
  readonly isSubscription: boolean
}

/** Includes any response of unknown length, once it has outlasted both its timeout and a drain time. */
const looksEndless = (call: Call): boolean =>
  call.isSubscription ||
  (call.connection === "open" && call.content !== "sized" &&
    call.lifetime.steppedAt >= call.deadline + call.pool.rules.drainMs)

export class PendingWork {
  readonly #parts: Parts
  /** The smoothed duration of each function's calls since `watch`. */
  readonly #typicalMs = new Map<string, number>()
  /** When each client was first seen busy without a call. */
  readonly #transferring = new WeakMap<Client, number>()
  /** The functions that have ended an event stream themselves, soon after it began. */
  readonly #withShortStreams = new Set<string>()
  #onSlowCall: ((call: Call) => void) | undefined

  constructor(parts: Parts) {
    this.#parts = parts
  }

  /** Starts measuring how long calls take. */
  watch(): void {
    const { dispatcher, now } = this.#parts
    dispatcher.onSettled = (call, outcome) => {
      const { name } = call.pool.manifest
      const ms = now() - call.arrivedAt
      if (looksEndless(call)) {
        if (outcome !== "ok" || call.content !== "events" || ms > QuietMoment.shortStreamMs) return
        this.#withShortStreams.add(name)
      }
      const before = this.#typicalMs.get(name) ?? ms
      this.#typicalMs.set(name, before + (ms - before) / 4)
      if (ms >= slowMs) this.#onSlowCall?.(call)
    }
  }

  /** Whether a call is unlikely to end by itself, and its client is expected to reconnect. */
  isSubscription(call: Call): boolean {
    const mayEnd = call.content === "events" && this.#withShortStreams.has(call.pool.manifest.name) &&
      this.#parts.now() - call.arrivedAt <= QuietMoment.shortStreamMs
    return looksEndless(call) && !mayEnd
  }

  /** Resolves when a slow call ends, before its client can send the next one, or else after `withinMs`. */
  awaitSlowCall(withinMs: number): Promise<Call | undefined> {
    return new Promise((resolve) => {
      this.#onSlowCall = resolve
      this.#parts.setTimer(withinMs, () => resolve(undefined))
    })
  }

  /** Includes open connections. */
  listCalls(): ReadonlyArray<Call> {
    const { calls, connections } = this.#parts.dispatcher
    const found: Array<Call> = []
    calls.forEach((call) => found.push(call))
    connections.forEach((call) => found.push(call))
    return found
  }

  /** Lists the calls, and the uploads that precede calls. */
  listRequests(): ReadonlyArray<Request> {
    return [
      ...this.listCalls().map((call) => ({
        name: call.pool.manifest.name,
        arrivedAt: call.arrivedAt,
        client: call.client,
        isSubscription: this.isSubscription(call)
      })),
      ...this.#parts.dispatcher.uploads.list().map(({ arrivedAt, exchange, manifest }) => ({
        name: manifest.name,
        arrivedAt,
        client: exchange.connection,
        isSubscription: false
      }))
    ]
  }

  /** Leaves out the node's own instances, whose connections stay open until they exit. */
  listClients(): ReadonlyArray<Client> {
    return this.#parts.connectionLimit.list().filter(({ isLocal }) => isLocal !== true)
  }

  closeIdle(forMs: number): void {
    this.#parts.connectionLimit.closeIdle(forMs, this.listClients())
  }

  /** Describes the work that new visitors would wait for. `ended` is a call whose connection is about to close. */
  describe(ended: Call | undefined): ReadonlyArray<QuietMoment.Work> {
    const now = this.#parts.now()
    const requests = this.listRequests()
    const covered = new Set<unknown>([ended?.client, ...requests.map(({ client }) => client)])
    const calls = requests.map((request): QuietMoment.Work => ({
      _tag: request.isSubscription ? "Subscription" : "Call",
      ageMs: now - request.arrivedAt,
      typicalMs: this.#typicalMs.get(request.name)
    }))
    const others = this.listClients().filter((client) => !covered.has(client)).map((client): QuietMoment.Work => {
      if (client.idleSince(now) <= now) return { _tag: "Idle" }
      const since = this.#transferring.get(client) ?? now
      this.#transferring.set(client, since)
      return { _tag: "Transfer", ageMs: now - since }
    })
    return [...calls, ...others]
  }
}
