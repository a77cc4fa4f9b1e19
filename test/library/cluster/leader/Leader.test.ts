import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Rpc from "effect/rpc/Rpc"
import * as RpcGroup from "effect/rpc/RpcGroup"
import * as Schedule from "effect/Schedule"
import * as Schema from "effect/Schema"
import * as TestClock from "effect/testing/TestClock"
import { ClusterActor } from "../../../../src/library/cluster/ClusterActor.ts"
import * as Roles from "../../../../src/library/cluster/election/RolesService.ts"
import * as Leader from "../../../../src/library/cluster/Leader.ts"
import * as Membership from "../../../../src/library/membership/Membership.ts"
import * as PeerRpc from "../../../../src/library/peers/PeerRpc.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"
import { ControlWorld } from "../ControlWorld.ts"
import { alone, LeaderWorld } from "./LeaderWorld.ts"

const three = (seed = 1, prefer?: Leader.Preference): LeaderWorld => {
  const cluster = new LeaderWorld(seed, { leader: () => Leader.layer({ prefer }) })
  for (const name of ["a", "b", "c"]) {
    cluster.start(name)
    cluster.runFor(1)
  }
  cluster.runFor(20)
  return cluster
}

const fences = (cluster: LeaderWorld): Array<number> => [...new Set(cluster.steps.map(({ fence }) => fence))]

class Desk extends RpcGroup.make(Rpc.make("submit", { success: Schema.String })) {}

