/** The algorithms of Effect's `RateLimiter` as state transitions. All times are in milliseconds. PURE. */
import * as Schema from "effect/Schema"

/** A limit's state no longer matters from this time on. */
const expiresAt = Schema.Finite

const Window = Schema.TaggedStruct("Window", { count: Schema.Finite, expiresAt })
const Bucket = Schema.TaggedStruct("Bucket", { tokens: Schema.Finite, refilledAt: Schema.Finite, expiresAt })

const adaptive = { epoch: Schema.Finite, expiresAt }
const Cooldown = Schema.TaggedStruct("Cooldown", { ...adaptive, until: Schema.Finite })
const Learning = Schema.TaggedStruct("Learning", { ...adaptive, since: Schema.Finite, count: Schema.Finite })
/** `count` tokens have been used in the run of windows that ends at `until`. */
const Learned = Schema.TaggedStruct("Learned", {
  ...adaptive,
  limit: Schema.Finite,
  window: Schema.Finite,
  count: Schema.Finite,
  until: Schema.Finite
})

export const State = Schema.Union([Window, Bucket, Cooldown, Learning, Learned])
export type State = typeof State.Type

/** Takes the current state, unless there is none or it has expired. Without `next`, the state is unchanged. */
export type Step<A> = (state: State | undefined, now: number) => { readonly result: A; readonly next?: State }

/** The result is the count including this request, and the time left. With `opensFully` and a limit, the first token opens
 * a window of the full length. Otherwise, each token extends the window by `refill`. */
export const fixedWindow =
  ({ limit, opensFully, refill, tokens }: {
    readonly tokens: number
    readonly refill: number
    readonly limit: number | undefined
    readonly opensFully: boolean
  }): Step<readonly [count: number, ttl: number]> =>
  (state, now) => {
    const window = state?._tag === "Window" ? state : { count: 0, expiresAt: now }
    const count = window.count + tokens
    if (limit !== undefined && count > limit) return { result: [count, window.expiresAt - now] }
    const opens = window.expiresAt === now && tokens > 0 && limit !== Infinity
    const added = !opensFully || limit === undefined ? tokens : opens ? limit : 0
    const expiresAt = window.expiresAt + refill * added
    return { result: [count, expiresAt - now], next: { _tag: "Window", count, expiresAt } }
  }

/** The result is the tokens left after this request, and the time since the last refill. */
export const tokenBucket =
  ({ allowOverflow, limit, refill, tokens }: {
    readonly tokens: number
    readonly refill: number
    readonly limit: number
    readonly allowOverflow: boolean
  }): Step<readonly [remaining: number, elapsed: number]> =>
  (state, now) => {
    if (limit === Infinity) return { result: [Infinity, 0] }
    const bucket = state?._tag === "Bucket" ? state : { tokens: limit, refilledAt: now }
    // The time per token rounds to zero for a very high limit.
    const added = refill === 0 ? Infinity : Math.max(0, Math.floor((now - bucket.refilledAt) / refill))
    const available = Math.min(limit, bucket.tokens + added)
    const refilledAt = available >= limit ? now : bucket.refilledAt + added * refill
    const remaining = available - tokens
    const result = [remaining, Math.max(0, now - refilledAt)] as const
    const isRefused = remaining < 0 && !allowOverflow
    const left = isRefused ? available : remaining
    const expiresAt = refilledAt + Math.ceil(limit - left) * refill
    // A refusal writes only if the limit or the rate has changed, and with it the time at which the bucket is full.
    if (isRefused && Math.abs(expiresAt - (state?.expiresAt ?? now)) < 1) return { result }
    return { result, next: { _tag: "Bucket", tokens: left, refilledAt, expiresAt } }
  }

/** How long an adaptive state outlives its cooldown or window. */
const grace = 60_000
const maxWindow = 3_600_000

const clamp = (millis: number): number => millis > 0 ? Math.min(millis, maxWindow) : 1

export interface Advice {
  readonly delay: number
  readonly epoch: number
  readonly phase: "inactive" | "cooldown" | "learning" | "learned"
}

export const adaptiveConsume =
  (
    { fallbackWindow, tokens }: { readonly tokens: number; readonly fallbackWindow: number }
  ): Step<Advice> =>
  (state, now) => {
    switch (state?._tag) {
      case "Cooldown": {
        if (state.until > now) return { result: { delay: state.until - now, epoch: state.epoch, phase: "cooldown" } }
        const epoch = state.epoch + 1
        return {
          result: { delay: 0, epoch, phase: "learning" },
          next: { _tag: "Learning", epoch, since: now, count: tokens, expiresAt: now + fallbackWindow + grace }
        }
      }
      case "Learning":
        return {
          result: { delay: 0, epoch: state.epoch, phase: "learning" },
          next: { ...state, count: state.count + tokens }
        }
      case "Learned": {
        const refill = state.window / state.limit
        const count = (state.until > now ? state.count : 0) + tokens
        const until = Math.max(state.until, now) + refill * tokens
        const elapsed = count * refill - (until - now)
        const delay = Math.max(0, Math.floor((count - 1) / state.limit) * state.window - elapsed)
        return { result: { delay, epoch: state.epoch, phase: "learned" }, next: { ...state, count, until } }
      }
      default:
        return { result: { delay: 0, epoch: 0, phase: "inactive" } }
    }
  }

/** Handles a 429 response to a request that was sent in `epoch`. */
export const adaptiveFeedback =
  (
    { epoch, retryAfter, tokens }: { readonly epoch: number; readonly tokens: number; readonly retryAfter: number }
  ): Step<void> =>
  (state, now) => {
    const result = undefined
    if (epoch !== (state !== undefined && "epoch" in state ? state.epoch : 0)) return { result }
    if (state?._tag === "Learning" && state.count > tokens) {
      const limit = state.count - tokens
      const window = clamp(now - state.since + clamp(retryAfter))
      const until = state.since + window
      return {
        result,
        next: { _tag: "Learned", epoch: epoch + 1, limit, window, count: limit, until, expiresAt: now + window + grace }
      }
    }
    const until = Math.max(now + clamp(retryAfter), state?._tag === "Cooldown" ? state.until : now)
    return { result, next: { _tag: "Cooldown", epoch, until, expiresAt: until + grace } }
  }
