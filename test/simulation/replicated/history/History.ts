/** Records what the clients of a replicated map did and saw, and checks each result against the map's guarantees.
 *
 * Each client writes increasing numbers to a register of its own, and everyone reads the registers. So a read shows
 * exactly how old it is. */
import type { Handover } from "../../../../src/index.ts"

/** - `own-write`, `monotonic`: a client reads its own writes and never goes back, unless its member reports a loss.
 * - `stale`: with one master, a read lags by at most `maxStaleness`.
 * - `absent`: no read misses what every member had before the fault.
 * - `kept`, `removed`: acknowledged writes and removals last, except for the last batch of a master that crashed.
 * - `readable`: a value that a member cannot decode fails only its own key, and unknown fields survive.
 * - `atomic`: each update takes effect once.
 * - `expiry`: an entry is readable until its lifetime ends, and not after.
 * - `stream`: following `entries` reproduces the map.
 * - `conflict`: the later write wins, and the loss names its key.
 * - `minority`: with `minMembers`, the smaller side rejects writes.
 * - `ready`: a new release holds a copy once it is ready.
 * - `quiet`: graceful steps report no loss.
 * - `converges`: one master remains, and every member reads the same. */
export type Property =
  | "own-write"
  | "monotonic"
  | "stale"
  | "absent"
  | "kept"
  | "removed"
  | "readable"
  | "atomic"
  | "expiry"
  | "stream"
  | "conflict"
  | "minority"
  | "ready"
  | "quiet"
  | "converges"

/** One process. */
export interface Client {
  readonly name: string
  /** Its register. */
  readonly key: string
  /** The last number that it read from each register. */
  readonly seen: Map<string, number>
  /** When its member last reported that updates may be lost. */
  lostAt: number
  /** The map as `entries` describes it, while it is in sync. */
  mirror: Map<string, number | undefined> | undefined
}

/** The default `maxStaleness`, a batch interval and the network's latency. All times are in milliseconds. */
const maxLag = 5000 + 100 + 200
/** The time that a merge may take once a single master remains. */
const mergeTime = 3000

export class History {
  readonly violations = new Map<Property, string>()
  readonly losses: Array<Handover.Loss> = []
  /** The acknowledged writes to each register. */
  readonly registers = new Map<string, Array<{ readonly n: number; readonly at: number }>>()
  /** The keys that are written once and removed at most once. `unsure` keys had a call that failed. */
  readonly present = new Map<string, { readonly at: number }>()
  readonly removed = new Map<string, { readonly at: number }>()
  readonly unsure = new Set<string>()
  /** The counter's acknowledged results, and its failed updates, since the last checkpoint. */
  counter = { base: 0, results: [] as Array<number>, failed: 0 }
  /** What every member could read at the last checkpoint. */
  settled = new Map<string, number>()
  /** When the cluster last had no single master, as the members that were running saw it. */
  splitAt = -Infinity
  /** When a master last crashed. */
  crashedAt = -Infinity
  reads = 0

  violate(property: Property, detail: string): void {
    if (!this.violations.has(property)) this.violations.set(property, detail)
  }

  /** Checks a read of a register, which began at `began`. An absent key counts as 0. */
  read(client: Client, key: string, n: number, began: number): void {
    this.reads++
    const what = `${client.name} read ${n} from ${key} at ${began}`
    const writes = this.registers.get(key) ?? []
    const latestAt = (time: number) => writes.findLast(({ at }) => at <= time) ?? { n: 0, at: 0 }
    const [seen, own, due] = [client.seen.get(key) ?? 0, latestAt(began), latestAt(began - maxLag)]
    const isExcused = client.lostAt > -Infinity
    if (n < seen && !isExcused) this.violate("monotonic", `${what}, after ${seen}`)
    if (key === client.key && n < own.n && !isExcused) this.violate("own-write", `${what}, after writing ${own.n}`)
    if (n < (this.settled.get(key) ?? 0)) this.violate("absent", `${what}, which had reached ${this.settled.get(key)}`)
    const mayBeElsewhere = this.splitAt + mergeTime > began - maxLag || this.mayBeLost(due.at)
    if (n < due.n && !mayBeElsewhere) this.violate("stale", `${what}, but ${due.n} was written at ${due.at}`)
    client.seen.set(key, n)
  }

  /** Whether a write that was acknowledged at this time may have been in a crashed master's last batch. */
  mayBeLost(at: number): boolean {
    return Math.abs(this.crashedAt - at) < 400 && this.losses.some(({ reason }) => reason === "failover")
  }

  /** Checks the map's contents once the cluster is quiet, and makes them the new baseline. */
  checkpoint(map: ReadonlyMap<string, number>, isGraceful: boolean): void {
    for (const [key, { at }] of this.present) {
      if (map.has(key) || this.unsure.has(key)) continue
      if (!this.mayBeLost(at)) this.violate("kept", `${key}, written at ${at}, is gone`)
      this.present.delete(key)
    }
    for (const [key, { at }] of this.removed) {
      if (!map.has(key)) continue
      if (!this.mayBeLost(at)) this.violate("removed", `${key}, removed at ${at}, is back`)
      this.removed.delete(key)
    }
    for (const [key, writes] of this.registers) {
      const n = map.get(key) ?? 0
      const lost = writes.find((write) => write.n > n && !this.mayBeLost(write.at))
      if (lost !== undefined) this.violate("kept", `${key} is ${n}, but ${lost.n} was written at ${lost.at}`)
      this.registers.set(key, writes.filter((write) => write.n <= n))
    }
    this.checkCounter(map.get("counter") ?? 0)
    if (isGraceful && this.losses.length > 0) {
      this.violate("quiet", `a graceful step reported: ${this.losses[0]?.message}`)
    }
    this.losses.length = 0
    this.settled = new Map(map)
  }

  private checkCounter(count: number): void {
    const { base, failed, results } = this.counter
    const isReported = this.losses.some(({ keys, reason }) => reason === "failover" || keys?.includes("counter"))
    const what = `the counter went from ${base} to ${count} in ${results.length} updates and ${failed} failures`
    if (count > base + results.length + failed || count < base) this.violate("atomic", what)
    if (!isReported && (count < base + results.length || new Set(results).size < results.length)) {
      this.violate("atomic", what)
    }
    this.counter = { base: count, results: [], failed: 0 }
  }
}
