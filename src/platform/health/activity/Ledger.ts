/** Holds the records of all functions. The master adds the cluster's samples to its ledger, and other nodes copy the
 * changes. A ledger has its own clock, which a copy continues, so that neither a wrong system clock nor a change of master
 * shifts a record. PURE.
 *
 * Invariants: M5 (the functions and their versions are bounded, and the least recently used are dropped). */
import { maxFunctions } from "../../../contract/protocol/CallHistogram.ts"
import * as CallSample from "../../../contract/protocol/CallSample.ts"
import * as Bounded from "../../../os/Bounded.ts"
import * as Minutes from "./Minutes.ts"
import * as Slowdown from "./Slowdown.ts"
import * as VersionRecord from "./VersionRecord.ts"

const maxVersions = 16
const pageSize = 250
const maxFindings = 1000

/** How far a copy has got. Minutes before `minute` are complete. */
export interface Cursor {
  readonly id: string
  readonly change: number
  readonly minute: number
}

/** A function's problem that its calls do not show, such as a crash loop. */
export interface Finding {
  readonly name: string
  readonly check: string
  readonly message: string
  readonly remedy: string
  readonly isWarning: boolean
}

/** One page of changes. Each record replaces the copy's, but has only the minutes from the cursor's on. */
export interface Changes {
  readonly cursor: Cursor
  readonly hasMore: boolean
  readonly now: number
  readonly gaps: ReadonlyArray<number>
  /** Only the last page has them. */
  readonly findings: ReadonlyArray<Finding>
  readonly records: ReadonlyArray<Omit<VersionRecord.VersionRecord, "minutes"> & { readonly minutes: Uint8Array }>
}

export interface Reading {
  readonly ledger: Ledger
  /** The time on the ledger's clock. */
  readonly now: number
  /** Why calls are missing at present, if they are. */
  readonly shortfall: string | undefined
}

interface Entry {
  readonly record: VersionRecord.VersionRecord
  readonly change: number
}

export class Ledger {
  /** Changes are numbered for one ID. */
  readonly id: string
  /** The minutes of the last hour that may lack calls. */
  gaps: ReadonlyArray<number> = []
  #findings = new Map<string, ReadonlyArray<Finding>>()
  /** Each function's versions, with the most recently used last. */
  readonly #functions = new Map<string, Map<string, Entry>>()
  #changes = 0
  /** The difference between the ledger's clock and this node's monotonic clock. */
  #offsetMs: number

  /** The ledger's clock starts at zero. Every `time` is this node's monotonic time. */
  constructor(id: string, time: number) {
    this.id = id
    this.#offsetMs = -time
  }

  now(time: number): number {
    return time + this.#offsetMs
  }

  get size(): number {
    return this.#functions.size
  }

  names(): Iterable<string> {
    return this.#functions.keys()
  }

