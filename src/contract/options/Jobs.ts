/** The options for a function's background jobs. `JobPolicy` has the defaults. PURE. */
import * as Schema from "effect/Schema"
import * as IntRange from "./IntRange.ts"

export const Concurrency = IntRange.make([1, 1000], "1 to 1000 jobs")

const host = /^(?:(?:\*\.)?[a-z\d_-]{1,63}(?:\.[a-z\d_-]{1,63}){0,9}|\[[\da-f:]{2,39}\])(?::[1-9]\d{0,4})?$/

const CallbackHosts = Schema.Array(
  Schema.String.check(
    Schema.isPattern(host, {
      message: "expected HOST, HOST:PORT or *.HOST in lowercase, such as hooks.example.com, with no scheme or path"
    })
  )
).check(Schema.isMaxLength(32))

export const Jobs = Schema.Struct({
  /** How many times a job is tried before it is dead-lettered. */
  attempts: Schema.optionalKey(IntRange.make([1, 100], "1 to 100 attempts")),
  /** The delay before the first retry. It doubles after each failure. */
  backoffMs: Schema.optionalKey(IntRange.make([10, 3_600_000], "10 milliseconds to 1 hour")),
  /** How many of the function's jobs may run at once. */
  concurrency: Schema.optionalKey(Concurrency),
  /** The hosts that are allowed in `X-Callback-Url`. */
  callbackHosts: Schema.optionalKey(CallbackHosts)
})
export type Jobs = typeof Jobs.Type
