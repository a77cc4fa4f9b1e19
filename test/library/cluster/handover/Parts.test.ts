/** Tests observing and replacing control plane services. */
import { assert, describe, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Stream from "effect/Stream"
import * as SubscriptionRef from "effect/SubscriptionRef"
import * as TestClock from "effect/testing/TestClock"
import * as ClusterManager from "../../../../src/library/cluster/ClusterManager.ts"
import * as Roles from "../../../../src/library/cluster/election/RolesService.ts"
import * as Handover from "../../../../src/library/cluster/handover/HandoverService.ts"
import * as Leader from "../../../../src/library/cluster/Leader.ts"
import * as Member from "../../../../src/library/swim/Member.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"

const master = Effect.flatMap(Roles.Roles, ({ current }) => Effect.map(current, ({ master }) => master))

describe("Control plane customization", () => {
  it.effect("lets a program watch the roles", () =>
    Effect.gen(function*() {
      const seen: Array<string> = []
      const watch = Effect.gen(function*() {
        const { changes } = yield* Roles.Roles
        yield* Effect.forkScoped(Stream.runForEach(changes, ({ reign, role, self }) =>
          Effect.sync(() => {
            seen.push(`${self.id} ${role} of ${reign?.id}`)
          })))
      })
      const cluster = yield* TestCluster.makeNodes({ layer: Layer.effectDiscard(watch) })
      const a = yield* cluster.start("a")
      yield* TestClock.adjust("1 second")
      const b = yield* cluster.start("b")
      yield* TestClock.adjust("1 second")
      yield* cluster.start("c")
      yield* TestClock.adjust("10 seconds")
      assert.include(seen, "a master of a")
      assert.include(seen, "b replica of a")
      const before = seen.length
      yield* TestClock.adjust("1 minute")
      assert.lengthOf(seen, before) // Heartbeats and gossip do not change roles.
      yield* a.kill
      yield* TestClock.adjust("2 seconds")
      assert.include(seen, "b master of b")
      assert.strictEqual(yield* b.run(master), "b")
    }))

  it.effect("lets a program replace the handover", () => {
    const told: Array<string> = []
    const careful = Handover.replace((own) => ({
      transfer: (to) =>
        to === "b"
          ? Effect.fail(new Handover.HandoverRefused({ reason: "busy", detail: "b is being repaired" }))
          : own.transfer(to),
      retire: Effect.andThen(Effect.sync(() => told.push("the balancer")), own.retire)
    }))
    return Effect.gen(function*() {
      const cluster = yield* TestCluster.makeNodes({ layer: Layer.empty })
      const [a, b, c] = yield* cluster.startAll(["a", "b", "c"])
      yield* TestClock.adjust("10 seconds")
      const move = (to: string) =>
        Effect.flatMap(ClusterManager.ClusterManager, (manager) => manager.handover(Member.id(to)))
      // The master's policy also applies to requests from other nodes.
      assert.strictEqual((yield* c.run(Effect.flip(move("b")))).message, "b is being repaired")
      assert.strictEqual(yield* b.run(master), "a")
      assert.strictEqual((yield* b.run(move("c"))).reign.id, "c")
      yield* c.stop
      assert.deepStrictEqual(told, ["the balancer"])
      assert.strictEqual(yield* a.run(master), "a")
    }).pipe(Effect.provide(careful))
  })

  it.effect("lets a program provide the roles that its leader follows", () =>
    Effect.gen(function*() {
      const self = { id: Member.id("a"), bootId: 7 }
      const reign = { epoch: 3, ...self, startedAt: 0, kind: "plain", predecessor: undefined, witnesses: 0 } as const
      const master: Roles.ClusterRoles = { self, role: "master", reign, master: self.id, replicas: [] }
      const roles = yield* SubscriptionRef.make<Roles.ClusterRoles>({ ...master, role: "worker" })
      const provided = Layer.succeed(Roles.Roles, {
        current: SubscriptionRef.get(roles),
        changes: SubscriptionRef.changes(roles)
      })
      const done = yield* Deferred.make<number>()
      yield* Leader.run("report", ({ fence }) => Deferred.succeed(done, fence)).pipe(
        Effect.provide(Layer.provide(Leader.layerNode, provided)),
        Effect.forkScoped
      )
      yield* TestClock.adjust("1 second")
      assert.isFalse(yield* Deferred.isDone(done))
      yield* SubscriptionRef.set(roles, master)
      assert.isAbove(yield* Deferred.await(done), 0)
    }))
})