  versionsOf(name: string): ReadonlyArray<VersionRecord.VersionRecord> {
    return Array.from(this.#functions.get(name)?.values() ?? [], ({ record }) => record)
  }

  get(name: string, version: string): VersionRecord.VersionRecord | undefined {
    return this.#functions.get(name)?.get(version)?.record
  }

  findingsOf(name: string): ReadonlyArray<Finding> {
    return this.#findings.get(name) ?? []
  }

  /** Replaces the findings. If there are too many, the failures are kept first. */
  setFindings(findings: ReadonlyArray<Finding>): void {
    const kept = findings.toSorted((a, b) => Number(a.isWarning) - Number(b.isWarning)).slice(0, maxFindings)
    this.#findings = Map.groupBy(kept, ({ name }) => name)
  }

  /** The sample's times are on this node's monotonic clock. */
  add(sample: CallSample.CallSample, time: number): void {
    const { name, version } = sample
    const record = this.get(name, version) ?? VersionRecord.make(name, version, this.#inheritSpeed(name))
    this.#put(VersionRecord.add(record, CallSample.shift(sample, this.#offsetMs), this.now(time)))
  }

  /** Forgets the failures of the versions that are out of use, so that they do not return with a rollback. */
  clearUnused(find: (record: VersionRecord.VersionRecord) => unknown): void {
    for (const record of [...this.names()].flatMap((name) => this.versionsOf(name))) {
      const hasFailures = record.failingSince !== null || record.work?.some(({ failed }) => failed > 0) === true
      if (hasFailures && find(record) === undefined) {
        this.#put({ ...record, failingSince: null, lastCalls: [], work: [], causes: [] })
      }
    }
  }

  markGap(time: number): void {
    const minute = Minutes.numberOf(this.now(time))
    this.gaps = [...this.gaps.filter((each) => each < minute && each > minute - Minutes.kept), minute]
  }

  /** Drops the records of removed functions, so that a new function of the same name starts without them. */
  dropRemoved(isRemoved: (name: string) => boolean): void {
    for (const name of this.#functions.keys()) if (isRemoved(name)) this.#functions.delete(name)
  }

  /** Frees the figures that are over an hour old, and the records that `isNeeded` rejects once they are that old. */
  expire(time: number, isNeeded: (record: VersionRecord.VersionRecord) => boolean): void {
    const now = this.now(time)
    for (const [name, versions] of this.#functions) {
      for (const [version, { change, record }] of versions) {
        const isOld = (Minutes.last(record.minutes)?.minute ?? -Infinity) <= Minutes.numberOf(now) - Minutes.kept
        if (isOld && !isNeeded(record)) versions.delete(version)
        else versions.set(version, { change, record: VersionRecord.expire(record, now) })
      }
      if (versions.size === 0) this.#functions.delete(name)
    }
  }

  /** Drops the records that have had no error in the recent minutes, or no call for `idleMs`. */
  forget(time: number, idleMs: number): void {
    const now = this.now(time)
    for (const [name, versions] of this.#functions) {
      for (const [version, { record }] of versions) {
        const isIdle = now - (record.lastCalls.at(-1)?.[0] ?? -Infinity) > idleMs
        if (isIdle || VersionRecord.recent(record, now).every(({ errors }) => errors === 0)) versions.delete(version)
      }
      if (versions.size === 0) this.#functions.delete(name)
    }
  }

  /** Returns the changes after `cursor`, or everything if the cursor is not from this ledger. */
  changes(after: Cursor | null, time: number): Changes {
    const { id } = this
    const from = after?.id === id ? after : { id, change: 0, minute: 0 }
    const changed = this.#functions.values().flatMap((_) => _.values()).filter((_) => _.change > from.change).toArray()
    const page = changed.sort((a, b) => a.change - b.change).slice(0, pageSize)
    const hasMore = page.length < changed.length
    const now = this.now(time)
    return {
      cursor: { id, change: page.at(-1)?.change ?? from.change, minute: hasMore ? from.minute : Minutes.numberOf(now) },
      hasMore,
      now,
      gaps: this.gaps,
      findings: hasMore ? [] : [...this.#findings.values()].flat(),
      records: page.map(({ record }) => ({ ...record, minutes: Minutes.encode(record.minutes, from.minute) }))
    }
  }

  apply({ findings, gaps, hasMore, now, records }: Changes, time: number): void {
    if (!hasMore) this.setFindings(findings)
    this.#offsetMs = now - time
    this.gaps = gaps
    for (const record of records) {
      const known = this.get(record.name, record.version)?.minutes ?? Minutes.empty
      this.#put({ ...record, minutes: Minutes.update(known, Minutes.decode(record.minutes), Minutes.numberOf(now)) })
    }
  }

  /** Continues the records under another ID, for a new master. */
  succeed(id: string): Ledger {
    const next = new Ledger(id, -this.#offsetMs)
    next.gaps = this.gaps
    next.#findings = this.#findings
    for (const name of this.names()) for (const record of this.versionsOf(name)) next.#put(record)
    return next
  }

  #inheritSpeed(name: string): Slowdown.State {
    const former = this.versionsOf(name).findLast(({ lastCalls }) => lastCalls.length > 0)
    const last = former && Minutes.last(former.minutes)
    return former && last ? Slowdown.inherit(Slowdown.observe(former.speed, last)) : Slowdown.initial
  }

  #put(record: VersionRecord.VersionRecord): void {
    const versions = this.#functions.get(record.name) ?? new Map<string, Entry>()
    Bounded.set(versions, record.version, { record, change: ++this.#changes }, maxVersions)
    Bounded.set(this.#functions, record.name, versions, maxFunctions)
  }
}
