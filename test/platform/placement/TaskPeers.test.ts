/** Tests the release lock in virtual time, and the assignment of background processes. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import * as Prng from "../../../src/library/swim/Prng.ts"
import * as Placement from "../../../src/platform/placement/Placement.ts"
import * as TaskPeers from "../../../src/platform/placement/TaskPeers.ts"
import { manifestOf } from "../../runtime/gateway/Fakes.ts"

const ids = ["n1", "n2", "n3"]

const makeCluster = (delay: () => number, silent?: string) => {
  const claims = new Map(ids.map((id) => [id, new Map<string, "requested" | "held">()]))
  const pause = Effect.suspend(() => Effect.sleep(delay()))
  const query = (id: string, name: string) =>
    pause.pipe(
      Effect.map(() => ({ id, status: id === silent ? undefined : { copies: [], claim: claims.get(id)?.get(name) } })),
      Effect.tap(pause)
    )
  return (self: string) => {
    const others = (name: string) =>
      Effect.forEach(ids.filter((id) => id !== self), (id) => query(id, name), { concurrency: "unbounded" })
    return TaskPeers.lock({ self, claims: claims.get(self) ?? new Map(), peers: { others } }, "shop")
  }
}

const finish = <A, E>(effect: Effect.Effect<A, E>) =>
  Effect.flatMap(Effect.forkChild(effect), (fiber) => Effect.andThen(TestClock.adjust("1 minute"), Fiber.join(fiber)))

describe("the release lock", () => {
  it.effect("goes to exactly one of several concurrent deploys, and is free afterwards", () =>
    Effect.gen(function*() {
      for (let seed = 1; seed <= 60; seed++) {
        const random = Prng.make(seed)
        const lock = makeCluster(() => Prng.below(random, 40))
        const deploy = (id: string) =>
          Effect.sleep(Prng.below(random, 100)).pipe(
            Effect.andThen(lock(id)),
            Effect.andThen(Effect.sleep("20 seconds")),
            Effect.scoped,
            Effect.match({ onSuccess: () => "won", onFailure: ({ reason }) => reason })
          )
        const results = yield* finish(Effect.forEach([...ids, "n2"], deploy, { concurrency: "unbounded" }))
        assert.deepStrictEqual(results.sort(), ["held", "held", "held", "won"], `seed ${seed}`)
        assert.strictEqual(yield* finish(deploy("n3")), "won")
      }
    }))

  it.effect("is refused while a live node does not respond", () =>
    Effect.gen(function*() {
      const error = yield* finish(Effect.flip(Effect.scoped(makeCluster(() => 1, "n3")("n1"))))
      assert.deepStrictEqual([error.reason, error.node], ["silent", "n3"])
    }))
})

describe("Placement.assign", () => {
  const sharesOf = (count: number, statuses: ReadonlyArray<"alive" | "suspect" | "dead" | "agent">) => {
    const members = statuses.map((status, i) => ({
      id: `n${i}`,
      status: status === "agent" ? "alive" as const : status,
      meta: status === "agent" ? undefined : {}
    }))
    const manifest = { ...manifestOf("shop"), options: { processes: { worker: { count } } } }
    return members.map(({ id }) => Placement.assign({ self: id, members }, [manifest]).size)
  }

  it("spreads the count evenly over the active nodes that run functions", () => {
    for (let count = 0; count <= 10; count++) {
      const [dead, agent, ...shares] = sharesOf(count, ["dead", "agent", "alive", "suspect", "alive"])
      assert.deepStrictEqual([dead, agent, shares.reduce((a, b) => a + b)], [0, 0, count])
      assert.isAtMost(Math.max(...shares) - Math.min(...shares), 1)
    }
  })

  it("takes no copy away from a survivor when a node dies", () => {
    for (let count = 1; count <= 10; count++) {
      const before = sharesOf(count, ["alive", "alive", "alive", "alive"])
      const after = sharesOf(count, ["dead", "alive", "alive", "alive"])
      for (let i = 1; i < 4; i++) assert.isAtLeast(after[i] ?? 0, before[i] ?? 0)
    }
  })
})
