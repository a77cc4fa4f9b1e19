/** The engines' background work. The master runs moves and sweeps the database, and every node checks its connection. */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import type * as Scope from "effect/Scope"
import * as Background from "../../../library/actor/Background.ts"
import * as Problems from "../../../library/actor/Problems.ts"
import * as StoreView from "../StoreView.ts"
import * as Engine from "./Engine.ts"
import type { EngineRecord } from "./EngineRecord.ts"
import * as Engines from "./Engines.ts"
import * as Gate from "./Gate.ts"
import * as Move from "./Move.ts"

const pollMs = 1000
const checkSeconds = 5
const maxAttempts = 3
/** How long the parts of a large value outlive their row, or wait for one. */
const partGraceMs = 300_000

/** Returns why this node cannot use the cluster's database, if it has one. */
export const findObstacle = (
  engines: Engines.Engines,
  record: EngineRecord,
  { sweeps = false } = {}
): Effect.Effect<string | undefined> =>
  Effect.gen(function*() {
    if (record.engine !== "postgres" || record.database === undefined) return undefined
    const postgres = yield* engines.postgres(record.database)
    const gate = (yield* postgres.probe) ?? Gate.initial
    if (record.move === undefined && !Gate.admits(gate, record.pass, "read")) return Engines.describeMismatch(record)
    yield* sweeps ? postgres.sweep(partGraceMs) : postgres.requireWritable
    return undefined
  }).pipe(Effect.catch(({ message }) => Effect.succeed(message)))

const check = Effect.fnUntraced(function*(engines: Engines.Engines) {
  const obstacle = yield* findObstacle(engines, yield* engines.record, {
    sweeps: StoreView.isCoordinator(engines.store.view)
  })
  yield* obstacle === undefined ? Problems.resolve("kv/database") : Problems.report("kv/database", {
    check: "kv",
    message: Engine.unavailable(obstacle).message,
    remedy: "Repair the database. If its address or password has changed, run `shoal kv connect`."
  })
  yield* StoreView.tick(engines.store, checkSeconds)
})

const runMoves = Effect.fnUntraced(function*(engines: Engines.Engines) {
  const isMaster = (): boolean => StoreView.isCoordinator(engines.store.view)
  const deposed = Effect.repeat(Effect.sleep(pollMs), { while: isMaster })
  let failures = 0
  while (true) {
    yield* StoreView.tick(engines.store)
    const record = yield* engines.record
    const result = record.move === undefined || !isMaster()
      ? undefined
      : yield* Effect.result(Effect.raceFirst(Move.run(engines, record, record.move), deposed))
    if (result === undefined || Result.isSuccess(result)) {
      failures = 0
      yield* Problems.resolve("kv/move")
      continue
    }
    const cause = Engine.causeOf(result.failure)
    yield* Problems.report("kv/move", {
      check: "kv",
      message: `the move of the key-value store was interrupted: ${cause}`,
      remedy: "Fix the cause. The master keeps trying to finish or undo the move.",
      isWarning: failures < maxAttempts
    })
    // If this write fails, the next attempt repeats it.
    if ((++failures >= maxAttempts || result.failure.reason === "full") && record.failure !== cause) {
      yield* Effect.ignore(engines.update(record, { failure: cause }))
    }
  }
})

export const fork = (engines: Engines.Engines): Effect.Effect<void, never, Scope.Scope> =>
  Effect.all([
    Background.fork("key-value moves", runMoves(engines)),
    Background.fork("key-value database checks", Effect.forever(check(engines)))
  ], { discard: true })
