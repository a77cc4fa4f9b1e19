/** Tests `TestCluster` through its public API. */
import { assert, describe, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Ref from "effect/Ref"
import * as References from "effect/References"
import * as Rpc from "effect/rpc/Rpc"
import * as RpcGroup from "effect/rpc/RpcGroup"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import process from "node:process"
import { ClusterManager } from "../../src/library/cluster/ClusterManager.ts"
import * as Broadcast from "../../src/library/membership/Broadcast.ts"
import * as Membership from "../../src/library/membership/Membership.ts"
import * as PeerRpc from "../../src/library/peers/PeerRpc.ts"
import * as Member from "../../src/library/swim/Member.ts"
import { SimNet } from "../../src/testing/SimNet.ts"
import * as TestCluster from "../../src/testing/TestCluster.ts"
import { World } from "../../src/testing/World.ts"

const now = Effect.clockWith((clock) => clock.currentTimeMillis)

const Evict = Broadcast.define({ name: "evict", schema: Schema.String })

class Names extends RpcGroup.make(Rpc.make("name", { success: Schema.String })) {}

/** A database shared by all members. */
class Database extends Context.Service<Database, Map<string, string>>()("test/Database") {}

/** A cache with cluster-wide invalidation. */
class Users extends Context.Service<Users, {
  readonly get: (id: string) => Effect.Effect<string | undefined>
  readonly rename: (id: string, name: string) => Effect.Effect<void>
}>()("test/Users") {
  static readonly layer = Layer.effect(
    Users,
    Effect.gen(function*() {
      const database = yield* Database
      const membership = yield* Membership.Membership
      const cache = new Map<string, string | undefined>()
      yield* Effect.forkScoped(
        Stream.runForEach(membership.messages(Evict), ({ value }) => Effect.sync(() => cache.delete(value)))
      )
      return Users.of({
        get: (id) =>
          Effect.sync(() => {
            if (!cache.has(id)) cache.set(id, database.get(id))
            return cache.get(id)
          }),
        rename: (id, name) =>
          Effect.andThen(Effect.sync(() => database.set(id, name)), Effect.orDie(membership.broadcast(Evict, id)))
      })
    })
  )
}

/** Records each change a member sees, with a timestamp. */
const watch = (lines: Array<string>) =>
  Layer.effectDiscard(Effect.gen(function*() {
    const membership = yield* Membership.Membership
    const { id } = yield* membership.self
    const note = (text: string) =>
      Effect.clockWith((clock) => Effect.map(clock.monotonicTimeNanos, (at) => void lines.push(`${at} ${id} ${text}`)))
    yield* Effect.forkScoped(
      Stream.runForEach(
        membership.changes,
        (change) => note(`${change._tag} ${"member" in change ? change.member.id : ""}`)
      )
    )
  }))

describe("A simulated cluster", () => {
  it.effect("runs the given layer on every member", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.make({ layer: Users.layer })
      const [a, , c] = yield* cluster.startAll(["a", "b", "c"])
      yield* TestClock.adjust("10 seconds")
      const name = Effect.flatMap(Users, (users) => users.get("7"))
      assert.strictEqual(yield* c.run(name), "Ada")
      yield* a.run(Effect.flatMap(Users, (users) => users.rename("7", "Grace")))
      yield* TestClock.adjust("1 second")
      assert.strictEqual(yield* c.run(name), "Grace")
    }).pipe(Effect.provideService(Database, new Map([["7", "Ada"]]))))

  it.effect("shows each member's view after a kill, stop and restart", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.make({ layer: Layer.empty })
      const [a, b, c, d] = yield* cluster.startAll(["a", "b", "c", "d"])
      yield* TestClock.adjust("5 seconds")
      yield* b.kill
      yield* d.stop
      yield* TestClock.adjust("20 seconds")
      const view = { a: "alive", b: "dead", c: "alive", d: "left" } as const
      assert.deepStrictEqual(yield* cluster.views, { a: view, c: view })
      const error = yield* Effect.flip(b.run(Effect.void))
      assert.match(error.message, /member "b" is not running: restart it/)
      yield* cluster.start("b")
      yield* TestClock.adjust("5 seconds")
      assert.strictEqual((yield* cluster.views)["a"]?.["b"], "alive")
      yield* a.stop
      yield* c.stop
      yield* b.run(Effect.void)
    }))

  it.effect("annotates log lines with the member's name", () => {
    const lines: Array<string> = []
    const logger = Logger.make(({ fiber, message }) => {
      const { member, on } = fiber.getRef(References.CurrentLogAnnotations)
      lines.push(`${String(on)}: ${String(message)} ${String(member)}`)
    })
    return Effect.gen(function*() {
      const cluster = yield* TestCluster.make({ layer: Layer.empty })
      const [, , c] = yield* cluster.startAll(["a", "b", "c"])
      yield* TestClock.adjust("1 second")
      yield* c.kill
      yield* TestClock.adjust("20 seconds")
      assert.deepStrictEqual(lines.filter((line) => line.includes("failed")).sort(), [
        "a: member failed c",
        "b: member failed c"
      ])
    }).pipe(Effect.provide(Logger.layer([logger])))
  })

  it.effect("shows views diverging in a partition and converging afterward", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.make({ layer: Layer.empty })
      const [a, b, c] = yield* cluster.startAll(["a", "b", "c"])
      yield* TestClock.adjust("5 seconds")
      yield* cluster.partition([a, b], [c])
      yield* TestClock.adjust("30 seconds")
      const parted = yield* cluster.views
      assert.deepStrictEqual(parted["a"], { a: "alive", b: "alive", c: "dead" })
      assert.deepStrictEqual(parted["c"], { a: "dead", b: "dead", c: "alive" })
      yield* cluster.heal
      yield* TestClock.adjust("1 minute")
      const healed = { a: "alive", b: "alive", c: "alive" } as const
      assert.deepStrictEqual(yield* cluster.views, { a: healed, b: healed, c: healed })
    }))

  it.effect("stops everything in a paused member until it resumes", () =>
    Effect.gen(function*() {
      const beats = yield* Ref.make(0)
      const beating = Effect.forkScoped(Effect.forever(Effect.delay(Ref.update(beats, (n) => n + 1), "1 second")))
      const cluster = yield* TestCluster.make({ layer: Layer.effectDiscard(beating) })
      const a = yield* cluster.start("a")
      yield* TestClock.adjust("10 seconds")
      assert.strictEqual(yield* Ref.get(beats), 10)
      yield* a.pause
      yield* TestClock.adjust("10 seconds")
      assert.strictEqual(yield* Ref.get(beats), 10)
      assert.match((yield* Effect.flip(a.run(Effect.void))).message, /member "a" is paused: resume it first/)
      yield* a.resume
      yield* TestClock.adjust("10 seconds")
      assert.strictEqual(yield* Ref.get(beats), 21) // one timer came due during the pause
    }))

  it.effect("runs finalizers on stop and at the end of the test, but not on kill", () =>
    Effect.gen(function*() {
      const released: Array<string> = []
      const layer = ({ name }: TestCluster.Self) =>
        Layer.effectDiscard(Effect.acquireRelease(Effect.void, () => Effect.sync(() => released.push(name))))
      yield* Effect.scoped(Effect.gen(function*() {
        const cluster = yield* TestCluster.make({ layer })
        const [a, b] = yield* cluster.startAll(["a", "b", "c"])
        yield* a.kill
        yield* TestClock.adjust("1 minute")
        assert.deepStrictEqual(released, [])
        yield* b.stop
        assert.deepStrictEqual(released, ["b"])
      }))
      assert.deepStrictEqual(released, ["b", "c"])
    }))

  it.effect("advances the test clock until an effect completes", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.make({ layer: Layer.empty })
      const a = yield* cluster.start("a")
      const from = yield* now
      yield* a.run(Effect.sleep("3 seconds"))
      assert.strictEqual((yield* now) - from, 3000)
      assert.strictEqual(yield* a.run(now), yield* now)
      const error = yield* Effect.flip(a.run(Effect.sleep("1 hour"), { limit: "2 minutes" }))
      assert.match(error.message, /did not finish running an effect within 120 s of virtual time/)
    }))

  it.effect("runs test fibers at their scheduled times", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.make({ layer: Layer.empty })
      const a = yield* cluster.start("a")
      const last = yield* Ref.make(0)
      yield* a.fork(
        Effect.forever(Effect.andThen(Effect.sleep("7 millis"), Effect.flatMap(now, (at) => Ref.set(last, at))))
      )
      const killed = yield* Effect.forkChild(Effect.andThen(Effect.sleep("1234 millis"), a.kill))
      yield* TestClock.adjust("10 seconds")
      yield* Fiber.join(killed)
      assert.strictEqual(yield* Ref.get(last), 1232)
    }))

  it.effect("resumes a member's fiber when the test unblocks it", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.make({ layer: Layer.empty })
      const a = yield* cluster.start("a")
      const go = yield* Deferred.make<number>()
      const waiting = yield* a.fork(Effect.andThen(Deferred.await(go), now))
      yield* TestClock.adjust("5 seconds")
      yield* Deferred.succeed(go, 1)
      assert.strictEqual(yield* Fiber.join(waiting), 5000)
    }))

  it.effect("fails with advice when a layer waits on real I/O", () =>
    Effect.gen(function*() {
      const real = Layer.effectDiscard(Effect.promise(() => new Promise((done) => setTimeout(done, 1))))
      const cluster = yield* TestCluster.make({ layer: ({ name }) => name === "b" ? real : Layer.empty })
      yield* cluster.start("a")
      const error = yield* Effect.flip(cluster.start("b"))
      assert.strictEqual(error._tag, "MemberStalled")
      assert.match(
        error.message,
        /"b" did not start .* waiting on real I\/O .* in-memory layers, and omit NodeMember/
      )
      assert.deepStrictEqual(Object.keys(yield* cluster.views), ["a"])
    }))

  it.effect("accepts a layer that awaits a promise without I/O", () =>
    Effect.gen(function*() {
      const layer = Layer.effectDiscard(Effect.promise(async () => {
        for (let i = 0; i < 10; i++) await Promise.resolve()
      }))
      const cluster = yield* TestCluster.make({ layer })
      yield* cluster.start("a")
    }))

  it.effect("propagates the layer's error", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.make({ layer: Layer.effectDiscard(Effect.fail("no database" as const)) })
      assert.strictEqual(yield* Effect.flip(cluster.start("a")), "no database")
    }))

  it.effect("produces a distinct, repeatable run for each seed", () =>
    Effect.gen(function*() {
      const trace = (seed: number) =>
        Effect.scoped(Effect.gen(function*() {
          const lines: Array<string> = []
          const cluster = yield* TestCluster.make({ seed, network: { loss: 0.1 }, layer: watch(lines) })
          const [, , c] = yield* cluster.startAll(["a", "b", "c", "d", "e"])
          yield* TestClock.adjust("20 seconds")
          yield* c.kill
          yield* TestClock.adjust("20 seconds")
          return lines
        }))
      const first = yield* trace(7)
      assert.isAbove(first.length, 20)
      assert.deepStrictEqual(yield* trace(7), first)
      assert.notDeepEqual(yield* trace(8), first)
    }))
})

