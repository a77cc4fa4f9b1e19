import { assert, describe, it } from "@effect/vitest"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Scenario from "./Scenario.ts"
import { type Options, SimCluster } from "./SimCluster.ts"

const job = (id: string, delay?: Duration.Duration) => ({ name: "work", id, element: id, isCustomId: true, delay })
const hour = Duration.hours(1)

const start = (size: number, options: Partial<Options> = {}): SimCluster => {
  const cluster = new SimCluster({ seed: 1, ...options })
  for (let i = 1; i <= size; i++) cluster.start(`n${i}`)
  cluster.world.runFor(1000)
  return cluster
}

describe("EmbeddedStore in a cluster", () => {
  it.each([1, 2, 3, 5])("acknowledges a job once min(%i, 3) disks have it", (size) => {
    const cluster = start(size)
    const holders = cluster.run(
      "n1",
      (store) => Effect.map(store.enqueue(job("a", hour)), () => cluster.holdersOf("a"))
    )
    assert.lengthOf(holders, Math.min(size, 3))
  })

  it("finds, deduplicates, cancels and retries a job from a node that does not hold it", () => {
    const cluster = start(5)
    cluster.run("n1", (store) => store.enqueue(job("a", hour)))
    const [other = ""] = [...cluster.nodes.keys()].filter((id) => !cluster.holdersOf("a").includes(id))
    assert.isTrue(cluster.run(other, (store) => store.enqueue(job("a"))).duplicate)
    assert.include(Option.getOrThrow(cluster.run(other, (store) => store.get("a"))), { node: "n1", element: "a" })
    cluster.run(other, (store) => store.cancel("a"))
    assert.deepStrictEqual(cluster.run(other, (store) => store.list({ limit: 9 })).map(({ state }) => state), [
      "cancelled"
    ])
    cluster.run(other, (store) => store.retry("a"))
    cluster.world.runFor(1000)
    assert.strictEqual(cluster.runs.get("a"), 1)
  })

  it("passes a job on if it was handed to a node that is also leaving", () => {
    const cluster = start(1)
    cluster.run("n1", (store) => Effect.andThen(store.enqueue(job("a", hour)), store.handOver))
    // Both stay members, as they would while they wait for long jobs.
    cluster.start("n2")
    cluster.fork("n2", (store) => store.handOver)
    cluster.world.runFor(1000)
    assert.deepStrictEqual(cluster.tables.get("n1")?.get("a")?.holders, ["n2"])
    cluster.start("n3")
    cluster.world.runFor(3000)
    assert.deepStrictEqual(cluster.tables.get("n3")?.get("a")?.holders, ["n3"])
  })

  it("does not rerun a job that was taken over while its owner was down", () => {
    const cluster = start(3)
    cluster.run("n1", (store) => store.enqueue(job("a", Duration.seconds(1))))
    cluster.kill("n1")
    cluster.world.runFor(10_000)
    assert.strictEqual(cluster.runs.get("a"), 1)
    cluster.start("n1")
    cluster.world.runFor(10_000)
    assert.strictEqual(cluster.runs.get("a"), 1)
  })

  it.each([
    { size: 3, suffix: "", offline: false },
    { size: 3, suffix: "r", offline: true },
    { size: 5, suffix: "", offline: true },
    { size: 5, suffix: "r", offline: false }
  ])("restores every copy before a replacement is ready: %j", ({ offline, size, suffix }) => {
    for (let seed = 1; seed <= 5; seed++) {
      const cluster = start(size, { seed })
      const old = [...cluster.nodes.keys()]
      for (const id of old) cluster.run(id, (store) => store.enqueue(job(`of-${id}`, hour)))
      for (const id of old) {
        cluster.kill(id, offline)
        assert.isEmpty(cluster.startEmpty(id + suffix))
        for (const owner of old) assert.isAtLeast(cluster.holdersOf(`of-${owner}`).length, 3, `seed ${seed}, ${id}`)
      }
    }
  })

  it("becomes ready with a warning if a full disk prevents the repair", () => {
    const cluster = start(2, {
      wrap: (table, id) => id === "n3" ? { ...table, hasRoom: () => false } : table
    })
    cluster.run("n1", (store) => store.enqueue(job("a", hour)))
    assert.match(String(cluster.startEmpty("n3")), /not fully replicated/)
  })

  it.each([1, 2, 3])("finishes a repair while jobs keep changing over a slow network, with seed %i", (seed) => {
    const cluster = start(3, { seed, latencyMs: 400 })
    let count = 0
    for (const id of ["n1", "n2"]) {
      cluster.fork(id, (store) =>
        Effect.suspend(() => Effect.forkDetach(store.enqueue(job(`j${count++}`)))).pipe(
          Effect.delay("100 millis"),
          Effect.forever
        ))
    }
    cluster.world.runFor(5000)
    cluster.kill("n3")
    assert.isEmpty(cluster.startEmpty("n3"))
    cluster.world.runFor(50_000)
    for (const id of cluster.nodes.keys()) assert.isEmpty(cluster.problemsOf(id))
  })

  it("gives a job one owner again after a partition", () => {
    const cluster = start(6)
    cluster.run("n1", (store) => store.enqueue(job("a", hour)))
    const holders = cluster.holdersOf("a")
    cluster.isolate(["n1", ...[...cluster.nodes.keys()].filter((id) => !holders.includes(id)).slice(0, 2)])
    cluster.world.runFor(30_000)
    assert.lengthOf(cluster.holdersOf("a"), 4)
    cluster.isolate([])
    cluster.world.runFor(2 * Duration.toMillis(hour))
    assert.strictEqual(cluster.runs.get("a"), 1)
  })

  it.each(["n1", "n2", "n1 n2"])("runs each job once while %s is cut off", (names) => {
    const cluster = start(3)
    const side = names.split(" ")
    // A side with most of the holders learns of the cut only from gossip.
    const delays = [100, 2000, 6000, 20_000].filter((ms) => side.length === 1 || ms > 8000)
    for (const ms of delays) cluster.run("n1", (store) => store.enqueue(job(`after ${ms}`, Duration.millis(ms + 200))))
    cluster.isolate(side)
    cluster.world.runFor(25_000)
    for (const id of ["n1", "n2", "n3"]) {
      cluster.run(id, (store) => store.enqueue(job(`new on ${id}`)))
      cluster.run(id, (store) => store.enqueue(job("after 20000")))
    }
    cluster.world.runFor(90_000)

    const once = [...delays.map((ms) => `after ${ms}`), "new on n1", "new on n2", "new on n3"].map((id) => [id, 1])
    assert.sameDeepMembers([...cluster.runs], once)
    assert.match(cluster.problemsOf(side[0] ?? "").join(), /some jobs are waiting for .*n3/)
    cluster.isolate([])
    cluster.world.runFor(60_000)
    assert.sameDeepMembers([...cluster.runs], once)
    for (const id of cluster.nodes.keys()) assert.isEmpty(cluster.problemsOf(id))
  })

  it("does not run a job on a cut-off owner after the others have cancelled it", () => {
    const cluster = start(3)
    cluster.run("n1", (store) => store.enqueue(job("a", Duration.seconds(40))))
    cluster.isolate(["n1"])
    cluster.world.runFor(15_000)
    cluster.run("n2", (store) => store.cancel("a"))
    cluster.world.runFor(60_000)
    cluster.isolate([])
    cluster.world.runFor(60_000)
    assert.isEmpty(cluster.runs)
  })

  it.each([0, 30_000])("does not confirm a cancellation %i ms after a holder was cut off", (ms) => {
    const cluster = start(6)
    const isUnconfirmed = (id: string) =>
      Option.getOrThrow(cluster.run("n1", (store) => store.cancel(id))).isUnconfirmed
    for (const id of ["a", "b"]) cluster.run("n1", (store) => store.enqueue(job(id, hour)))
    assert.isFalse(isUnconfirmed("a"))

    cluster.isolate(cluster.holdersOf("b").filter((id) => id !== "n1").slice(0, 1))
    cluster.world.runFor(ms)
    assert.isTrue(isUnconfirmed("b"))
    assert.isTrue(isUnconfirmed("b"))
    assert.isTrue(cluster.run("n1", (store) => store.isPartial))
  })

  it("does not confirm the cancellation of a job that a cut-off node has accepted too", () => {
    const cluster = start(3)
    cluster.isolate(["n3"])
    cluster.world.runFor(30_000)
    for (const id of ["n1", "n3"]) cluster.run(id, (store) => store.enqueue(job("a", Duration.seconds(20))))
    assert.isTrue(Option.getOrThrow(cluster.run("n1", (store) => store.cancel("a"))).isUnconfirmed)

    cluster.world.runFor(60_000)
    assert.sameDeepMembers([...cluster.runs], [["a", 1]])
  })

  it.each([false, true])("confirms the cancellation of a dead job unless a node is cut off: %s", (isCutOff) => {
    const cluster = start(3)
    const taken = { name: "failing", maxAttempts: 1, retryDelay: () => Effect.succeed(Duration.zero) }
    cluster.run("n1", (store) => store.enqueue({ ...job("a"), name: "failing" }))
    cluster.run("n1", (store) => Effect.ignore(Effect.scoped(Effect.andThen(store.take(taken), Effect.fail("boom")))))
    cluster.isolate(isCutOff ? ["n3"] : [])
    cluster.world.runFor(30_000)
    assert.strictEqual(Option.getOrThrow(cluster.run("n1", (store) => store.get("a"))).state, "dead")
    assert.include(Option.getOrThrow(cluster.run("n1", (store) => store.cancel("a"))), { isUnconfirmed: isCutOff })
  })

  it("knows that a listing is partial as soon as a node refuses its request", () => {
    const cluster = start(3)
    const isPartial = () => cluster.run("n1", (store) => Effect.andThen(store.list({ limit: 1 }), store.isPartial))
    assert.isFalse(isPartial())
    cluster.kill("n3")
    assert.isTrue(isPartial())
  })

  it("does not report a job as unknown on a minority that has no copy of it", () => {
    const cluster = start(5)
    cluster.run("n1", (store) => store.enqueue(job("a", hour)))
    const alone = ["n2", "n3", "n4", "n5"].find((id) => !cluster.holdersOf("a").includes(id)) ?? ""
    cluster.isolate([alone])
    cluster.world.runFor(30_000)

    assert.include(cluster.run(alone, (store) => Effect.flip(store.get("a"))).message, "out of reach")
    assert.include(cluster.run(alone, (store) => Effect.flip(store.cancel("a"))).message, "out of reach")
    assert.isTrue(Option.isNone(cluster.run("n1", (store) => store.cancel("other"))))
  })

  it("does not report a job as unknown until a node has heard of its former peers", () => {
    const unheard = new Set(["n3"])
    const cluster = start(2, { unheard })
    assert.include(cluster.run("n1", (store) => Effect.flip(store.cancel("a"))).message, "out of reach")

    unheard.clear()
    assert.isTrue(Option.isNone(cluster.run("n1", (store) => store.cancel("a"))))
  })

  it("refuses jobs while the queue is full", () => {
    const cluster = start(1, { maxPending: 1 })
    cluster.run("n1", (store) => store.enqueue(job("a", hour)))
    assert.strictEqual(cluster.run("n1", (store) => Effect.flip(store.enqueue(job("b")))).reason, "QueueFull")
    cluster.run("n1", (store) => Effect.andThen(store.cancel("a"), store.enqueue(job("b"))))
  })

  it("expires finished jobs on every holder", () => {
    const cluster = start(3)
    cluster.run("n1", (store) => store.enqueue(job("a")))
    cluster.world.runFor(23.9 * Duration.toMillis(hour))
    assert.lengthOf(cluster.holdersOf("a"), 3)
    cluster.world.runFor(0.2 * Duration.toMillis(hour))
    assert.isEmpty(cluster.holdersOf("a"))
  })

  it.each([3, 21, 40, 61])("keeps its guarantees in random scenario %i", (seed) => {
    for (const faults of [false, true]) {
      assert.deepStrictEqual(
        Scenario.run({ seed, faults }),
        [],
        `replay: npm run sim -- jobs ${seed} 1`
      )
    }
  })

  it("is reported as broken if its disks forget a job", () => {
    const wrap: Options["wrap"] = (table) => ({ ...table, put: (record) => record.id === "job-1" || table.put(record) })
    assert.include(Scenario.run({ seed: 1, faults: false, wrap }).join(), "job-1 ")
  })
})
