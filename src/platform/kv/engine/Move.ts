/** Moves the store to the other engine, on the master. Retiring the source's gate commits the move. An attempt that
 * ends before that is started over, and one that ends after it is completed.
 *
 * Invariants: K5 (at most one engine accepts writes: the destination opens only after it has been verified, and the
 * source retired). */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as KvLink from "../../../contract/protocol/KvLink.ts"
import { Digest } from "../database/Digest.ts"
import * as Paths from "../Paths.ts"
import type { Entry } from "./Engine.ts"
import { type EngineRecord, other, type Progress } from "./EngineRecord.ts"
import * as Engines from "./Engines.ts"
import * as Side from "./Side.ts"

interface Attempt {
  readonly engines: Engines.Engines
  readonly record: EngineRecord
  /** The destination's pass. */
  readonly pass: string
  progress: Progress
}

const progressMs = 2000

const fail = (message: string): Effect.Effect<never, KvLink.Failure> =>
  Effect.fail(KvLink.failure("unavailable", message))

/** Reads all of an engine's data, and returns its SHA-256. */
const digest = Effect.fnUntraced(function*(
  attempt: Attempt,
  phase: Progress["phase"],
  side: Side.Side,
  visit?: (namespace: string, entries: ReadonlyArray<Entry>) => Effect.Effect<void, KvLink.Failure>
) {
  const hash = new Digest()
  const usage = yield* side.usage
  const totalKeys = usage.reduce((sum, { keys, namespace }) => Paths.isInternal(namespace) ? sum : sum + keys, 0)
  let keys = 0
  for (const namespace of usage.map((each) => each.namespace).sort()) {
    yield* Stream.runForEachArray(side.scan(namespace), (entries) => {
      for (const entry of entries) hash.add(namespace, entry)
      if (!Paths.isInternal(namespace)) keys += entries.length
      attempt.progress = { phase, keys, totalKeys }
      return visit?.(namespace, entries) ?? Effect.void
    })
  }
  return hash.finish()
})

/** Both gates were read before the source is claimed, so a mover that was paused cannot clear a finished copy. */
const transfer = Effect.fnUntraced(function*(attempt: Attempt, source: Side.Side, destination: Side.Side) {
  const { pass, record: { engine, generation, store } } = attempt
  const isForeign = engine === "embedded" && ![store, ""].includes(destination.gate.store)
  if (destination.isInUse || isForeign) return yield* fail("the destination already has a key-value store")
  yield* source.set({ store, generation, state: "open" })
  yield* destination.set({ store, generation, state: "loading", pass, copy: undefined })
  yield* destination.clear()
  yield* source.set({ state: "frozen" })
  const copied = yield* digest(
    attempt,
    "copying",
    source,
    (namespace, entries) => destination.write(entries.map((entry) => ({ _tag: "Put", namespace, ...entry })))
  )
  if (copied !== (yield* digest(attempt, "verifying", destination))) {
    return yield* fail("the copy differs from its source")
  }
})

/** Records the progress, and fails once the move has been canceled. */
const report = Effect.fnUntraced(function*(attempt: Attempt) {
  const { engines, pass, record } = attempt
  while (true) {
    yield* Effect.sleep(progressMs)
    // The move does not depend on these writes, and its last one reports a failure of the catalog.
    yield* Effect.ignore(engines.update(record, { move: { pass, progress: attempt.progress } }))
    const { failure } = yield* engines.record
    if (failure !== undefined) return yield* fail(failure)
  }
})

/** Takes the record's move to its end, or back if it has a `failure` and is not committed yet. */
export const run = Effect.fnUntraced(function*(
  engines: Engines.Engines,
  record: EngineRecord,
  move: NonNullable<EngineRecord["move"]>
): Effect.fn.Return<void, KvLink.Failure> {
  const { failure, generation, store } = record
  const engine = other(record.engine)
  const open = (name: EngineRecord["engine"]) =>
    Effect.flatMap(Engines.get(engines, record, name), (engine) => Side.open(engines.store, engine))
  const source = yield* open(record.engine)
  const { gate } = source
  const isCommitted = gate.state === "retired" && gate.generation === generation
  if (gate.generation > generation || gate.pass !== record.pass || (gate.state === "retired" && !isCommitted)) {
    return yield* Effect.asVoid(engines.update(record, { move: undefined, failure: Engines.describeMismatch(record) }))
  }
  if (!isCommitted && (failure !== undefined || (gate.generation === generation && gate.mover === undefined))) {
    yield* source.set({ store, generation, state: "open", mover: undefined })
    yield* engines.update(record, { move: undefined, failure: failure ?? "it was canceled" })
    return yield* Effect.annotateLogs(Effect.logWarning("the key-value store was not moved"), { cause: failure })
  }
  const destination = yield* open(engine)
  const attempt: Attempt = { engines, record, pass: move.pass, progress: { phase: "preparing", keys: 0, totalKeys: 0 } }
  if (!isCommitted) yield* Effect.raceFirst(transfer(attempt, source, destination), report(attempt))
  // The source names the verified copy, in case the destination goes back to an earlier state.
  const copy = isCommitted ? gate.copy : destination.gate.mover
  if (!isCommitted) yield* destination.set({ copy })
  if (destination.gate.copy !== copy) return yield* fail("the destination has lost the verified copy")
  yield* source.set({ state: "retired", copy })
  if (destination.gate.state === "loading") yield* destination.set({ state: "open", mover: undefined })
  yield* engines.update(record, { engine, pass: move.pass, move: undefined, failure: undefined })
  yield* Effect.annotateLogs(Effect.logInfo("moved the key-value store"), { engine })
})
