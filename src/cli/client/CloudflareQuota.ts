/** Keeps requests within the rate limit of Cloudflare's API. Exceeding it locks the user out of the API and the
 * dashboard for five minutes, so waiting for a 429 response is too late. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Semaphore from "effect/Semaphore"

export interface Quota {
  /** Waits until one more request is allowed. */
  readonly take: Effect.Effect<void>
  /** Applies a response's `Ratelimit` header, which also counts the user's other requests. */
  readonly update: (header: string | null) => Effect.Effect<void>
}

export const windowMs = 300_000
const requestsPerWindow = 1200
/** Left for the requests in flight, and for the user's other tools. */
const reserve = 100
/** An address may also send only 200 requests a second. */
const spacingMs = 6
/** The header rounds to whole seconds. */
const marginMs = 1000

/** Returns how long the documented limit delays this many requests. */
export const estimateMs = (requests: number): number =>
  Math.floor(Math.max(0, requests - 1) / (requestsPerWindow - reserve)) * windowMs

export const make = (onWait: (ms: number) => Effect.Effect<void>): Quota => {
  const turn = Semaphore.makeUnsafe(1)
  let remaining = requestsPerWindow
  /** Undefined unless Cloudflare has said when the current window ends. */
  let resetsAt: number | undefined

  const take = Effect.gen(function*() {
    if (remaining <= reserve) {
      const now = yield* Clock.currentTimeMillis
      const waitMs = marginMs + (resetsAt === undefined ? windowMs : Math.min(windowMs, Math.max(0, resetsAt - now)))
      yield* onWait(waitMs)
      yield* Effect.sleep(waitMs)
      remaining = requestsPerWindow
      resetsAt = undefined
    }

    remaining--
    yield* Effect.sleep(spacingMs)
  })

  const update = Effect.fnUntraced(function*(header: string | null) {
    const [, requests, seconds] = /"default";\s*r=(\d+);\s*t=(\d+)/.exec(header ?? "") ?? []
    if (requests === undefined) return
    remaining = Number(requests)
    resetsAt = (yield* Clock.currentTimeMillis) + 1000 * Number(seconds)
  })
  return { take: turn.withPermit(take), update }
}
