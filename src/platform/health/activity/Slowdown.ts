/** Learns a version's usual latency from each minute's median, and notices when it stays far above that. PURE. */
import type { Minute } from "./Minutes.ts"

/** A median is slow if it exceeds the usual one by both of these. */
const factor = 3
const marginMs = 500
/** The usual latency is known after this many calls. */
const minCalls = 10
/** Limit the weights of one minute and of the past, so that the usual latency follows a gradual change. */
const maxMinuteWeight = 20
const maxWeight = 1200
/** A slowdown is sustained once it has reached its third minute and this many calls. */
const minSlowCalls = 5
/** A slowdown becomes the usual latency after a day, or after an hour if it came with the version. */
const acceptMinutes = { own: 24 * 60, inherited: 60 }

export interface State {
  readonly usualMs: number
  readonly weight: number
  /** Whether the usual latency is only known from an earlier version. */
  readonly isInherited: boolean
  readonly slow: { readonly minute: number; readonly calls: number } | null
}

export const initial: State = { usualMs: 0, weight: 0, isInherited: false, slow: null }

export const inherit = ({ usualMs, weight }: State): State => ({
  usualMs,
  weight: Math.min(weight, maxMinuteWeight),
  isInherited: true,
  slow: null
})

export const isSlow = ({ usualMs, weight }: State, ms: number): boolean =>
  weight >= minCalls && ms >= factor * usualMs && ms >= usualMs + marginMs

export const observe = (self: State, { abandoned, calls, errors, minute, p50Ms }: Minute): State => {
  if (calls === 0) return self
  const weight = Math.min(calls, maxMinuteWeight)
  if (isSlow(self, p50Ms)) {
    const slow = { minute: self.slow?.minute ?? minute, calls: (self.slow?.calls ?? 0) + calls }
    const isAccepted = minute - slow.minute >= acceptMinutes[self.isInherited ? "inherited" : "own"]
    return isAccepted ? { ...initial, usualMs: p50Ms, weight } : { ...self, slow }
  }
  // Calls that fail or are abandoned often end early.
  if (10 * (errors + abandoned) > calls) return { ...self, slow: null }
  const usualMs = self.usualMs + (p50Ms - self.usualMs) * weight / (self.weight + weight)
  return { ...initial, usualMs, weight: Math.min(maxWeight, self.weight + weight) }
}

/** `current` is the latest minute, which has not been observed yet. */
export const isSustained = (self: State, current: Minute): boolean => {
  const { slow } = observe(self, current)
  return slow !== null && current.minute - slow.minute >= 2 && slow.calls >= minSlowCalls
}
