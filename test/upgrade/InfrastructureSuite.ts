/** What every infrastructure does, whatever its nodes are made of. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import type * as Layer from "effect/Layer"
import { afterAll } from "vitest"
import { Infrastructure, type InfrastructureError, type Launch } from "../../src/upgrade/Infrastructure.ts"
import { waitUntil } from "../tools/Waiting.ts"

export interface Subject {
  /** Built again it is the infrastructure as a process finds it that starts after another one. */
  readonly layer: Layer.Layer<Infrastructure>
  /** A program that runs until it is asked to end, to take the place of the node `replaces`. */
  readonly launch: (id: string, replaces: string) => Launch
  /** One that ends before it is ready, with `complaint` as its last words. */
  readonly broken: (id: string, replaces: string) => Launch
  /** One that cannot be started at all. */
  readonly impossible: (id: string, replaces: string) => Launch
  /** How often a node was really started for an id. */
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

  /** Before that a signal ends it without a trace. */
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
    "starts a node once for an id, however often it is asked, and ends only that",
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
    "starts one node when it is asked several times at once",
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
    "still knows what it has launched when the process that did it is gone",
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
    "tells why a node has ended before it was ready, and does not start it again by itself",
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
    "refuses what cannot be started, with the reason, and starts nothing",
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
    "ends a node that it does not know without an error, and gives two names in turn",
    Effect.gen(function*() {
      const { end, successor } = yield* Infrastructure
      yield* end("00000000000000f1")
      for (const name of ["web-1", "n1", "a.b.c"]) assert.strictEqual(successor(successor(name)), name)
    })
  )
}
