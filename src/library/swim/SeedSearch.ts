/** Looks for seeds that are out of the cluster. A seed that restarts may have no other seed to join through, and runs as
 * a cluster of its own until a peer finds it. PURE.
 *
 * Each member's interval grows with the cluster, so the members together search at a constant rate. No timer runs
 * while every seed is alive. */
import * as Core from "./Core.ts"
import * as Join from "./Join.ts"
import * as Members from "./Members.ts"
import * as Prng from "./Prng.ts"
import * as Recovery from "./Recovery.ts"
import type { Seed } from "./state/JoinState.ts"

/** Milliseconds between the whole cluster's attempts. */
const period = 200
/** Replaces `period` once every missing seed is probably gone for good. */
const slowPeriod = 1000

const isMissing = (core: Core.Core, seed: Seed): boolean =>
  Join.isSearchable(core, seed) &&
  (seed.member === undefined ? seed.missingSince < Infinity : !Members.isAlive(core.table, seed.member))

/** The seeds to look for, and the mean time between this member's attempts. */
const plan = (core: Core.Core): { readonly seeds: ReadonlyArray<Seed>; readonly interval: number } => {
  const missing = core.status === "left" ? [] : core.joining.seeds.filter((seed) => isMissing(core, seed))
  const recent = missing.filter(({ missingSince }) => core.now - missingSince < Join.goneAfter)
  const size = Core.clusterSize(core)
  return recent.length > 0
    ? { seeds: recent, interval: period * size }
    : { seeds: missing, interval: slowPeriod * size }
}

const arm = (core: Core.Core, delay: number): void => {
  core.searchAt = core.now + delay
  Core.timer(core, delay, Core.Kind.search)
}

/** Starts the search, or speeds it up if the cluster has shrunk. Members learn of a departure at the same moment, so
 * each starts at a random point in its interval. */
export const schedule = (core: Core.Core): void => {
  const { interval, seeds } = plan(core)
  if (seeds.length > 0 && core.searchAt > core.now + 2 * interval) arm(core, Prng.float(core.random) * interval)
}

/** Tries one missing seed. A stream finds a seed whose name or IP address has changed. A ping finds one whose host was
 * down, while an earlier connection attempt is still waiting to time out. */
export const onTimer = (core: Core.Core): void => {
  // `schedule` has replaced this timer with another.
  if (core.now < core.searchAt) return

  core.searchAt = Infinity
  const { interval, seeds } = plan(core)
  const seed = seeds.length > 0 ? seeds[Prng.below(core.random, seeds.length)] : undefined
  if (seed === undefined) return
  arm(core, Prng.jitter(core.random, interval, 0.25))

  const row = seed.member === undefined ? -1 : Members.find(core.table, seed.member)
  if (row >= 0) Recovery.pingAbsent(core, row)
  Join.retryNow(core, seed)
}