describe("The cost of a simulated cluster", () => {
  const members = 10
  const seconds = 30

  const spent = <A, E, R>(effect: Effect.Effect<A, E, R>) =>
    Effect.suspend(() => {
      const from = process.cpuUsage()
      return Effect.map(effect, () => {
        const { system, user } = process.cpuUsage(from)
        return system + user
      })
    })

  const alone = Effect.sync(() => {
    const world = new World({ seed: 1 })
    const net = new SimNet(world)
    for (let i = 1; i <= members; i++) {
      const member = Membership.layer({
        name: `m${i}`,
        bind: `10.0.0.${i}:7946`,
        join: i === 1 ? [] : ["10.0.0.1:7946"]
      })
      const layer = Layer.provide(member, [net.layer(`10.0.0.${i}`), Logger.layer([])])
      world.fork(Layer.launch(layer), { seed: `${i}` })
    }
    world.runFor(seconds * 1000)
  })

  const clustered = Effect.scoped(Effect.gen(function*() {
    const cluster = yield* TestCluster.make({ layer: Layer.empty })
    yield* cluster.startAll(Array.from({ length: members }, (_, i) => `m${i}`))
    yield* TestClock.adjust(`${seconds} seconds`)
  })).pipe(Effect.provide(Logger.layer([])))

  it.effect("is at most three times that of using World directly", () =>
    Effect.gen(function*() {
      const costs: Array<readonly [number, number]> = []
      for (let i = 0; i < 5; i++) costs.push([yield* spent(alone), yield* spent(clustered)])
      const least = (of: 0 | 1) => Math.min(...costs.map((cost) => cost[of]))
      assert.isBelow(least(1) / least(0), 3)
    }))
})

