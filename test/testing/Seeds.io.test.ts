/** Restarts members under the seed lists that the guides describe, on `TestCluster` and on sockets. */
import { assert, describe } from "@effect/vitest"
import { Clock, Effect, Layer } from "effect"
import { Leader, Membership, Roles } from "../../src/index.ts"
import type { TestCluster } from "../../src/testing/index.ts"
import { type Driver, type Handle, scenario } from "../conformance/Cluster.ts"

const names = ["a", "b", "c"]

const topologies = [
  { title: "one seed, restarting in turn", seeds: ["a"], restarts: [["a"], ["b"], ["c"]] },
  { title: "every seed restarting together", seeds: ["a", "b"], restarts: [["a", "b"]] }
]

/** Starts three members, and returns a function that restarts some of them once `whileDown` has completed. */
const begin = Effect.fnUntraced(function*<R, E>(
  { make, until }: Driver,
  seeds: ReadonlyArray<string>,
  layer: (name: string) => Layer.Layer<R, E, TestCluster.Services>
) {
  const cluster = yield* make({ layer, seeds })
  const running = new Map<string, Handle<R>>()
  const seesAll = ({ run }: Handle<R>) =>
    Effect.map(
      run(Membership.Membership.use(({ members }) => members)),
      (members) => members.filter(({ status }) => status === "alive").length === running.size
    )
  const start = Effect.fnUntraced(function*(group: ReadonlyArray<string>) {
    for (const name of group) running.set(name, yield* cluster.start(name))
    for (const member of running.values()) yield* until(seesAll(member))
  })
  yield* start(names)
  const restart = Effect.fnUntraced(function*(group: ReadonlyArray<string>, whileDown: Effect.Effect<void>) {
    for (const name of group) yield* running.get(name)?.stop ?? Effect.void
    yield* whileDown
    yield* start(group)
  })
  return { restart, running }
})

for (const { restarts, seeds, title } of topologies) {
  describe(`A cluster with ${title}`, () => {
    scenario("never has two leaders", (driver) =>
      Effect.gen(function*() {
        let leaders = 0
        let most = 0
        const lead = Effect.acquireRelease(
          Effect.sync(() => most = Math.max(most, ++leaders)),
          () => Effect.sync(() => leaders--)
        )
        const { restart } = yield* begin(
          driver,
          seeds,
          () => Layer.provide(Leader.layerRun("job", lead), Leader.layer())
        )
        const hasLeader = driver.until(Effect.sync(() => leaders > 0))
        yield* hasLeader
        for (const group of restarts) yield* restart(group, hasLeader)
        assert.deepStrictEqual([leaders, most], [1, 1])
      }))
  })
}

describe("Leader.layerNode with one seed", () => {
  scenario("moves failing work, and raises the fence after every member restarts", (driver) =>
    Effect.gen(function*() {
      const terms: Array<{ readonly name: string; readonly fence: number }> = []
      const layer = (name: string) =>
        Leader.layerRun("job", ({ fence }) =>
          Effect.suspend(() => {
            terms.push({ name, fence })
            return name === "c" ? Effect.void : Effect.fail("broken here")
          })).pipe(Layer.provide(Leader.layerNode), Layer.provide(Roles.layer))
      const { restart } = yield* begin(driver, ["a"], layer)
      yield* driver.until(Effect.sync(() => terms.at(-1)?.name === "c"))
      let before = 0
      // Fences follow the clock, so let it pass the epochs that the handovers used.
      const hasPassed = Effect.map(Clock.currentTimeMillis, (now) => now / 1000 > (terms.at(-1)?.fence ?? 0) / 2 ** 20)
      yield* restart(names, Effect.map(driver.until(hasPassed), () => void (before = terms.length)))
      yield* driver.until(Effect.sync(() => terms.length > before))
      const fences = terms.map(({ fence }) => fence)
      assert.deepStrictEqual(fences, fences.toSorted((a, b) => a - b))
    }))
})
