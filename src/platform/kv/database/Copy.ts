/** One node's copy of the store. Each method is one synced transaction, and checks the caller's term first, so a fenced
 * primary can change nothing.
 *
 * Invariants: K1 (a write is synced before it is acknowledged, and is applied once), K2 (a term starts only after a
 * majority of the last term's holders have stopped accepting its writes). */
import type { DatabaseSync } from "node:sqlite"
import type * as KvLink from "../../../contract/protocol/KvLink.ts"
import type { CopyState, History } from "../CopyState.ts"
import * as Doubt from "../Doubt.ts"
import * as Gate from "../engine/Gate.ts"
import type { Payload } from "../KvRpc.ts"
import type {
  Batch,
  Blob,
  Changes,
  Difference,
  Landmark,
  LogPage,
  LogSpan,
  Range,
  Result,
  ScanPage,
  Submission,
  Totals,
  Usage
} from "../KvSchemas.ts"
import * as Layout from "../Layout.ts"
import * as Paths from "../Paths.ts"
import type { ChangeLog } from "./ChangeLog.ts"
import * as Comparison from "./Comparison.ts"
import { type Conditions, Draft } from "./Draft.ts"
import * as Fill from "./Fill.ts"
import * as Listing from "./Listing.ts"
import { Closed, Mismatch, Stale } from "./Refusals.ts"
import * as Rows from "./Rows.ts"
import * as Salvage from "./Salvage.ts"
import { Scans } from "./Scans.ts"
import { adjust, type Table } from "./Table.ts"

export interface Reader {
  readonly term: string
  readonly pass: string
  readonly now: number
}

export interface Drafted {
  readonly batch: Batch
  /** By submission. A submission that the gate has refused has none. */
  readonly results: ReadonlyArray<ReadonlyArray<Result> | undefined>
}

export interface Limits {
  readonly tombstones: number
  /** The rows in one step of a comparison or a sweep. */
  readonly step: number
  readonly logBytes: number
  /** How much of a file one step verifies, and how much may be verified before the file is used. */
  readonly scrubBytes: number
  readonly upfrontBytes: number
}

export const defaultLimits: Limits = {
  tombstones: 100_000,
  step: 1000,
  logBytes: 16 * 1024 * 1024,
  scrubBytes: 256 * 1024,
  upfrontBytes: 16 * 1024 * 1024
}

/** Describes the last batch, which some holders may lack when a term ends. */
interface Position {
  readonly previous: number
  readonly sequence: number
  readonly paths: ReadonlyArray<string>
  /** The sum of its rows' checksums. An incomplete copy has none, because a fill may change those rows. */
  readonly sum?: number | undefined
}

/** How many calls of `maintain` a blob without a row survives, after its last use. */
const grace = { upload: 60, download: 5 }
/** The calls of `maintain` between two passes over all rows. */
const scrubRest = 600
const maxProposals = 32

const pathsOf = ({ removed, rows }: Changes): ReadonlyArray<string> => [...removed, ...rows.map(({ path }) => path)]

const sumOf = (rows: Changes["rows"]): number =>
  new Map(rows.map(({ checksum, path }) => [path, checksum])).values().reduce((sum, each) => sum + each, 0)

const encodeState = ({ isOpenSinceTerm, ...state }: CopyState): typeof CopyState.Encoded => ({
  ...state,
  isWarm: isOpenSinceTerm
})

export class Copy {
  readonly #table: Table
  readonly #limits: Limits
  /** The blobs that may have no row, with their remaining grace. */
  readonly #unused = new Map<string, number>()
  readonly #scans: Scans
  readonly #log: ChangeLog | undefined
  #cachedGate: Gate.Gate | undefined
  /** The latest result of `draft`, so that it need not travel back to this thread. */
  #drafted: Batch | undefined
  /** The last batch that the primary has sent in this term, until it is confirmed. */
  #doubt: Doubt.Doubt | undefined
  #state: CopyState
  /** Whether every row has been verified since the file was opened. */
  #isVerified = false
  #isCounted = false
  #rests = 0
  /** The term in which the totals have confirmed the deferred changes. */
  #confirmed: string | undefined

