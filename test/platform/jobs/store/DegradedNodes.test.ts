import { assert, describe, it } from "@effect/vitest"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as JobTable from "../../../../src/platform/jobs/store/JobTable.ts"
import { SimCluster } from "./SimCluster.ts"

const job = (id: string, delay?: Duration.Duration) => ({ name: "work", id, element: id, isCustomId: true, delay })
const hour = Duration.hours(1)
const day = 86_400_000

type Fault = "full" | "read-only" | "damaged"

const start = (size: number) => {
  const faults = new Map<string, Fault>()
  const wrap = (first: JobTable.JobTable, id: string): JobTable.JobTable => {
    let table = first
    const rebuild = () => faults.get(id) === "damaged" && faults.delete(id) && Boolean(table = JobTable.makeMemory())
    return new Proxy(first, {
      get: (_, name: keyof JobTable.JobTable | "rebuild") => (argument: never) => {
        if (name === "rebuild") return rebuild()
        const fault = faults.get(id)
        if (fault === "full" && name === "hasRoom") return false
        if (fault === "damaged" && name === "element") throw new Error("malformed")
        if (fault === "read-only" && ["put", "remove", "setSeenAt"].includes(name)) throw new Error("read-only disk")
        return table[name](argument)
      }
    })
  }
  const cluster = new SimCluster({ seed: 1, wrap })
  for (let i = 1; i <= size; i++) cluster.start(`n${i}`)
  cluster.world.runFor(1000)
  return { cluster, faults }
}

describe("a degraded node", () => {
  it.each(["full", "read-only"] as const)("does not keep any node from accepting jobs while it is %s", (fault) => {
    const { cluster, faults } = start(3)
    faults.set("n3", fault)
    for (const node of ["n1", "n3", "n2", "n1"]) {
      const id = `${node}-${cluster.world.now}`
      assert.deepStrictEqual(cluster.run(node, (store) => store.enqueue(job(id, hour))), {
        duplicate: false,
        shortfall: { copies: 2, degraded: ["n3"] }
      })
      assert.deepStrictEqual(cluster.holdersOf(id), ["n1", "n2"])
      cluster.world.runFor(20_000)
    }
    assert.lengthOf(cluster.problemsOf("n3"), 1)
    assert.isEmpty(cluster.problemsOf("n1"))
    const jobs = cluster.run("n3", (store) => store.list({ limit: 10 }))
    assert.lengthOf(jobs, 4)
    faults.clear()
    cluster.world.runFor(20_000)
    assert.isEmpty(cluster.problemsOf("n3"))
    for (const { id } of jobs) assert.lengthOf(cluster.holdersOf(id), 3)
    cluster.world.runFor(Duration.toMillis(hour))
    assert.deepStrictEqual([...cluster.runs.values()], [1, 1, 1, 1])
  })

  it("keeps three copies if there is a spare node", () => {
    const { cluster, faults } = start(4)
    faults.set("n2", "full")
    for (const node of cluster.nodes.keys()) {
      assert.deepStrictEqual(cluster.run(node, (store) => store.enqueue(job(node, hour))), { duplicate: false })
      assert.deepStrictEqual(cluster.holdersOf(node), ["n1", "n3", "n4"])
    }
  })

  it("refuses jobs only once every disk is full, and still finishes the existing ones", () => {
    const { cluster, faults } = start(3)
    cluster.run("n1", (store) => store.enqueue(job("old", Duration.seconds(30))))
    for (const id of cluster.nodes.keys()) faults.set(id, "full")
    cluster.run("n1", (store) => Effect.flip(store.enqueue(job("first"))))
    cluster.world.runFor(10_000)
    assert.strictEqual(cluster.run("n1", (store) => Effect.flip(store.enqueue(job("new")))).reason, "DiskFull")
    cluster.world.runFor(60_000)
    assert.deepStrictEqual([...cluster.runs], [["old", 1]])
  })

  it("has its jobs run elsewhere while it cannot write, and does not repeat them", () => {
    const { cluster, faults } = start(3)
    cluster.run("n3", (store) => store.enqueue(job("a", Duration.seconds(5))))
    faults.set("n3", "read-only")
    cluster.world.runFor(10_000)
    assert.strictEqual(cluster.runs.get("a"), 1)
    assert.match(cluster.problemsOf("n3").join(), /read-only disk/)
    faults.clear()
    cluster.world.runFor(60_000)
    assert.strictEqual(cluster.runs.get("a"), 1)
  })

  it("resumes as a single node without repeating the job that was running", () => {
    const { cluster, faults } = start(1)
    cluster.run("n1", (store) => store.enqueue(job("later", Duration.seconds(5))))
    cluster.run("n1", (store) => store.enqueue(job("running")))
    while (cluster.tables.get("n1")?.get("running")?.state !== "running") cluster.world.runFor(1)
    faults.set("n1", "read-only")
    cluster.world.runFor(60_000)
    assert.include(cluster.run("n1", (store) => Effect.flip(store.get("later"))).message, "read-only disk")
    faults.clear()
    cluster.world.runFor(10_000)
    assert.deepStrictEqual([...cluster.runs], [["running", 1], ["later", 1]])
  })

  it("leaves although it cannot record an outcome", () => {
    const { cluster, faults } = start(3)
    cluster.run("n3", (store) => store.enqueue(job("a")))
    while (cluster.tables.get("n3")?.get("a")?.state !== "running") cluster.world.runFor(1)
    faults.set("n3", "read-only")
    cluster.leave("n3")
    cluster.world.runFor(5000)
    assert.isFalse(cluster.nodes.has("n3"))
    assert.strictEqual(Option.getOrThrow(cluster.run("n1", (store) => store.get("a"))).state, "succeeded")
  })

  it("gets its jobs back after its database is rebuilt", () => {
    const { cluster, faults } = start(3)
    cluster.run("n3", (store) => store.enqueue(job("soon", Duration.seconds(5))))
    cluster.run("n1", (store) => store.enqueue(job("later", hour)))
    cluster.world.runFor(1000)
    faults.set("n3", "damaged")
    cluster.world.runFor(10_000)
    assert.isEmpty(faults)
    assert.strictEqual(cluster.runs.get("soon"), 1)
    assert.lengthOf(cluster.holdersOf("later"), 3)
  })
})

