/** Reads and writes the four limits that a deploy may leave to the node. PURE.
 *
 * A manifest always has a number for each of them. The number in `automatic` means that the deploy set none, unless a
 * marker such as `maxInstances` repeats it. A version's ID is the hash of its manifest, so this form can never be
 * rewritten, and those numbers can never change, whatever the defaults become.
 *
 * The gateway's thread loads this module, so it must not load Effect. */
import type * as Manifest from "../../contract/Manifest.ts"

/** A limit that the deploy set, or `auto` if the node decides. */
export type Limit = number | "auto"

export type Name = keyof typeof automatic

interface Settings {
  readonly limits: Manifest.Limits
  readonly options?: Manifest.Manifest["options"] | undefined
}

const automatic = { timeoutMs: 30_000, concurrency: 100, instances: 4, idleMs: 300_000 } as const

/** Releases before 0.5.0 stored no `maxConcurrency`, and those before 0.6.0 neither of the last two. */
export const markers = {
  instances: "maxInstances",
  concurrency: "maxConcurrency",
  idleMs: "maxIdleMs",
  timeoutMs: "maxTimeoutMs"
} as const

export const names: ReadonlyArray<Name> = ["instances", "concurrency", "idleMs", "timeoutMs"]

export const limit = (limits: Manifest.Limits, name: Name): Limit =>
  limits[markers[name]] ?? (limits[name] === automatic[name] ? "auto" : limits[name])

/** Returns the stored form of a deploy's limits. `defaults` supplies those that are never automatic. */
export const toStored = (
  { minInstances = 0, ...given }: Manifest.PartialLimits,
  defaults: Manifest.Limits
): Manifest.Limits => {
  const marked = names.filter((name) => given[name] === automatic[name])
  return {
    ...defaults,
    ...automatic,
    ...given,
    ...minInstances !== 0 && { minInstances },
    ...Object.fromEntries(marked.map((name) => [markers[name], given[name]]))
  }
}

/** Returns the limits that a deploy would have to set to get the stored ones. */
export const toGiven = (stored: Manifest.Limits, defaults: Manifest.Limits): Manifest.PartialLimits => {
  const { bodyBytes, memoryMb, minInstances } = stored
  const set = names.filter((name) => limit(stored, name) !== "auto")
  return {
    ...Object.fromEntries(set.map((name) => [name, stored[name]])),
    ...memoryMb !== defaults.memoryMb && { memoryMb },
    ...bodyBytes !== defaults.bodyBytes && { bodyBytes },
    ...minInstances !== undefined && { minInstances }
  }
}

/** Whether only one instance may use the version's volume at a time, because the user has not asked for more. */
export const isExclusive = ({ limits, options }: Settings): boolean => {
  if (options?.volumes === undefined) return false
  const instances = limit(limits, "instances")
  return options.singleInstance === true || instances === "auto" || instances === 1
}

/** Whether an app's response may outlast its timeout while it sends data. Releases before 0.6.0 allowed that for 30
 * seconds even if the deploy had set that timeout, and every later one has kept it. */
export const allowsActiveResponse = ({ limits, options }: Settings): boolean =>
  options?.runtime === "process" && limits.timeoutMs === automatic.timeoutMs
