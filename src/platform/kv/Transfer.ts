/** The primary's work on whole copies: it fills the incomplete ones, and merges those that have diverged. Each step runs
 * between two batches, so it compares copies that stand still.
 *
 * Invariants: K3 (an incomplete or damaged copy has no history, and so deletes nothing). */
import * as Effect from "effect/Effect"
import * as ChangedPaths from "./ChangedPaths.ts"
import * as CopyState from "./CopyState.ts"
import * as Rows from "./database/Rows.ts"
import { type Batch, type Blob, type Changes, type KvError, stale } from "./KvSchemas.ts"
import type { Seat } from "./Layout.ts"
import * as Paths from "./Paths.ts"
import type { Primary } from "./Primary.ts"

const bulk = { isBulk: true, timeoutMs: 30_000 }
/** Lets waiting writes go first. */
const pause = Effect.sleep(1)
const progressMs = 5000
/** Deferred rows take extra space, so this is well within the headroom of a new holder. */
const maxUncheckedBytes = 4 * 1024 * 1024

/** Returns false if the source no longer has the blob. */
const copyBlob = Effect.fnUntraced(
  function*({ layout, parts: { store } }: Primary, { id: blob, size }: Blob, from: string, to: ReadonlyArray<Seat>) {
    for (const index of Paths.partsOf(size)) {
      const data = yield* store.call(from, (peer) => peer.KvGetPart({ blob, index }), bulk)
      if (data === null) return false
      const payload = { term: layout.id, part: { blob, index, data } }
      for (const { node } of to) yield* store.call(node, (peer) => peer.KvPutPart(payload), bulk)
    }
    return true
  }
)

const verify = ({ parts: { local, store } }: Primary, node: string) =>
  Effect.all([local.verify, store.call(node, (peer) => peer.KvVerify({}), bulk)], { concurrency: 2 })

const countOf = ({ removed, rows }: Changes): number => rows.length + removed.length

/** Sends the rows that a copy has missed, and returns whether they make it equal to the primary's. If there is a second
 * complete copy, its checksum vouches for the primary's writes. */
const sendBacklog = Effect.fnUntraced(function*(primary: Primary, node: string, hasSecondCopy: boolean) {
  const { layout: { id: term }, parts: { local, store } } = primary
  const paths = yield* ChangedPaths.find(primary, node)
  if (paths === undefined) return false

  // Writes wait for this fill while the primary is unverified, and the check would take that whole verification.
  const isUrgent = !hasSecondCopy && local.verification !== undefined
  const room = isUrgent ? (yield* store.call(node, (peer) => peer.KvReport({}))).room : 0
  const maxBytes = Math.max(maxUncheckedBytes, room / 4)

  let done = 0
  let bytes = 0
  let isChecked = hasSecondCopy
  const needsCheck = (): boolean => !isChecked && bytes > maxBytes
  const step = Effect.gen(function*() {
    const changes = yield* local.disk.lookUp({ term, paths: paths.slice(done, done + ChangedPaths.step) })
    for (const row of changes.rows) bytes += Rows.bytesOf({ ...row, size: row.value.length })
    if (needsCheck()) return

    yield* store.call(node, (peer) => peer.KvPatch({ term, changes, isChecked }))
    done += countOf(changes)
    primary.progress.set(node, done / paths.length)
  })
  while (done < paths.length) {
    yield* Effect.andThen(primary.exclusively(step), pause)
    if (!needsCheck()) continue
    yield* local.verify
    isChecked = true
  }

  const [{ checksum }, deferred] = yield* primary.exclusively(
    Effect.all([local.disk.totals(), store.call(node, (peer) => peer.KvDeferredChecksum({}))])
  )
  return deferred === checksum
})

/** Compares every key, unless the differences are already known, and then has the copy apply the deferred ones. */
const fillRows = Effect.fnUntraced(function*(primary: Primary, node: string, isKnown: boolean) {
  const { layout: { id: term }, parts: { local, store } } = primary
  let after: string | undefined = isKnown ? undefined : ""
  let compared = 0
  let loggedAt = store.now()

  const step = Effect.gen(function*() {
    const { range, totals } = yield* store.call(node, (peer) => peer.KvRange({ after: after ?? "" }))
    const own = yield* local.disk.totals()
    if (totals.checksum === own.checksum && totals.rows === own.rows && totals.bytes === own.bytes) return true
    if (after === undefined) {
      yield* store.call(node, (peer) => peer.KvSettle({ term, checksum: own.checksum }))
      return false
    }

    const { count, ...difference } = yield* local.disk.compare({ term, range })
    if (difference.rows.length > 0 || difference.ids !== "") {
      yield* store.call(node, (peer) => peer.KvFill({ term, difference }))
    }
    after = difference.last
    compared += count
    primary.progress.set(node, compared / Math.max(compared, own.rows, 1))

    if (store.now() < loggedAt + progressMs) return false
    loggedAt = store.now()
    yield* Effect.annotateLogs(Effect.logInfo("copying the key-value store"), { node, rows: compared, of: own.rows })
    return false
  })
  while (!(yield* primary.exclusively(step))) yield* pause
})

const fill = Effect.fnUntraced(function*(primary: Primary, seat: Seat, isKnown: boolean) {
  const { layout: { id: term }, parts: { local, store } } = primary
  yield* fillRows(primary, seat.node, isKnown)

  let blobs: ReadonlyArray<Blob> = []
  do {
    // A blob that is gone here has been replaced on both copies.
    blobs = yield* store.call(seat.node, (peer) => peer.KvMissing({}))
    for (const blob of blobs) yield* copyBlob(primary, blob, store.self, [seat])
  } while (blobs.length > 0)
  const { history = CopyState.noHistory } = yield* local.disk.state()
  yield* store.call(seat.node, (peer) => peer.KvComplete({ term, history }))
  store.nudge()
})