describe("a node that returns after the retention period", () => {
  const held = (cluster: SimCluster, node: string) =>
    cluster.run(node, (store) => store.list({ limit: 10, held: true })).map(({ id }) => id).sort()

  it.each([{ away: ["n3"] }, { away: ["n2", "n3"] }])(
    "holds the jobs that no current node knows: $away",
    ({ away }) => {
      const { cluster } = start(3)
      for (const id of ["cancelled", "finished"]) cluster.run("n3", (store) => store.enqueue(job(id, hour)))
      cluster.run("n3", (store) => store.enqueue(job("pending", Duration.hours(27))))
      for (const id of away) cluster.kill(id)
      cluster.world.runFor(10_000)
      cluster.run("n1", (store) => store.cancel("cancelled"))
      cluster.world.runFor(1.1 * day)
      for (const id of away) cluster.start(id)
      cluster.world.runFor(Duration.toMillis(hour))
      assert.deepStrictEqual([...cluster.runs], [["finished", 1], ["pending", 1]])
      assert.deepStrictEqual(held(cluster, "n1"), ["cancelled", "finished"])
      assert.match(cluster.problemsOf("n3").join(), /2 jobs are held/)

      cluster.kill("n3")
      cluster.start("n3")
      cluster.world.runFor(60_000)
      cluster.run("n1", (store) => Effect.andThen(store.cancel("cancelled"), store.retry("finished")))
      cluster.world.runFor(20_000)
      assert.deepStrictEqual([...cluster.runs], [["finished", 2], ["pending", 1]])
      for (const id of cluster.nodes.keys()) assert.isEmpty(cluster.problemsOf(id))
    }
  )

  it("holds them after its process was suspended, and accepts their IDs again", () => {
    const { cluster } = start(3)
    cluster.run("n3", (store) => store.enqueue(job("a", hour)))
    cluster.nodes.get("n3")?.process.pause()
    cluster.isolate(["n3"])
    cluster.world.runFor(1.1 * day)
    cluster.nodes.get("n3")?.process.resume()
    cluster.isolate([])
    cluster.world.runFor(60_000)
    assert.deepStrictEqual([cluster.runs.get("a"), held(cluster, "n2")], [1, ["a"]])
    assert.isFalse(cluster.run("n1", (store) => store.enqueue(job("a"))).duplicate)
    cluster.world.runFor(60_000)
    assert.deepStrictEqual([cluster.runs.get("a"), held(cluster, "n2")], [2, []])
  })

  it.each([1, 3, 5])("resumes by itself if all %i nodes were down", (size) => {
    const { cluster } = start(size)
    const ids = [...cluster.nodes.keys()]
    for (const id of ids) cluster.run(id, (store) => store.enqueue(job(id, hour)))
    for (const id of ids) cluster.kill(id)
    cluster.world.runFor(7 * day)
    for (const id of ids) {
      cluster.start(id)
      cluster.world.runFor(30_000)
    }
    assert.deepStrictEqual(cluster.runs, new Map(ids.map((id) => [id, 1])))
    for (const id of ids) assert.isEmpty(cluster.problemsOf(id))
  })

  it("holds nothing after a short outage, however old the jobs are", () => {
    const { cluster } = start(2)
    cluster.run("n1", (store) => store.enqueue(job("a", Duration.hours(25))))
    cluster.world.runFor(day)
    for (const id of ["n1", "n2"]) cluster.kill(id)
    cluster.start("n2")
    cluster.world.runFor(0.1 * day)
    assert.strictEqual(cluster.runs.get("a"), 1)
  })
})

describe("a wrong clock", () => {
  it("postpones a job by no more than its delay, and never makes it run early", () => {
    const { cluster } = start(1)
    cluster.run("n1", (store) => store.enqueue(job("a", Duration.minutes(5))))
    cluster.kill("n1")
    const table = cluster.tables.get("n1")
    const record = table?.get("a")
    assert.isDefined(record)
    table?.put({ ...record, updatedAt: record.updatedAt + day, runAt: record.runAt + day })
    cluster.start("n1")
    cluster.world.runFor(299_000)
    assert.isEmpty(cluster.runs)
    cluster.world.runFor(30_000)
    assert.strictEqual(cluster.runs.get("a"), 1)
  })
})