describe("A simulated cluster of nodes", () => {
  /** The master that all of these nodes follow. */
  const masterOf = Effect.fnUntraced(function*(nodes: ReadonlyArray<TestCluster.TestMember<ClusterManager>>) {
    const reigns = yield* Effect.forEach(nodes, (node) => node.run(Effect.flatMap(ClusterManager, ({ view }) => view)))
    const masters = new Set(reigns.map(({ reign }) => reign?.id))
    assert.strictEqual(masters.size, 1)
    return nodes.find(({ name }) => masters.has(Member.id(name)))
  })

  it.effect("elects a master, fails over, and keeps the new master when the old one returns", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.makeNodes({ layer: Layer.empty })
      const [a, ...rest] = yield* cluster.startAll(["a", "b", "c", "d"])
      yield* TestClock.adjust("5 seconds")
      assert.strictEqual(yield* masterOf([a, ...rest]), a)
      yield* a.kill
      yield* TestClock.adjust("2 seconds")
      const second = yield* masterOf(rest)
      assert.isDefined(second)
      yield* cluster.start("a")
      yield* TestClock.adjust("5 seconds")
      assert.strictEqual(yield* masterOf([a, ...rest]), second)
      yield* second.stop
      const left = [a, ...rest].filter((node) => node !== second)
      yield* TestClock.adjust("100 millis")
      assert.isDefined(yield* masterOf(left))
    }))

  it.effect("supports calls between nodes and preserves roles when metadata changes", () =>
    Effect.gen(function*() {
      const serving = PeerRpc.layerServer("names", Names)
      const cluster = yield* TestCluster.makeNodes({
        layer: ({ name }) => Layer.provide(serving, Names.toLayer({ name: () => Effect.succeed(name) }))
      })
      const [a, b] = yield* cluster.startAll(["a", "b"])
      yield* TestClock.adjust("5 seconds")
      const call = Effect.gen(function*() {
        const { name } = yield* PeerRpc.client("names", Names, { where: ({ id }) => id === Member.id("a") })
        return yield* name()
      })
      assert.strictEqual(yield* b.run(Effect.scoped(call)), "a")
      yield* a.run(Effect.flatMap(Membership.Membership, (member) => member.setMetadata(Uint8Array.of(1))))
      yield* cluster.start("c")
      yield* TestClock.adjust("5 seconds")
      assert.strictEqual(yield* masterOf([a, b]), a)
      assert.strictEqual(yield* b.run(Effect.scoped(call)), "a")
    }))
})

describe("Without TestClock", () => {
  it.live("creating a cluster fails", () =>
    Effect.gen(function*() {
      const exit = yield* Effect.exit(Effect.scoped(TestCluster.make({ layer: Layer.empty })))
      assert.match(String(exit), /run the test with it.effect/)
    }))
})