  /** `room` is the free space on its disk. A large file is left for `scrub` to verify. */
  constructor(table: Table, limits: Limits, room: number) {
    this.#table = table
    this.#limits = limits
    this.#scans = new Scans(table, limits.step)
    const state = table.record<typeof CopyState.Encoded>("state")
    if (state === undefined && table.totals.rows > 0) throw new Rows.Damage("its state is missing")
    const { sequence = 0, sum } = table.record<Position>("position") ?? {}
    const { isWarm: _, ...saved } = state ?? { copy: "", promised: 0, proposed: [], isWarm: false }
    this.#state = { ...saved, sequence, isOpenSinceTerm: false }

    const isUpfront = table.scrubBytes <= limits.upfrontBytes
    for (const name of isUpfront ? [undefined] : ["sqlite_schema", "records"] as const) table.verifyPages(name)
    // The other copies may be about to take this batch.
    if (sum !== undefined && sum !== sumOf(this.lastBatch().rows)) throw new Rows.Damage("its last write is incomplete")

    table.loadUsage()
    this.#log = table.openLog(limits.logBytes)
    table.indexLiveRows(room)
    if (isUpfront) this.scrub(Infinity)
  }

  #save(change: Partial<CopyState>, write: () => void = () => {}): void {
    const state = { ...this.#state, ...change }
    this.#table.transact(() => {
      write()
      if (Object.keys(change).some((field) => field !== "sequence")) this.#table.setRecord("state", encodeState(state))
    })
    this.#state = state
  }

  #requireActive(term: string): void {
    const { isOpenSinceTerm, layout, promised } = this.#state
    if (!isOpenSinceTerm || layout?.id !== term || promised > layout.term) throw new Stale()
  }

  #requirePrepared(term: string): void {
    if (this.#state.proposed.at(-1)?.id !== term) throw new Stale()
  }

  /** A diverged copy is only prepared for the term that merges it. */
  #requireParticipant(term: string): void {
    if (this.#state.layout?.id === term) this.#requireActive(term)
    else this.#requirePrepared(term)
  }

  get #gate(): Gate.Gate {
    return this.#cachedGate ??= Gate.decode(this.#table.get(Gate.path))
  }

  #change(changes: Changes): void {
    const paths = pathsOf(changes)
    if (paths.includes(Gate.path)) this.#cachedGate = undefined
    this.#scans.preserve(paths)
    this.#log?.append([...new Set(paths)], this.#table.totals.checksum)
    for (const blob of this.#table.change(changes, this.#state.history === undefined)) {
      this.#unused.set(blob, grace.download)
    }
  }

  #append(batch: Batch): boolean {
    const { checksum, history, previous, rows, sequence } = batch
    if (previous !== this.#state.sequence) return false
    if (sequence === previous) return true
    const isComplete = this.#state.history !== undefined
    if (isComplete && rows.map(Rows.blobOf).some((blob) => blob && !this.#table.hasBlob(blob))) return false
    this.#save({ sequence, ...isComplete && history && { history } }, () => {
      this.#change(batch)
      if (isComplete && checksum !== undefined && checksum !== this.#table.totals.checksum) throw new Mismatch()
      const paths = pathsOf(batch)
      const sum = isComplete ? sumOf(rows) : undefined
      this.#table.setRecord("position", { previous, sequence, paths, sum } satisfies Position)
    })
    return true
  }

  #verifyBlobs(): void {
    if (this.#state.history !== undefined && this.missing().length > 0) {
      throw new Rows.Damage("a large value is missing")
    }
  }

  state(): CopyState {
    return this.#state
  }

  totals(): Totals {
    return this.#table.totals
  }

  fileBytes(): number {
    return this.#table.fileBytes
  }

  isIndexed(): boolean {
    return this.#table.hasLiveIndex && this.#log !== undefined
  }

  conflicts(): number {
    return this.#table.usage.keysIn(Paths.conflicts)
  }

  /** How much of the file has been verified, from 0 to 1. Returns undefined once all of it has. */
  verification(): number | undefined {
    return this.#isVerified ? undefined : this.#table.scrubProgress ?? 0
  }

  /** Verifies more rows, and returns the new `verification`. */
  scrub(bytes: number = this.#limits.scrubBytes): number | undefined {
    if (this.#table.scrub(bytes) && !this.#isVerified) {
      this.#verifyBlobs()
      // Until now, a blob could have looked unused because its row was lost.
      for (const blob of this.#table.unusedBlobs()) this.#unused.set(blob, grace.upload)
      this.#isVerified = true
    }
    return this.verification()
  }

  /** Reveals lost and outdated rows in a fraction of the time that a verification takes. */
  countOnce(): CopyState {
    if (!this.#isVerified && !this.#isCounted) this.verify()
    this.#isCounted = true
    return this.#state
  }

  verify(): CopyState {
    this.#table.verifyTotals()
    this.#verifyBlobs()
    return this.#state
  }

  prepare({ copy, layout, over }: Payload<"KvPrepare">): CopyState {
    const { promised, proposed } = this.#state
    if (promised !== over || layout.term <= promised) throw new Stale()
    const others = proposed.filter((each) => Layout.signature(each) !== Layout.signature(layout))
    this.#save({ copy, promised: layout.term, proposed: [...others.slice(0, maxProposals), layout] })
    return this.#state
  }

  /** Marks a copy that has lost writes as incomplete. */
  demote(): void {
    this.#save({ history: undefined })
  }

  /** Makes this empty copy an incomplete one, in a term of its own, so that it is merged with any others. */
  rescue({ copy, from }: { readonly copy: string; readonly from: DatabaseSync }): void {
    let sequence = 0
    this.#save({ copy, layout: { term: 0, id: `0-${copy}`, bases: [], active: [], absent: [], diverged: [] } }, () => {
      sequence = Salvage.copy(from, this.#table)
      this.#table.setRecord("position", { previous: sequence, sequence, paths: [] } satisfies Position)
    })
    this.#state = { ...this.#state, sequence }
  }

  lastBatch(): Batch {
    const { paths = [], previous = 0, sequence = 0 } = this.#table.record<Position>("position") ?? {}
    const rows = paths.flatMap((path) => this.#table.get(path) ?? [])
    const { checksum } = this.#table.totals
    return { previous, sequence, rows, removed: paths, checksum, history: this.#state.history }
  }

  catchUp({ batch, term }: Payload<"KvCatchUp">): boolean {
    this.#requirePrepared(term)
    try {
      return this.#append(batch)
    } catch (cause) {
      // The fill that follows finds out which copy is damaged.
      if (cause instanceof Mismatch) return false
      throw cause
    }
  }

  install({ history, layout, sequence }: Payload<"KvInstall">): CopyState {
    this.#requirePrepared(layout.id)
    if (history === undefined || layout.diverged.length > 0) this.#scans.closeAll()
    this.#doubt = undefined
    const position: Position = { previous: sequence, sequence, paths: [] }
    this.#save(
      { layout, sequence, history, proposed: [], isOpenSinceTerm: true },
      () => {
        this.#table.setRecord("position", position)
        this.#table.cancelDeferred()
        if (history === undefined || this.#state.history !== undefined) return
        // The operator has accepted an incomplete copy.
        this.#change({ rows: [], removed: this.#table.missingBlobs(-1).flatMap(({ id }) => this.#table.pathsOf(id)) })
      }
    )
    return this.#state
  }

  /** Returns the next batch and its results, without applying it. `sweeps` also removes obsolete rows. */
  draft(
    input: Conditions & { readonly submissions: ReadonlyArray<Submission>; readonly sweeps: boolean }
  ): Drafted {
    this.#requireActive(input.term)
    const table = this.#table
    const source = { get: table.makeReader(), totals: table.totals, usage: table.usage }
    const draft = new Draft(source, this.#state.sequence, this.#gate, input)
    const results = input.submissions.map((submission) => draft.submit(submission))
    const { step } = this.#limits
    const tombstones = Math.min(step, Math.max(0, table.totals.tombstones - this.#limits.tombstones))
    const obsolete = input.sweeps
      ? table.obsolete(Gate.clock(this.#gate, input.now), { expired: step, tombstones })
      : []
    this.#drafted = draft.finish(obsolete)
    return { results, batch: this.#drafted }
  }

  /** Applies the latest draft, which must end at `sequence`. */
  applyDraft({ sequence, term }: { readonly sequence: number; readonly term: string }): void {
    const batch = this.#drafted
    if (batch?.sequence !== sequence) throw new Stale()
    this.#drafted = undefined
    this.apply({ batch, term })
    this.#doubt = undefined
  }

  apply({ batch, term }: Payload<"KvApply">): void {
    this.#requireActive(term)
    if (!this.#append(batch)) throw new Stale()
    this.#doubt = { sequence: batch.sequence, paths: new Set(pathsOf(batch)) }
  }

  confirm({ layout, sequence }: Doubt.Question): void {
    if (layout.id === this.#state.layout?.id && sequence === this.#doubt?.sequence) this.#doubt = undefined
  }

  /** Returns the time for lifetimes. */
  #admit({ now, pass, term }: Reader): number {
    const { history, isOpenSinceTerm, layout } = this.#state
    if (!isOpenSinceTerm || layout?.id !== term || history === undefined) throw new Stale()
    if (!Gate.admits(this.#gate, pass, "read")) throw new Closed()
    return Gate.clock(this.#gate, now)
  }

  read(input: Reader & { readonly reads: ReadonlyArray<KvLink.Read> }): ReadonlyArray<Result> {
    const now = this.#admit(input)
    const list = Listing.make(this.#table, { now, step: this.#limits.step })
    return input.reads.map((read) =>
      read._tag === "List"
        ? list(read)
        : Rows.toResult(this.#table.get(Paths.of(read.namespace, read.key)), now)
    )
  }

  /** The results hold only if the `question`, if any, is settled. */
  readConsistently(
    input: Parameters<Copy["read"]>[0]
  ): { readonly results: ReadonlyArray<Result>; readonly question?: Doubt.Question } {
    const results = this.read(input)
    const { copy: own, layout, sequence } = this.#state
    const doubt = this.#doubt
    const isAffected = doubt !== undefined && input.reads.some((read) => Doubt.affects(doubt, read))
    return isAffected && layout !== undefined ? { results, question: { layout, own, sequence } } : { results }
  }

  /** `at` is the monotonic time. The lease was issued earlier, so the copy may have been fenced since. */
  readLeased({ at, lease, names }: KvLink.LeasedRead & { readonly at: number }): KvLink.LeasedResults {
    if (at >= lease.until) throw new Stale()
    this.#requireActive(lease.term)
    const now = this.#admit({ term: lease.term, pass: lease.pass, now: Math.round(at + lease.offset) })

    const results: Array<Result | KvLink.Oversized | KvLink.Doubtful> = []
    for (let index = 0; index < names.length; index += 2) {
      const path = Paths.of(names[index] ?? "", names[index + 1] ?? "")
      const found = Rows.toResult(this.#table.get(path), now)
      const result = found._tag === "Found" && found.blob
        ? { _tag: "Oversized", size: found.blob.size } as const
        : found
      results.push(this.#doubt?.paths.has(path) === true ? { _tag: "Doubtful", result } : result)
    }
    return results
  }

  usage(reader: Reader): ReadonlyArray<Usage> {
    this.#admit(reader)
    return this.#table.usage.list()
  }

  openScan({ namespace, scan, ...reader }: Reader & { readonly namespace: string; readonly scan: string }): void {
    this.#scans.open(scan, { namespace, now: this.#admit(reader), sequence: this.#state.sequence })
  }

  scan({ after, scan }: Payload<"KvScan">): ScanPage {
    return this.#scans.page(scan, after)
  }

  closeScan({ scan }: Payload<"KvCloseScan">): void {
    this.#scans.close(scan)
  }

  putPart({ part, term }: Payload<"KvPutPart">): void {
    this.#requireActive(term)
    this.#unused.set(part.blob, grace.upload)
    this.#table.putPart(part)
  }

  getPart({ blob, index }: Payload<"KvGetPart">): Uint8Array | null {
    const left = this.#unused.get(blob)
    if (left !== undefined) this.#unused.set(blob, Math.max(left, grace.download))
    const data = this.#table.getPart(blob, index)
    if (data === null) this.#verifyBlobs()
    return data
  }

  missing(): ReadonlyArray<Blob> {
    return this.#table.missingBlobs(100)
  }

  range({ after }: Payload<"KvRange">): { readonly range: Range; readonly totals: Totals } {
    return { range: Comparison.range(this.#table, after, this.#limits.step), totals: this.#table.totals }
  }

  compare({ range, term }: Payload<"KvCompare">): Comparison.Compared {
    this.#requireParticipant(term)
    return Comparison.compare(this.#table, range, this.#limits.step)
  }

  fill({ difference, term }: Payload<"KvFill">): void {
    this.#requireActive(term)
    this.#table.transact(() => this.#change(Fill.admit(this.#table, difference, this.#limits.step)))
  }

  landmarks(): ReadonlyArray<Landmark> {
    return this.#log?.landmarks(this.#table.totals.checksum) ?? []
  }

  findFork(theirs: ReadonlyArray<Landmark>): ReturnType<ChangeLog["findFork"]> {
    return this.#log?.findFork(this.#table.totals.checksum, theirs)
  }

  readLog(span: LogSpan): LogPage {
    return this.#log?.read(span) ?? { paths: [], next: span.to }
  }

  lookUp({ paths, term }: Payload<"KvLookUp">): Changes {
    this.#requireParticipant(term)
    return Comparison.lookUp(this.#table, paths)
  }

  patch({ changes, isChecked, term }: Payload<"KvPatch">): void {
    this.#requireActive(term)
    this.#table.transact(() => this.#change(Fill.patch(this.#table, changes, isChecked)))
  }

  deferredChecksum(): number {
    return this.#table.deferredChecksum()
  }

  checksumWithout({ from, paths }: Payload<"KvChecksumWithout">): number {
    let totals = { ...this.#table.totals, checksum: from ?? this.#table.totals.checksum }
    for (const path of paths) {
      const row = this.#table.get(path)
      if (row !== undefined) totals = adjust(totals, row, -1)
    }
    return totals.checksum
  }

  settle({ checksum, term }: Payload<"KvSettle">): void {
    this.#requireActive(term)
    if (this.#confirmed !== term && this.#table.deferredChecksum() !== checksum) throw new Mismatch()
    this.#confirmed = term
    const changes = this.#table.deferred(this.#limits.step)
    if (changes.removed.length === 0) throw new Mismatch()
    this.#table.transact(() => this.#change(changes))
  }

  complete({ history, term }: Payload<"KvComplete">): CopyState {
    this.#requireActive(term)
    this.#save({ history })
    return this.#state
  }

  draftMerge(input: Comparison.Sides & { readonly theirs: Difference | Changes }): ReturnType<typeof Comparison.merge> {
    this.#requireActive(input.term)
    const changes = "removed" in input.theirs
      ? Comparison.unseen(this.#table, input.theirs)
      : Comparison.mirror(this.#table, input.theirs, this.#limits.step)
    return Comparison.merge(this.#table, this.#state, changes, input)
  }

  draftDiscard({ rows, term }: { readonly term: string; readonly rows: Changes["rows"] }): Batch {
    return Comparison.discard(this.#state, term, rows)
  }

  draftConclusion(other: History): Batch {
    return Comparison.conclude(this.#state, other)
  }

  /** Syncs one page, to measure the disk. SQLite skips a write that changes nothing. */
  probe(): void {
    this.#table.transact(() => this.#table.setRecord("probes", 1 + (this.#table.record<number>("probes") ?? 0)))
  }

  /** Verifies a few rows, and frees unused space. Call it once a second. */
  maintain(): void {
    if (this.#table.scrubProgress !== undefined || ++this.#rests % scrubRest === 0) this.scrub()
    // A merge sends many blobs before the batch that uses them.
    if ((this.#state.layout?.diverged.length ?? 0) > 0) return
    this.#table.transact(() => {
      this.#scans.maintain()
      for (const [blob, left] of this.#unused) {
        if (this.#scans.needs(blob)) continue
        if (left > 0) this.#unused.set(blob, left - 1)
        else if (this.#unused.delete(blob)) this.#table.removeIfUnused(blob)
      }
    })
    this.#table.shrink()
  }
}
