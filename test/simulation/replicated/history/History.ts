/** Records what the clients of a replicated map did and saw, and checks each result against the map's guarantees.
 *
 * Each client writes increasing numbers to a register of its own, and everyone reads the registers. So a read shows
 * exactly how old it is. */
import type { Handover } from "../../../../src/index.ts"

/** - `own-write`, `monotonic`: a client reads its own writes and never goes back, unless its member reports a loss.
 * - `order`: a member's earlier write to a key never replaces its later one.
 * - `recovers`: within 15 seconds of the loss of most members, the survivors read and hold copies.
 * - `counts`: a former master counts as a member once it follows its successor.
 * - `outage`: a minority elects no master within `minorityTimeout`.
 * - `burst`: concurrent writes all apply. Reads share their fetches, and only those beyond the link's capacity fail.
 * - `refusal`: a refused connection does not outweigh a member's answers to pings.
 * - `listed`: a store's listing has every write that a surviving member completed before it.
 * - `stale`: with one master, a read lags by at most `maxStaleness`.
 * - `absent`: no read misses what every member had before the fault.
 * - `kept`, `removed`: acknowledged writes and removals last, except for the last batch of a master that crashed.
 * - `survives`: a crash loses no acknowledged write of a member that survives. If the new master could not reach that
 *   member, a conflict may name the key instead.
 * - `latest`: with one master, a read from the master has every acknowledged write.
 * - `copies`: the members outside a zone with `spreadBy` keep serving the map. So does a
 *   former master that was the only member beside its successor.
 * - `certain`: a graceful stop leaves no update in doubt.
 * - `lease`: with one master, a lease has one holder at a time, and attempts to take it do not extend it.
 * - `turns`: an update that ends without writing does not delay the other members' updates, and none is stuck.
 * - `rebuilt`: a map's layer can be built again after it has closed, and finds its entries.
 * - `readable`: a value that a member cannot decode fails only its own key, and unknown fields survive.
 * - `atomic`: each update takes effect once.
 * - `expiry`: an entry is readable until its lifetime ends, and not after.
 * - `stream`: following `entries` reproduces the map, and a listing has no earlier removals.
 * - `conflict`: the later write wins, and the loss names its key.
 * - `ready`: a new release holds a copy once it is ready.
 * - `quiet`: graceful steps report no loss.
 * - `converges`: one master remains, and every member reads the same. */
export type Property =
  | "own-write"
  | "monotonic"
  | "order"
  | "recovers"
  | "counts"
  | "outage"
  | "burst"
  | "refusal"
  | "listed"
  | "stale"
  | "absent"
  | "kept"
  | "removed"
  | "survives"
  | "latest"
  | "copies"
  | "certain"
  | "lease"
  | "turns"
  | "rebuilt"
  | "readable"
  | "atomic"
  | "expiry"
  | "stream"
  | "conflict"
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
  hasEnded: boolean
  /** The map as `entries` describes it, while it is in sync. */
  mirror: Map<string, number | undefined> | undefined
}

/** An acknowledged write. */
interface Receipt {
  readonly at: number
  readonly by: Client
}

export const leaseTime = 1500
/** The default `maxStaleness`, a batch interval and the network's latency. All times are in milliseconds. */
const maxLag = 5000 + 100 + 200
/** The time that a merge may take once a single master remains. */
const mergeTime = 3000

export class History {
  readonly violations = new Map<Property, string>()
  readonly losses: Array<Handover.Loss> = []
  /** The acknowledged writes to each register. */
  readonly registers = new Map<string, Array<Receipt & { readonly n: number }>>()
  /** The keys that are written once and removed at most once. `unsure` keys had a call that failed. */
  readonly present = new Map<string, Receipt>()
  readonly removed = new Map<string, Receipt>()
  readonly unsure = new Set<string>()
  /** The counter's acknowledged results, and its failed updates, since the last checkpoint. */
  counter = { base: 0, results: [] as Array<{ readonly n: number; readonly by: Client }>, failed: 0 }
  /** What every member could read at the last checkpoint. */
  settled = new Map<string, number>()
  /** When the cluster last had no single master, as the members that were running saw it. */
  splitAt = -Infinity
  /** When a member last saw a master that had not been handed the role. */
  electedAt = -Infinity
  /** When masters crashed. */
  readonly crashes: Array<number> = []
  /** The periods in which a master could reach no replica, and at whose end it crashed. */
  readonly uncopied: Array<{ readonly from: number; readonly to: number }> = []
  /** The worst crash since the last checkpoint: of the master alone, while another member was out of reach, or together
   * with members that held copies. */
  crash: "alone" | "unreachable" | "several" | undefined
  /** The keys that had been removed by the last checkpoint. */
  buried = new Set<string>()
  /** When the lease was last granted at the earliest, and when it was last granted or may have been at the latest. */
  lease = { earliest: -Infinity, latest: -Infinity, pending: 0 }
  reads = 0

  violate(property: Property, detail: string): void {
    if (!this.violations.has(property)) this.violations.set(property, detail)
  }

