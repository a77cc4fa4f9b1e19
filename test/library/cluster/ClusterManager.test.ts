/** Runs real cluster managers over simulated RPC in virtual time, with scripted membership. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Logger from "effect/Logger"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import { NotMaster } from "../../../src/library/cluster/ClusterError.ts"
import type { ClusterManager } from "../../../src/library/cluster/ClusterManager.ts"
import type { ClusterView } from "../../../src/library/cluster/state/ClusterView.ts"
import { ControlWorld } from "./ControlWorld.ts"

const five = (seed: number, conditions: ConstructorParameters<typeof ControlWorld>[1] = { latency: [0.2, 1] }) => {
  const sim = new ControlWorld(seed, conditions)
  for (let i = 1; i <= 5; i++) {
    sim.start(`n${i}`)
    sim.world.runFor(100)
  }
  sim.world.runFor(1500)
  sim.peek()
  assert.strictEqual(sim.common()?.id, "n1")
  return sim
}

const registerAll = (sim: ControlWorld, each: number): void => {
  for (const node of sim.running()) {
    for (let i = 0; i < each; i++) sim.run(node.id, (manager) => manager.register(`${node.id}-${i}`))
  }
}

const success = <A, E>(exit: Exit.Exit<A, E>): A => {
  if (Exit.isSuccess(exit)) return exit.value
  throw new Error(`failed: ${String(exit.cause)}`)
}

const routesOf = (sim: ControlWorld, id: string): number => success(sim.run(id, (manager) => manager.routes))

const failover = (sim: ControlWorld): number | undefined =>
  sim.until(() => {
    sim.peek()
    return (sim.common()?.epoch ?? 0) > 1
  }, 10_000)

describe("ClusterManager", () => {
  it("gives every node the same view of master, replicas and workers", () => {
    const sim = five(1)
    const views = sim.running().map((node) => success(sim.run(node.id, (manager) => manager.view)))
    assert.deepStrictEqual(views.map((view) => view.role), ["master", "replica", "replica", "worker", "worker"])
    for (const view of views) {
      assert.deepStrictEqual(view.replicas, views[0]?.replicas)
      assert.deepStrictEqual(view.members, views[0]?.members)
      assert.strictEqual(view.reign?.epoch, 1)
    }
  })

  it("replicates registrations despite packet loss and serves them to workers", () => {
    const sim = five(3, { latency: [1, 5], loss: 0.05 })
    registerAll(sim, 10)
    const took = sim.until(
      () => {
        sim.peek()
        return ["n1", "n2", "n3"].every((id) => routesOf(sim, id) === 50)
      },
      5000,
      10
    )
    assert.isDefined(took)
    assert.isTrue(sim.tablesAreEqual())
    // A lost segment adds 200 ms, which exceeds the lookup timeout.
    const found = [1, 2, 3, 4].map(() => success(sim.run("n5", (manager) => manager.locate("n4-3"))))
    assert.deepStrictEqual(found.find((one) => one.lease === "none"), {
      nodes: [{ id: sim.node("n4").id, bootId: sim.node("n4").bootId }],
      lease: "none"
    })
    sim.run("n4", (manager) => manager.deregister("n4-3"))
    sim.world.runFor(500)
    assert.strictEqual(success(sim.run("n5", (manager) => manager.locate("n4-3"))).lease, "granted")
  })

  it("fails over within 40 ms without losing routes", () => {
    for (let seed = 1; seed <= 5; seed++) {
      const sim = five(seed)
      registerAll(sim, 5)
      sim.world.runFor(500)
      sim.kill("n1")
      const took = failover(sim)
      assert.isAtMost(took ?? Infinity, 40, `seed ${seed}`)
      assert.strictEqual(sim.common()?.id, "n2")
      sim.world.runFor(2000)
      sim.fail("n1")
      sim.world.runFor(10)
      assert.strictEqual(routesOf(sim, "n2"), 20)
      sim.world.runFor(2000)
      sim.peek()
      assert.isTrue(sim.tablesAreEqual(), `seed ${seed}`)
    }
  })

  it("rejects registrations with mismatched columns", () => {
    const sim = five(7)
    const [reign, { services }] = [sim.common(), sim.node("n5")]
    if (reign === undefined || services === undefined) throw new Error("not started")
    const entries = { digests: new Uint8Array(0), versions: ["f"], counters: [], withdrawn: [] }
    const refused = sim.run(
      "n5",
      () =>
        Effect.flip(
          services.actor.calls.call(reign, "1 second", (client) => client.ClusterRegister({ reign, entries }))
        )
    )
    assert.strictEqual(success(refused)._tag, "Malformed")
  })

  it("keeps the new master when a partitioned one returns", () => {
    const sim = five(3)
    const others = ["n2", "n3", "n4", "n5"].map((id) => sim.node(id).ip)
    sim.net.partition([sim.node("n1").ip], others)
    sim.world.runFor(3000)
    sim.peek()
    assert.strictEqual(sim.views().get("n2")?.id, "n2")
    assert.strictEqual(sim.views().get("n1")?.id, "n1")
    sim.net.heal()
    sim.exchangeItems()
    sim.world.runFor(5000)
    sim.peek()
    assert.strictEqual(sim.common()?.id, "n2")
    assert.isTrue(Exit.isFailure(sim.run("n1", (manager) => manager.mastership)))
    registerAll(sim, 2)
    sim.world.runFor(500)
    assert.strictEqual(routesOf(sim, "n2"), 10)
  })

  it("is deterministic for a given seed", () => {
    const run = () => {
      const sim = five(4, { latency: [0.5, 10], loss: 0.05 })
      registerAll(sim, 3)
      sim.kill("n1")
      sim.world.runFor(3000)
      return [...sim.trace, `${sim.world.events} events`, `${sim.net.counters.bytes} bytes`]
    }
    assert.deepStrictEqual(run(), run())
  })

  it("lists a large table in chunks without blocking the actor", () => {
    const sim = new ControlWorld(18)
    const { id } = sim.start("n1")
    sim.world.runFor(2000)
    for (let i = 0; i < 3000; i++) sim.run(id, (manager) => manager.register(`f${i}`))
    sim.world.runFor(100)
    const { services } = sim.node(id)
    if (services === undefined) throw new Error("n1 has not started")
    const order: Array<string> = []
    const note = (what: string) => Effect.sync(() => void order.push(what))
    const listing = sim.world.fork(Effect.tap(services.manager.routesOf, () => note("listed")))
    sim.world.fork(Effect.andThen(services.actor.read(() => undefined), note("read")))
    const routes = success(sim.world.join(listing) ?? Exit.die("no answer"))
    assert.deepStrictEqual(order, ["read", "listed"])
    assert.strictEqual(new Set(routes.map(({ version }) => version)).size, 3000)
    assert.isTrue(routes.every(({ nodes }) => nodes.length === 1 && nodes[0]?.id === id))
  })

  it("grants one start lease and makes other nodes wait for the registration", () => {
    const sim = five(5)
    const located = sim.running().map((node) => success(sim.run(node.id, (manager) => manager.locate("new"))))
    assert.deepStrictEqual(located.map((one) => one.lease), ["granted", "wait", "wait", "wait", "wait"])
    for (let i = 0; i < 10; i++) {
      sim.run("n1", (manager) => manager.renewLease("new"))
      sim.world.runFor(100)
    }
    assert.strictEqual(success(sim.run("n4", (manager) => manager.locate("new"))).lease, "wait")
    sim.run("n1", (manager) => manager.register("new"))
    sim.world.runFor(200)
    assert.strictEqual(success(sim.run("n4", (manager) => manager.locate("new"))).lease, "none")
    // A failed start releases the lease immediately.
    assert.strictEqual(success(sim.run("n5", (manager) => manager.locate("other"))).lease, "granted")
    sim.run("n5", (manager) => manager.endLease("other"))
    sim.world.runFor(20)
    assert.strictEqual(success(sim.run("n2", (manager) => manager.locate("other"))).lease, "granted")
  })

  it.each([2, 30, 90, 200])("grants one lease to concurrent lookups at a round trip of %i ms", (rttMs) => {
    const sim = new ControlWorld(rttMs, { latency: [0.45 * rttMs, 0.55 * rttMs] })
    for (let i = 1; i <= 5; i++) {
      sim.start(`n${i}`)
      sim.world.runFor(2000)
    }
    for (const version of ["a", "b", "c", "d", "e", "f"]) {
      const grants: Array<string> = []
      for (const { id } of sim.running()) {
        // Each node behaves like a gateway: it either starts the version in a second, or keeps asking.
        const start = Effect.fnUntraced(function*(manager: ClusterManager["Service"]) {
          let { lease } = yield* manager.locate(version)
          while (lease === "wait") lease = (yield* Effect.delay(manager.locate(version), 15)).lease
          if (lease === "none") return
          grants.push(id)
          for (let i = 0; i < 10; i++) yield* Effect.delay(Effect.forkDetach(manager.renewLease(version)), 100)
          yield* manager.register(version)
        })
        sim.run(id, (manager) => Effect.forkDetach(start(manager)))
      }
      sim.world.runFor(5000)
      assert.lengthOf(grants, 1, version)
    }
  })

  it("allows a local start soon after a retransmission if no replica responds", () => {
    const sim = five(6)
    for (const id of ["n1", "n2", "n3"]) sim.net.pause(sim.node(id).ip)
    const from = sim.world.now
    assert.strictEqual(success(sim.run("n5", (manager) => manager.locate("f"))).lease, "granted")
    assert.closeTo(sim.world.now - from, 310, 10)
  })

  it("queries the next replica if the first was killed", () => {
    const sim = five(7)
    registerAll(sim, 1)
    sim.world.runFor(500)
    sim.kill("n2")
    sim.world.runFor(20)
    for (const id of ["n4", "n5"]) {
      assert.strictEqual(success(sim.run(id, (manager) => manager.locate("n3-0"))).lease, "none")
    }
  })

  it("drops a forgotten member and its routes", () => {
    const sim = new ControlWorld(17)
    for (const id of ["n1", "n2"]) sim.start(id)
    sim.world.runFor(2000)
    registerAll(sim, 2)
    sim.world.runFor(1000)
    sim.kill("n2")
    sim.fail("n2")
    sim.world.runFor(1000)
    sim.forget("n2")
    sim.peek()
    assert.strictEqual(sim.state(sim.node("n1"))?.replica.table.size, 4)
    sim.world.runFor(12_000)
    assert.deepStrictEqual(success(sim.run("n1", (manager) => manager.view)).members.map(({ id }): string => id), [
      "n1"
    ])
    assert.strictEqual(sim.state(sim.node("n1"))?.replica.table.size, 2)
  })

  it("streams its view: the current one, then every change", () => {
    const sim = five(8)
    const seen: Array<ClusterView> = []
    const { services } = sim.node("n3")
    if (services === undefined) throw new Error("n3 has not started")
    const fiber = sim.world.fork(
      Stream.runForEach(services.manager.views, (view) => Effect.sync(() => seen.push(view)))
    )
    sim.world.runFor(10)
    assert.strictEqual(seen.length, 1)
    sim.kill("n1")
    sim.world.runFor(1000)
    assert.strictEqual(seen.at(-1)?.reign?.id, "n2")
    fiber.interruptUnsafe()
  })
})

describe("calls to the master", () => {
  it("are redirected after NotMaster", () => {
    const sim = five(9)
    const tried: Array<string> = []
    const called = sim.run(
      "n5",
      (manager) =>
        manager.masterCall((master) =>
          Effect.suspend((): Effect.Effect<string, NotMaster> => {
            tried.push(master.id)
            if (tried.length === 1) sim.kill("n1")
            return master.id === "n1" ? Effect.fail(new NotMaster({ reign: undefined })) : Effect.succeed(master.id)
          })
        )
    )
    assert.deepStrictEqual(called, Exit.succeed("n2"))
    assert.isAbove(tried.length, 1)
  })

  it("are retried on the new master if the old one hangs", () => {
    const sim = five(13)
    const called = sim.run(
      "n5",
      (manager) =>
        manager.masterCall((master) =>
          Effect.suspend((): Effect.Effect<string> => {
            if (master.id !== "n1") return Effect.succeed(master.id)
            sim.kill("n1")
            return Effect.never
          })
        )
    )
    assert.deepStrictEqual(called, Exit.succeed("n2"))
  })

  it("fail with NoMaster on timeout and propagate other errors immediately", () => {
    const sim = five(10)
    const never = sim.run(
      "n5",
      (manager) => manager.masterCall(() => Effect.fail(new NotMaster({ reign: undefined })), { within: "300 millis" })
    )
    const ended = Exit.isFailure(never) ? Option.getOrUndefined(Exit.findErrorOption(never)) : undefined
    assert.strictEqual(ended?._tag, "NoMaster")
    const own = sim.run("n5", (manager) => manager.masterCall(() => Effect.fail("mine" as const)))
    assert.deepStrictEqual(Exit.isFailure(own) ? Exit.findErrorOption(own) : own, Option.some("mine" as const))
  })

  it("reach a master whose epoch exceeds the catalog's", () => {
    const sim = five(19)
    sim.run("n1", (manager) => manager.observeEpoch(40))
    sim.world.runFor(1000)
    sim.peek()
    assert.deepStrictEqual([sim.common()?.id, sim.common()?.epoch], [sim.node("n1").id, 41])
    // Other nodes only record the epoch for their next claim.
    sim.run("n2", (manager) => manager.observeEpoch(60))
    sim.world.runFor(1000)
    sim.peek()
    assert.strictEqual(sim.common()?.epoch, 41)
  })

  it("exchange epochs on a new connection", () => {
    const sim = five(20)
    const { bootId, id, ip, startedAt } = sim.start("n6")
    sim.world.runFor(500)
    // Only this node learns of the reign.
    sim.net.partition([ip], ["n1", "n2", "n3", "n4", "n5"].map((other) => sim.node(other).ip))
    const unknown = { epoch: 9, id: sim.node("n4").id, bootId: 1, startedAt, predecessor: undefined, witnesses: 2 }
    sim.run(id, (manager) => manager.learn({ ...unknown, kind: "witnessed" }))
    sim.world.runFor(1)
    sim.net.heal()
    const ask = (from: string, to: { readonly id: typeof id; readonly bootId: number }) => {
      const { services } = sim.node(from)
      if (services === undefined) throw new Error(`${from} has not started`)
      const call = services.actor.calls.call(to, "1 second", (client) => client.ClusterQuery({ version: "f", live: 0 }))
      assert.isTrue(Exit.isSuccess(sim.run(from, () => call)))
    }
    ask("n1", { id, bootId })
    ask(id, { id: sim.node("n5").id, bootId: sim.node("n5").bootId })
    sim.peek()
    for (const other of ["n1", "n5"]) {
      const election = sim.state(sim.node(other))?.election
      assert.deepStrictEqual([election?.reign?.epoch, election?.epochs.highest], [1, 9], other)
    }
  })

  it("R1: a message with a lower reign is rejected with the current one", () => {
    const sim = five(11)
    const first = sim.common()
    sim.kill("n1")
    failover(sim)
    if (first === undefined) throw new Error("no first reign")
    const refused = sim.run("n4", (manager) => manager.admit(first))
    const error = Option.getOrUndefined(Exit.isFailure(refused) ? Exit.findErrorOption(refused) : Option.none())
    assert.strictEqual(error?._tag, "LowerReign")
    const current = sim.common()
    if (current !== undefined) assert.isTrue(Exit.isSuccess(sim.run("n4", (manager) => manager.admit(current))))
  })
})

describe("supervision", () => {
  it("treats a peer's defect as a missing response", () => {
    const sim = five(15)
    const { services } = sim.node("n2")
    if (services === undefined) throw new Error("n2 has not started")
    const { calls } = services.actor
    const { bootId, id } = sim.node("n1")
    const call = calls.call({ id, bootId }, "1 second", () => Effect.die("a bug"))
    const called = sim.run("n2", () => Effect.provide(call, Logger.layer([])))
    const error = Option.getOrUndefined(Exit.isFailure(called) ? Exit.findErrorOption(called) : Option.none())
    assert.strictEqual(error?._tag, "Unreachable")
  })

  it("restarts the actor with its reign, members and registrations", () => {
    for (const id of ["n1", "n2", "n5"]) {
      const sim = five(12)
      registerAll(sim, 4)
      sim.world.runFor(500)
      const { services } = sim.node(id)
      if (services === undefined) throw new Error(`${id} has not started`)
      const broken = sim.world.fork(services.actor.read(() => {
        throw new Error("a bug")
      }))
      sim.world.runFor(3000)
      broken.interruptUnsafe()
      assert.isTrue(sim.trace.some((line) => line.includes("cluster manager is restarting")))
      sim.peek()
      assert.strictEqual(sim.common()?.id, "n1")
      assert.strictEqual(sim.common()?.epoch, id === "n1" ? 2 : 1)
      assert.strictEqual(routesOf(sim, "n1"), 20, id)
      assert.isTrue(sim.tablesAreEqual())
    }
  })

  it("processes the remaining messages after a defect", () => {
    for (const id of ["n1", "n2", "n5"]) {
      const sim = five(14)
      const { services } = sim.node(id)
      if (services === undefined) throw new Error(`${id} has not started`)
      const { actor, manager } = services
      const bug = (): never => {
        throw new Error("a bug")
      }
      // These all arrive in one batch.
      const broken = sim.world.fork(actor.read(bug))
      const registered = sim.world.fork(manager.register("behind"))
      const reigns = sim.world.fork(actor.read((state) => state.election.reign?.id))
      const again = sim.world.fork(actor.read(bug))
      const writable = sim.world.fork(Effect.exit(manager.writable))
      const last = sim.world.fork(manager.register("last"))
      sim.world.runFor(100)
      assert.isTrue(Exit.isFailure(sim.world.join(broken, 0) ?? Exit.void), id)
      assert.isTrue(Exit.isFailure(sim.world.join(again, 0) ?? Exit.void), id)
      assert.strictEqual(String(success(sim.world.join(reigns, 0) ?? Exit.die("no answer"))), "n1")
      assert.strictEqual(
        success(sim.world.join(writable, 0) ?? Exit.die("no answer"))._tag,
        id === "n1" ? "Success" : "Failure"
      )
      for (const fiber of [registered, last]) assert.isDefined(sim.world.join(fiber, 0), id)
      sim.world.runFor(2000)
      assert.strictEqual(routesOf(sim, "n1"), 2, id)
    }
  })
})