describe("Leader by gossip", () => {
  it("runs work on one member, and on the next one after a crash", () => {
    for (const seed of [1, 2, 3]) {
      const cluster = three(seed)
      assert.deepStrictEqual(cluster.leaders(), ["a"])
      cluster.kill("a")
      cluster.runFor(20)
      assert.deepStrictEqual(cluster.leaders(), ["a", "b"], cluster.logs.join("\n"))
      assert.lengthOf(fences(cluster), 2)
      assert.deepStrictEqual(cluster.violations, [])
    }
  })

  it("keeps the larger side's leader and its term through a partition", () => {
    const cluster = three()
    cluster.partition(["a", "b"], ["c"])
    cluster.runFor(20)
    cluster.net.heal()
    cluster.runFor(45)

    assert.deepStrictEqual(cluster.leaders(), ["a"])
    assert.lengthOf(fences(cluster), 1)
    assert.match(cluster.logs.join("\n"), /c no leader can be elected .*waiting for a, b.*Membership\.forget/)
  })

  it("waits for the lost leader of two members, until it restarts", () => {
    const cluster = three()
    cluster.close("c")
    cluster.runFor(3)
    cluster.kill("a")
    cluster.runFor(30)
    assert.deepStrictEqual(cluster.leaders(), ["a"])

    cluster.start("a")
    cluster.runFor(5)
    assert.deepStrictEqual(cluster.leaders(), ["a", "b"])
  })

  it("moves the work within two seconds when the leader closes its layers", () => {
    const cluster = three()
    const at = cluster.world.now
    cluster.close("a")
    cluster.runFor(20)
    assert.deepStrictEqual(cluster.leaders(), ["a", "b"])
    assert.isBelow((cluster.steps.find(({ name }) => name === "b")?.at ?? Infinity) - at, 2000)
  })

  it.effect("lets every member reach the leader's RPC services", () =>
    Effect.gen(function*() {
      const handlers = Desk.toLayer({
        submit: () => Effect.flatMap(Membership.Membership, ({ self }) => Effect.map(self, ({ id }) => id))
      })
      const server = PeerRpc.layerServer("desk", Desk).pipe(Layer.provide(handlers))
      const work = Leader.layerRun("desk", Layer.launch(server)).pipe(Layer.provide(Leader.layer()))
      const cluster = yield* TestCluster.make({
        layer: ({ name }) => Layer.provideMerge(name === "guest" ? Layer.empty : work, PeerRpc.layer())
      })
      const members = yield* cluster.startAll(["a", "b", "guest"])
      const submit = members[2].run(Effect.scoped(Effect.gen(function*() {
        const desk = yield* PeerRpc.client("desk", Desk)
        return yield* desk.submit().pipe(
          Effect.retry({ while: ({ _tag }) => _tag === "NoPeer", schedule: Schedule.spaced("1 second") })
        )
      })))
      const first = yield* submit
      for (const member of members) if (member.name === first) yield* member.kill
      yield* TestClock.adjust("10 seconds")
      assert.deepStrictEqual([first, yield* submit].sort(), ["a", "b"])
    }))

  it("elects no leader before first contact", () => {
    const cluster = new LeaderWorld(1, { leader: () => Leader.layer() })
    cluster.start("a", { join: ["10.0.0.9"] })
    cluster.runFor(60)
    assert.deepStrictEqual(cluster.steps, [])
  })

  it("elects one leader when all members start together", () => {
    for (const seed of [1, 2, 3, 4, 5]) {
      const cluster = new LeaderWorld(seed, { leader: () => Leader.layer(), rules: [alone] })
      for (const name of ["a", "b", "c", "d", "e"]) cluster.start(name)
      cluster.runFor(20)
      assert.lengthOf(cluster.leaders(), 1, cluster.logs.join("\n"))
      assert.deepStrictEqual(cluster.violations, [])
    }
  })

  it("elects a leader per partition if it prefers availability, then converges", () => {
    const cluster = three(1, "availability")
    cluster.partition(["a"], ["b", "c"])
    cluster.runFor(30)
    assert.deepStrictEqual(new Set(cluster.leaders(cluster.world.now / 1000 - 5)), new Set(["a", "b"]))
    cluster.net.heal()
    cluster.runFor(30)
    const healed = cluster.leaders(cluster.world.now / 1000 - 20)
    assert.lengthOf(healed, 1, cluster.logs.join("\n"))
    const last = cluster.steps.at(-1)
    assert.strictEqual(last?.fence, cluster.highest)
  })

  it("stops a paused leader within one step and keeps its successor", () => {
    const cluster = three()
    cluster.pause("a")
    cluster.runFor(60)
    const before = cluster.steps.length
    cluster.resume("a")
    cluster.runFor(30)
    assert.isAtMost(cluster.steps.slice(before).filter(({ name }) => name === "a").length, 1, cluster.logs.join("\n"))
    assert.strictEqual(cluster.steps.at(-1)?.name, "b")
  })

  it.effect("shares one candidacy between a program's layers", () =>
    Effect.gen(function*() {
      const terms: Array<string> = []
      const work = ({ fence }: Leader.Term) => Effect.sync(() => terms.push(`${fence}`))
      const one = () => Layer.provide(Leader.layerRun("report", work), Leader.layer())
      const cluster = yield* TestCluster.make({ layer: Layer.merge(one(), one()) })
      yield* cluster.startAll(["a", "b", "c"])
      yield* TestClock.adjust("20 seconds")
      assert.lengthOf(terms, 2)
      assert.strictEqual(terms[0], terms[1])
    }))

  it("increases the fence after a full cluster restart", () => {
    const cluster = three()
    for (const name of ["a", "b", "c"]) cluster.kill(name)
    cluster.runFor(5)
    for (const name of ["a", "b", "c"]) cluster.start(name)
    cluster.runFor(20)
    assert.isAtLeast(fences(cluster).length, 2)
    assert.deepStrictEqual(cluster.violations, [])
  })
})

describe("Leader.layerNode", () => {
  it("follows the master within a second if it prefers availability", () => {
    const sim = new ControlWorld(1)
    const running: Array<readonly [number, string, number]> = []
    for (const id of ["n1", "n2", "n3", "n4", "n5"]) {
      sim.start(id)
      sim.world.runFor(500)
      const { services } = sim.node(id)
      if (services === undefined) throw new Error(`${id} has not started`)
      const work = Leader.run("report", ({ fence }) =>
        Effect.forever(Effect.andThen(
          Effect.sync(() => sim.node(id).up && running.push([sim.world.now, id, fence])),
          Effect.sleep("50 millis")
        ))).pipe(
          Effect.provide(Layer.provide(Leader.layerNodeWith({ prefer: "availability" }), Roles.layerActor)),
          Effect.provideService(ClusterActor, services.actor)
        )
      sim.world.fork(work)
    }
    sim.world.runFor(3000)
    const at = sim.world.now
    sim.kill("n1")
    sim.world.runFor(3000)
    const ids = running.map(([, id]) => id)
    assert.deepStrictEqual(ids.filter((id, i) => id !== ids[i - 1]), ["n1", "n2"])
    const next = running.find(([, id]) => id === "n2")
    assert.isBelow((next?.[0] ?? Infinity) - at, 1000)
    assert.isAbove(next?.[2] ?? 0, running[0]?.[2] ?? Infinity)
  })
})
