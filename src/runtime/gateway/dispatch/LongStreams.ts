/** Decides which responses may outlast their call's timeout. */
import type { Call } from "./Call.ts"

/** Duplicated so that the gateway thread does not have to load `Manifest`. */
const defaultTimeoutMs = 30_000

/** The bytes that a call had delivered halfway to its deadline. */
const halfway = new WeakMap<Call, number>()

/** Call this on each sweep. Without `--long-streams`, it accepts only an app's response that is still making progress
 * when the default timeout ends, such as a large download. A timeout that the user chose is always enforced. */
export const includes = (call: Call, now: number): boolean => {
  const { deliveredBytes, pool: { manifest: { limits, options } }, replied } = call
  const deadline = call.deadline - call.clientMs
  if (options?.connections?.streams === true) return replied
  if (deadline - now > defaultTimeoutMs / 2 || options?.runtime !== "process") return false
  if (!halfway.has(call)) halfway.set(call, deliveredBytes)
  return deadline <= now && limits.timeoutMs === defaultTimeoutMs && deliveredBytes > (halfway.get(call) ?? Infinity)
}
