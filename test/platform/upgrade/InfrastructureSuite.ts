/** The conformance suite for upgrade drivers. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import type * as Layer from "effect/Layer"
import { afterAll } from "vitest"
import { Infrastructure, type InfrastructureError, type Launch } from "../../../src/platform/upgrade/Infrastructure.ts"
import { waitUntil } from "../../tools/Waiting.ts"

export interface Subject {
  /** Building the layer again simulates a process restart. */
  readonly layer: Layer.Layer<Infrastructure>
  /** Builds a launch that runs until it is stopped. */
  readonly launch: (id: string, replaces: string) => Launch
  /** Builds a launch that prints `complaint` and exits before it is ready. */
  readonly broken: (id: string, replaces: string) => Launch
  /** Builds a launch that cannot start. */
  readonly impossible: (id: string, replaces: string) => Launch
  /** Counts the actual starts for a launch ID. */
  readonly starts: (id: string) => number
}

export const complaint = "the disk of this node is full"

const started = (id: string) =>
  Effect.flatMap(Infrastructure, ({ list }) => Effect.map(list, (all) => all.find((one) => one.id === id)))

const running = Effect.flatMap(
  Infrastructure,
  ({ list }) => Effect.map(list, (all) => all.filter(({ state }) => state === "running").map(({ id }) => id).sort())
)

type Test = Effect.Effect<void, InfrastructureError, Infrastructure>

const endAll = Effect.gen(function*() {
  const infrastructure = yield* Infrastructure
  yield* Effect.forEach(yield* running, infrastructure.end, { concurrency: "unbounded", discard: true })
})

export const suite = ({ broken, impossible, launch, layer, starts }: Subject): void => {
  const test = (name: string, ...runs: ReadonlyArray<Test>) =>
    it.live(name, () => Effect.forEach(runs, (run) => Effect.provide(run, layer, { local: true }), { discard: true }))

  afterAll(() => Effect.runPromise(Effect.provide(endAll, layer)))

  /** A signal sent before this point would kill the node before it records its start. */
  const begun = (id: string) => Effect.promise(() => waitUntil(`the start of ${id}`, () => starts(id) > 0))

  const ended = (id: string) =>
    Effect.flatMap(
      Effect.context<Infrastructure>(),
      (context) =>
        Effect.promise(() =>
          waitUntil(`the end of ${id}`, async () => {
            const found = await Effect.runPromiseWith(context)(started(id))
            return found?.state === "ended" && found
          })
        )
    )

  test(
    "starts one node per launch ID and stops only that node",
    Effect.gen(function*() {
      const infrastructure = yield* Infrastructure
      const [first, second] = ["00000000000000a1", "00000000000000a2"]
      yield* infrastructure.launch(launch(first, "a"))
      yield* infrastructure.launch(launch(first, "a"))
      yield* infrastructure.launch(launch(second, "b"))
      yield* Effect.andThen(begun(first), begun(second))
      assert.deepStrictEqual(yield* running, [first, second])
      yield* infrastructure.end(first)
      assert.deepStrictEqual(yield* running, [second])
      yield* infrastructure.end(first)
      yield* infrastructure.end(second)
      assert.deepStrictEqual(yield* running, [])
      assert.deepStrictEqual([starts(first), starts(second)], [1, 1])
    })
  )

  test(
    "deduplicates concurrent launches",
    Effect.gen(function*() {
      const infrastructure = yield* Infrastructure
      const id = "00000000000000b1"
      yield* Effect.all(Array.from({ length: 5 }, () => infrastructure.launch(launch(id, "a"))), {
        concurrency: "unbounded"
      })
      assert.deepStrictEqual(yield* running, [id])
      yield* begun(id)
      yield* infrastructure.end(id)
      assert.strictEqual(starts(id), 1)
    })
  )

  const kept = "00000000000000c1"
  test(
    "lists earlier launches after a restart",
    Effect.gen(function*() {
      yield* (yield* Infrastructure).launch(launch(kept, "a"))
      yield* begun(kept)
    }),
    Effect.gen(function*() {
      const infrastructure = yield* Infrastructure
      assert.deepStrictEqual(yield* running, [kept])
      yield* infrastructure.launch(launch(kept, "a"))
      yield* infrastructure.end(kept)
      assert.deepStrictEqual(yield* running, [])
      assert.strictEqual(starts(kept), 1)
    })
  )

  test(
    "reports why a node exited early and does not restart it",
    Effect.gen(function*() {
      const infrastructure = yield* Infrastructure
      const id = "00000000000000d1"
      yield* infrastructure.launch(broken(id, "a"))
      const { detail = "" } = yield* ended(id)
      assert.include(detail, complaint)
      yield* infrastructure.launch(broken(id, "a"))
      assert.strictEqual((yield* started(id))?.state, "ended")
      assert.strictEqual(starts(id), 1)
    })
  )

  test(
    "rejects an impossible launch with the reason",
    Effect.gen(function*() {
      const infrastructure = yield* Infrastructure
      const id = "00000000000000e1"
      const reason = yield* Effect.match(infrastructure.launch(impossible(id, "a")), {
        onFailure: ({ message }) => message,
        onSuccess: () => ""
      })
      assert.isAbove(reason.length, 10)
      assert.isUndefined(yield* started(id))
      assert.strictEqual(starts(id), 0)
    })
  )

  test(
    "ignores a stop for an unknown node, and alternates between two names",
    Effect.gen(function*() {
      const { end, successor } = yield* Infrastructure
      yield* end("00000000000000f1")
      for (const name of ["web-1", "n1", "a.b.c"]) assert.strictEqual(successor(successor(name)), name)
    })
  )
}