const fillAll = Effect.fnUntraced(function*(primary: Primary, delayMs: number) {
  const { layout: { active: [, ...others] }, parts: { local, store } } = primary
  const incomplete = yield* Effect.filter(
    others,
    ({ node }) => Effect.map(store.call(node, (peer) => peer.KvState({})), (state) => !CopyState.isComplete(state))
  )

  // The copies that need only a backlog come first, because they take moments.
  const remaining: Array<Seat> = []
  for (const seat of incomplete) {
    if (yield* sendBacklog(primary, seat.node, incomplete.length < others.length)) yield* fill(primary, seat, true)
    else remaining.push(seat)
  }

  // Without a second complete copy, a fill from a damaged file would overwrite the last good rows.
  if (remaining.length > 0 && remaining.length === others.length) yield* local.verify
  else if (remaining.length > 0 && delayMs > 0) {
    const waiting = Effect.logInfo("waiting for a holder to return before copying the key-value store")
    yield* Effect.annotateLogs(waiting, { seconds: Math.ceil(delayMs / 1000) })
    yield* Effect.sleep(delayMs)
  }
  for (const seat of remaining) yield* fill(primary, seat, false)
})

/** Commits a batch after copying the large values that it takes from the rows of `node`. */
const commitFrom = Effect.fnUntraced(function*(primary: Primary, node: string, theirs: Batch["rows"], batch: Batch) {
  const requireRoom = Effect.suspend(() => primary.fullNode === undefined ? Effect.void : stale("a disk is full"))
  const lacking = new Set<string | null>()
  yield* requireRoom
  for (const { blob, size } of theirs) {
    if (blob === null || !batch.rows.some((row) => row.blob === blob)) continue
    yield* requireRoom
    if (yield* copyBlob(primary, { id: blob, size: size ?? 0 }, node, primary.layout.active)) continue
    lacking.add(blob)
    yield* Effect.annotateLogs(Effect.logWarning("a merge skipped a large value that was only partly copied"), { node })
  }
  yield* primary.commit({ ...batch, rows: batch.rows.filter(({ blob }) => !lacking.has(blob)) })
})

const mergeRows = Effect.fnUntraced(function*(primary: Primary, node: string, other: CopyState.History) {
  const { layout: { id: term }, parts: { local, now, store } } = primary
  let after: string | undefined = ""
  const step = Effect.gen(function*() {
    const { range } = yield* local.disk.range({ after: after ?? "" })
    const difference = yield* store.call(node, (peer) => peer.KvCompare({ term, range }), bulk)
    const { batch, isWhole } = yield* local.disk.draftMerge({ term, theirs: difference, other, now: now() })
    yield* commitFrom(primary, node, difference.rows, batch)
    if (isWhole) after = difference.last
    return after === undefined
  })
  yield* Effect.repeat(step, { until: (isDone) => isDone })
})

const mergeBacklog = Effect.fnUntraced(
  function*(primary: Primary, node: string, other: CopyState.History, paths: ReadonlyArray<string>) {
    const { layout: { id: term }, parts: { local, now, store } } = primary
    for (let done = 0; done < paths.length;) {
      const payload = { term, paths: paths.slice(done, done + ChangedPaths.step) }
      const theirs = yield* store.call(node, (peer) => peer.KvLookUp(payload), bulk)
      const { batch, isWhole } = yield* local.disk.draftMerge({ term, theirs, other, now: now() })
      yield* commitFrom(primary, node, theirs.rows, batch)
      if (isWhole) done += countOf(theirs)
    }
  }
)

/** A copy that is just one batch ahead was interrupted. That batch is discarded whole, because merging it by key could
 * keep a receipt without its write. It is still reported, since a rollback of the other copies looks the same. */
const merge = Effect.fnUntraced(function*(primary: Primary, { node }: Seat) {
  const { layout: { id: term }, parts: { local, store } } = primary
  yield* Effect.annotateLogs(Effect.logInfo("merging a copy of the key-value store"), { node })

  // A full comparison takes a missing row for a deletion, so both files must first prove that they have lost none.
  const paths = yield* ChangedPaths.find(primary, node)
  const isKnown = paths !== undefined && (yield* ChangedPaths.isExhaustive(primary, node, paths))
  if (!isKnown) yield* verify(primary, node)

  const ours = yield* local.disk.state()
  const theirs = yield* store.call(node, (peer) => peer.KvState({}))
  const other = CopyState.historyOf(theirs)
  const last = yield* store.call(node, (peer) => peer.KvLastBatch({}), bulk)
  const writer = theirs.layout?.id ?? ""
  if (CopyState.continuesAt(CopyState.historyOf(ours), { writer, sequence: last.previous })) {
    const rows = last.rows.filter((row) =>
      row.writer === writer && row.sequence > last.previous && !Paths.isInternal(row.path)
    )
    yield* commitFrom(primary, node, rows, yield* local.disk.draftDiscard({ term, rows }))
  } else {
    yield* isKnown ? mergeBacklog(primary, node, other, paths) : mergeRows(primary, node, other)
  }
  yield* primary.commit(yield* local.disk.draftConclusion(other))
})

/** Runs until the term ends. A merge ends it, so that the merged copy can become active in the next. */
export const run = (primary: Primary, fillDelayMs: number): Effect.Effect<void, KvError> => {
  const [diverged] = primary.layout.diverged
  if (diverged !== undefined) return Effect.map(primary.exclusively(merge(primary, diverged)), () => primary.end())
  return primary.during(Effect.all([fillAll(primary, fillDelayMs), primary.sweep], { concurrency: 2, discard: true }))
}
