/** Helpers that wait for real processes and tolerate a heavily loaded machine. */
import { setTimeout as sleep } from "node:timers/promises"

/** A timeout so generous that only a hang reaches it. */
export const hangTimeoutMs = 180_000

/** The polling delay, and how long it really takes on an idle machine. */
const pauseMs = 20
const pauseTakes = 25

/** Polls until `check` returns a value. On timeout, reports the last observed state.
 *
 * `within` sets a tighter limit in milliseconds. It is measured by counting polls, so it stretches under load. */
export const waitUntil = async <A>(
  what: string,
  check: () => A | undefined | false | Promise<A | undefined | false>,
  within = Infinity
): Promise<A> => {
  const end = performance.now() + hangTimeoutMs
  let last: unknown
  for (let looks = 0; looks * pauseTakes < within && performance.now() < end; looks++) {
    try {
      const value = await check()
      if (value !== undefined && value !== false) return value
      last = value
    } catch (error) {
      last = error
    }
    await sleep(pauseMs)
  }
  throw new Error(`${what}: not in time; last: ${last instanceof Error ? last.message : JSON.stringify(last)}`)
}

/** Starts a stopwatch that discounts machine load, like `within` in `waitUntil`. */
export const stopwatch = (): { readonly elapsed: () => number } & Disposable => {
  let pauses = 0
  const timer = setInterval(() => pauses++, pauseTakes)
  return { elapsed: () => pauses * pauseTakes, [Symbol.dispose]: () => clearInterval(timer) }
}
