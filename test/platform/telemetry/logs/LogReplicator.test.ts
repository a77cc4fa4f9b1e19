import { assert, describe, it } from "@effect/vitest"
import { Effect, Layer, Random, Stream } from "effect"
import { TestClock } from "effect/testing"
import * as Deadlines from "../../../../src/library/actor/Deadlines.ts"
import { ClusterManager } from "../../../../src/library/cluster/ClusterManager.ts"
import * as Store from "../../../../src/library/cluster/Store.ts"
import * as Peers from "../../../../src/library/peers/Peers.ts"
import type * as Line from "../../../../src/platform/telemetry/logs/Line.ts"
import * as LogReplicator from "../../../../src/platform/telemetry/logs/LogReplicator.ts"
import * as LogStore from "../../../../src/platform/telemetry/logs/LogStore.ts"

/** Returns the seconds until a node tries to copy the lines, which it writes half a second apart. */
const secondsUntilCopied = Effect.fnUntraced(function*(size: number, lines: ReadonlyArray<Partial<Line.Draft>>) {
  const meta = { rpc: "10.0.0.1:7000" }
  const members = Array.from({ length: size }, (_, at) => ({ id: `n${at}`, bootId: at, status: "alive", meta }))
  const store = LogStore.make({ node: "n0", run: 0 })
  let isTried = false
  const { run } = yield* Effect.provide(LogReplicator.make, [
    Layer.mock(ClusterManager, { view: Effect.succeed({ self: "n0", members }), views: Stream.never } as never),
    Layer.mock(Peers.Peers, {
      deadlines: yield* Deadlines.make,
      withConnection: () => Effect.andThen(Effect.sync(() => isTried = true), Effect.never)
    }),
    Layer.succeed(LogStore.LogStore, store),
    Store.layerMemory
  ])
  yield* Effect.forkScoped(run, { startImmediately: true })
  for (let step = 0; step < 80; step++) {
    if (isTried) return step / 2
    if (step < lines.length) store.write({ at: 0, level: "warn", text: "text", ...lines[step] })
    yield* TestClock.adjust(500)
  }
  return Infinity
}, Effect.scoped)

const tenNodes = (size: number, lines: ReadonlyArray<Partial<Line.Draft>>) =>
  Random.withSeed(Effect.replicateEffect(secondsUntilCopied(size, lines), 10), "logs")

const suspected = { text: "member suspected", fields: { member: "n1", incarnation: "1" } }
const elected = { text: "accepted a new master or epoch", fields: { master: "n2" } }

describe("LogReplicator", () => {
  it.effect("spreads the copies of lines that every node logs only in a large cluster", () =>
    Effect.gen(function*() {
      assert.isAtMost(Math.max(...yield* tenNodes(10, [suspected, elected])), 1.5)
      assert.closeTo(Math.max(...yield* tenNodes(100, [suspected, elected])), 20, 7)
    }))

  it.effect("does not delay any other line", () =>
    Effect.gen(function*() {
      for (const line of [{}, { level: "info" }, { ...suspected, level: "error" }, { function: "shop" }] as const) {
        assert.isAtMost(Math.max(...yield* tenNodes(100, [suspected, line])), 2)
      }
    }))
})