  /** Checks a read of a register, which began at `began`. An absent key counts as 0. */
  read(client: Client, key: string, n: number, began: number): void {
    this.reads++
    const what = `${client.name} read ${n} from ${key} at ${began}`
    const writes = this.registers.get(key) ?? []
    const latestAt = (time: number) => writes.findLast(({ at }) => at <= time) ?? { n: 0, at: 0, by: client }
    const [seen, own, due] = [client.seen.get(key) ?? 0, latestAt(began), latestAt(began - maxLag)]
    const isExcused = client.lostAt > -Infinity
    if (n < seen && !isExcused) this.violate("monotonic", `${what}, after ${seen}`)
    if (key === client.key && n < own.n && !isExcused) this.violate("own-write", `${what}, after writing ${own.n}`)
    if (n < (this.settled.get(key) ?? 0)) this.violate("absent", `${what}, which had reached ${this.settled.get(key)}`)
    const mayBeElsewhere = this.splitAt + mergeTime > began - maxLag || this.isNearCrash(due.at)
    if (n < due.n && !mayBeElsewhere) this.violate("stale", `${what}, but ${due.n} was written at ${due.at}`)
    client.seen.set(key, n)
  }

  /** Whether one master has served since shortly before this time. */
  private isSteady(since: number): boolean {
    return this.splitAt + mergeTime < since && this.crashes.every((at) => at + mergeTime < since)
  }

  /** Checks a read of a register from the master. */
  confirm(client: Client, key: string, n: number, began: number): void {
    const due = this.registers.get(key)?.findLast(({ at }) => at < began)
    if (due !== undefined && n < due.n && this.isSteady(due.at)) {
      this.violate("latest", `${client.name} got ${n} for ${key} at ${began}, but ${due.n} was written at ${due.at}`)
    }
    this.read(client, key, n, began)
  }

  /** Checks an attempt to take the lease. */
  attempt(isGranted: boolean, began: number, ended: number): void {
    const { earliest, latest, pending } = this.lease
    if (isGranted) this.lease = { pending, earliest: Math.max(earliest, began), latest: ended }
    if (!this.isSteady(began - 2 * leaseTime)) return
    // Each handover shortens a lifetime by up to a round trip.
    if (isGranted && Math.abs(ended - earliest) < leaseTime - 400 && earliest < began) {
      this.violate("lease", `the lease was granted at ${earliest}, and again by ${ended}`)
    }
    if (!isGranted && pending === 0 && began > latest + leaseTime + 200) {
      this.violate("lease", `the lease was last granted by ${latest}, and refused at ${began}`)
    }
  }

  /** Whether a write that was acknowledged at this time may have been in a crashed master's last batch. */
  private isNearCrash(at: number): boolean {
    return this.crashes.some((crashedAt) => Math.abs(crashedAt - at) < 400) ||
      this.uncopied.some(({ from, to }) => from - 400 < at && at < to)
  }

  /** Checks a write that the map no longer has. */
  private lose(property: "kept" | "removed", { at, by }: Receipt, detail: string): void {
    const isReported = this.losses.some(({ reason }) => reason === "failover")
    if (!this.isNearCrash(at) || !isReported) this.violate(property, detail)
    else if (!by.hasEnded && this.crash !== "several") {
      this.violate("survives", `${detail}, although ${by.name} survived`)
    }
  }

  /** Checks the map's contents once the cluster is quiet, and makes them the new baseline. */
  checkpoint(map: ReadonlyMap<string, number>, isGraceful: boolean): void {
    for (const [key, write] of this.present) {
      if (map.has(key) || this.unsure.has(key)) continue
      this.lose("kept", write, `${key}, written at ${write.at}, is gone`)
      this.present.delete(key)
    }
    for (const [key, write] of this.removed) {
      if (!map.has(key)) continue
      this.lose("removed", write, `${key}, removed at ${write.at}, is back`)
      this.removed.delete(key)
    }
    for (const [key, writes] of this.registers) {
      const n = map.get(key) ?? 0
      for (const write of writes) {
        if (write.n > n) this.lose("kept", write, `${key} is ${n}, but ${write.n} was written at ${write.at}`)
      }
      this.registers.set(key, writes.filter((write) => write.n <= n))
    }
    this.checkSurvivors(map.get("counter") ?? 0)
    this.checkCounter(map.get("counter") ?? 0)
    if (isGraceful && this.losses.length > 0) {
      this.violate("quiet", `a graceful step reported: ${this.losses[0]?.message}`)
    }
    this.losses.length = 0
    this.crash = undefined
    this.settled = new Map(map)
    this.buried = new Set(this.removed.keys())
  }

  private checkSurvivors(count: number): void {
    const isNamed = this.losses.some(({ keys }) => keys?.includes("counter"))
    if (this.crash !== "alone" && (this.crash !== "unreachable" || isNamed)) return
    const results = this.counter.results.filter(({ by }) => !by.hasEnded).map(({ n }) => n)
    if (new Set(results).size < results.length || Math.max(...results) > count) {
      this.violate("survives", `the survivors' updates returned ${results.join()}, and the counter is ${count}`)
    }
  }

  private checkCounter(count: number): void {
    const { base, failed, results } = this.counter
    const isReported = this.losses.some(({ keys, reason }) => reason === "failover" || keys?.includes("counter"))
    const what = `the counter went from ${base} to ${count} in ${results.length} updates and ${failed} failures`
    if (count > base + results.length + failed || count < base) this.violate("atomic", what)
    if (!isReported && (count < base + results.length || new Set(results.map(({ n }) => n)).size < results.length)) {
      this.violate("atomic", what)
    }
    this.counter = { base: count, results: [], failed: 0 }
  }
}
