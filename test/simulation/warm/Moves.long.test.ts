/** Stops, restarts and new nodes, one at a time and under bad conditions. */
import { assert, describe, it } from "@effect/vitest"
import * as Executor from "../../../src/contract/protocol/Executor.ts"
import type * as Link from "../../../src/contract/protocol/Link.ts"
import * as SavedWarmSet from "../../../src/platform/placement/SavedWarmSet.ts"
import * as Fakes from "../../runtime/gateway/Fakes.ts"
import { type Options, WarmCluster } from "./WarmCluster.ts"

const minute = 60_000
const named = (prefix: string, length: number) => Array.from({ length }, (_, at) => `${prefix}${at}`)
const broken = new Executor.StartError({ reason: "import-failed", message: "the database is gone" })
const booting = (names: ReadonlyArray<string>, bootMs: number) =>
  Object.fromEntries(names.map((name) => [name, { mb: 18, bootMs }]))

/** Starts a node for each list of functions, and runs them there. A node of 850 MB has room for 35. */
const start = async (
  placed: ReadonlyArray<ReadonlyArray<string | Link.Version>>,
  { cold = [], ...options }: Omit<Options, "functions"> & { readonly cold?: ReadonlyArray<string> } = {}
) => {
  const lists = placed.map((list) => list.map((each) => typeof each === "string" ? Fakes.manifestOf(each) : each))
  const functions = [...lists.flat(), ...cold.map((name) => Fakes.manifestOf(name))]
  const cluster = await WarmCluster.start(lists.length, { ...options, functions })
  await Promise.all(lists.map(async (list, at) => {
    for (const manifest of list) await cluster.deploy(manifest, `n${at + 1}`)
  }))
  await cluster.clock.advance(6000)
  return cluster
}

const assertServed = (cluster: WarmCluster) =>
  assert.deepStrictEqual([cluster.failures, [...cluster.waited], cluster.kernelKills], [[], [], 0])

describe.runIf(process.platform === "linux")("A stop", () => {
  it("hands over idle functions too, and no call waits", async () => {
    const names = named("f", 20)
    await using cluster = await start([[], [], names])
    await cluster.clock.advance(10 * minute)
    const stopVisits = cluster.visit(names.slice(0, 5), 100)
    assert.isBelow(await cluster.stop("n3"), 3000)
    await cluster.clock.advance(minute)
    await stopVisits()
    assert.deepStrictEqual(cluster.counts, [10, 10])
    for (const name of names) await cluster.call(name)
    assertServed(cluster)
    assert.isEmpty(cluster.warnings)
  })

  it("takes seven seconds at most, and the peers then finish the starts", async () => {
    const names = named("f", 20)
    await using cluster = await start([[], names], { apps: booting(names, 9000) })
    const stopVisits = cluster.visit(names.slice(0, 3), 500)
    assert.strictEqual(await cluster.stop("n2"), 7000)
    await cluster.clock.advance(30_000)
    await stopVisits()
    assert.sameMembers([...cluster.runningOn("n1")], names)
    assert.isEmpty(cluster.failures)
  })

  it("keeps the busiest functions of two nodes that stop at once, and evicts nothing", async () => {
    const [own, first, second] = [named("own", 25), named("a", 20), named("b", 20)]
    const busy = [...first.slice(-4), ...second.slice(-4)]
    await using cluster = await start([own, first, second])
    const stopVisits = cluster.visit(busy, 2000)
    await cluster.clock.advance(15_000)
    await Promise.all([cluster.stop("n2"), cluster.stop("n3")])
    await cluster.clock.advance(10_000)
    await stopVisits()
    assert.includeMembers([...cluster.runningOn("n1")], [...own, ...busy])
    assertServed(cluster)
  })

  it("tries another node if its target dies, or cannot load the function", async () => {
    const names = named("f", 12)
    await using cluster = await start([[], [], [], names], { apps: booting(names, 1000) })
    cluster.node("n2").executor.failure = broken
    const stopping = cluster.stop("n4")
    await cluster.clock.advance(500)
    await cluster.crash("n1")
    assert.isBelow(await stopping, 7000)
    // A function that has met both faults has had its two chances to load.
    assert.isAtLeast(cluster.runningOn("n3").length, 8)
    assert.strictEqual(new Set(cluster.runningOn("n3")).size, cluster.runningOn("n3").length)
  })

  it("passes on the starts that it has inherited and not finished", async () => {
    const names = named("f", 20)
    await using cluster = await start([[], names], { apps: booting(names, 9000) })
    await cluster.stop("n2")
    await cluster.join("n3")
    await cluster.stop("n1")
    await cluster.clock.advance(40_000)
    assert.sameMembers([...cluster.runningOn("n3")], names)
  })

  it("carries over the idle time and the call history", async () => {
    const short = Fakes.manifestOf("short", { idleMs: minute })
    const others = named("f", 34)
    await using cluster = await start([[], ["hourly", "busy", short]], { cold: others })
    const stopVisits = cluster.visit(["busy"], 3000)
    await cluster.call("short")
    await cluster.clock.advance(40_000)
    await stopVisits()
    await cluster.stop("n2")
    await cluster.clock.advance(15_000)
    assert.include(cluster.warm, "short")
    await cluster.clock.advance(7000)
    assert.notInclude(cluster.warm, "short")
    for (const name of others) await cluster.call(name)
    assert.deepStrictEqual(["busy", "hourly"].map((name) => cluster.warm.has(name)), [true, false])
  })

  it("starts a single instance on its next node only after the old one has stopped", async () => {
    const single = { ...Fakes.manifestOf("single"), options: { singleInstance: true as const } }
    await using cluster = await start([[single], []])
    const { executor } = cluster.node("n1")
    let overlapped = false
    cluster.node("n2").executor.boot = async () => void (overlapped = executor.started[0]?.isClosed !== true)
    await cluster.stop("n1")
    await cluster.clock.advance(2000)
    assert.deepStrictEqual([cluster.hostsOf("single"), overlapped], [["n2"], false])
  })

  it("gives the room of a move to a call that needs it, instead of evicting", async () => {
    const [own, moved] = [named("own", 32), named("f", 3)]
    await using cluster = await start([own, moved], { cold: ["wanted"], apps: booting(moved, 5000) })
    const stopping = cluster.stop("n2")
    await cluster.clock.advance(1000)
    assert.strictEqual((await cluster.call("wanted", "n1")).status, 200)
    await stopping
    await cluster.clock.advance(10_000)
    assert.includeMembers([...cluster.runningOn("n1")], [...own, "wanted"])
    assert.isEmpty(cluster.warnings)
  })
})

describe.runIf(process.platform === "linux")("A node that returns", () => {
  const names = named("f", 20)

  it.for(["stop", "crash"] as const)("warms up its functions alone, after a %s", async (how) => {
    await using cluster = await start([names])
    await cluster[how]("n1")
    await cluster.join("n1")
    await cluster.clock.advance(5000)
    assert.sameMembers([...cluster.runningOn("n1")], names)
  })

  it("warms up a busy function whose idle timeout is shorter than the interval between saves", async () => {
    await using cluster = await start([[Fakes.manifestOf("short", { idleMs: 15_000 })]])
    const stopVisits = cluster.visit(["short"], 300)
    await cluster.clock.advance(55_000)
    await stopVisits()
    await cluster.crash("n1")
    await cluster.join("n1")
    await cluster.clock.advance(3000)
    assert.deepStrictEqual(cluster.runningOn("n1"), ["short"])
  })

  it("starts only what is still cold, current, and within its idle timeout", async () => {
    const short = Fakes.manifestOf("short", { idleMs: minute })
    await using cluster = await start([[], ["cold", "called", "removed", short]])
    await cluster.crash("n2")
    await cluster.call("called")
    cluster.state.functions = cluster.state.functions.filter(({ name }) => name !== "removed")
    cluster.push()
    await cluster.clock.advance(minute)
    const before = cluster.starts
    await cluster.join("n2")
    await cluster.clock.advance(minute)
    assert.deepStrictEqual([cluster.runningOn("n1"), cluster.runningOn("n2")], [["called"], ["cold"]])
    assert.strictEqual(cluster.starts, before + 1)
  })

  it("warms up each function once after the whole cluster has stopped, node by node", async () => {
    await using cluster = await start([named("a", 10), named("b", 10), named("c", 10)])
    for (const id of ["n3", "n2", "n1"]) await cluster.stop(id)
    for (const id of ["n1", "n2", "n3"]) await cluster.join(id)
    await cluster.clock.advance(minute)
    assert.strictEqual(cluster.warm.size, 30)
    assert.strictEqual(cluster.counts.reduce((sum, count) => sum + count), 30)
    assert.isAtLeast(Math.min(...cluster.counts), 8)
  })

  it.for(
    [
      ["empty", () => new Uint8Array(0)],
      ["truncated", (bytes: Uint8Array) => bytes.slice(0, 100)],
      ["altered", (bytes: Uint8Array) => bytes.with(50, 0)]
    ] as const
  )("says so if its saved set is %s, and writes a new one", async ([, damage]) => {
    await using cluster = await start([names])
    await cluster.stop("n1")
    const disk = cluster.disks.get("n1") ?? assert.fail()
    disk.set(SavedWarmSet.path, damage(disk.get(SavedWarmSet.path) ?? assert.fail()))
    await cluster.join("n1")
    await cluster.clock.advance(5000)
    assert.deepStrictEqual(cluster.warnings, ["cannot use the saved list of warm functions; they start when called"])
    await cluster.call("f1")
    await cluster.restart("n1")
    await cluster.clock.advance(5000)
    assert.deepStrictEqual([cluster.runningOn("n1"), cluster.failures], [["f1"], []])
  })

  it("keeps its saved set through an interrupted restore, but not through a crash loop", async () => {
    await using cluster = await start([names], { apps: booting(names, 5000) })
    const interrupt = async (how: "stop" | "crash", times: number) => {
      for (let i = 0; i < times; i++) {
        await cluster[how]("n1")
        await cluster.join("n1")
        await cluster.clock.advance(2000)
      }
      await cluster.clock.advance(30_000)
      return cluster.warm.size
    }
    assert.deepStrictEqual([await interrupt("stop", 5), await interrupt("crash", 3)], [20, 20])
    assert.strictEqual(await interrupt("crash", 4), 0)
  })
})

describe.runIf(process.platform === "linux")("A new node", () => {
  it("gets its share gradually, and then nothing moves", async () => {
    const names = [...named("a", 30), ...named("b", 30)]
    await using cluster = await start([names.slice(0, 30), names.slice(30)])
    const stopVisits = cluster.visit(names, 3000)
    await cluster.join("n3")
    await cluster.clock.advance(4500)
    assert.isAtMost(cluster.runningOn("n3").length, 4)
    await cluster.clock.advance(30_000)
    assert.approximately(cluster.runningOn("n3").length, 20, 2)
    assert.strictEqual(cluster.starts, 60 + cluster.runningOn("n3").length)
    const { counts, starts } = cluster
    await cluster.clock.advance(2 * minute)
    await stopVisits()
    assert.deepStrictEqual([cluster.counts, cluster.starts], [counts, starts])
    assertServed(cluster)
  })

  it("takes no instance that has sessions, background work or a reservation, or is the only one", async () => {
    const withOptions = (name: string, options: Link.Version["options"]) => ({ ...Fakes.manifestOf(name), options })
    const functions = [
      ...named("sticky", 4).map((name) => withOptions(name, { affinity: "cookie" })),
      ...named("single", 4).map((name) => withOptions(name, { singleInstance: true })),
      ...named("kept", 4).map((name) => Fakes.manifestOf(name, { minInstances: 1 })),
      ...named("working", 4).map((name) => Fakes.manifestOf(name)),
      Fakes.manifestOf("plain")
    ] as Array<Link.Version>
    await using cluster = await start([functions])
    const { control, executor } = cluster.node("n1")
    control.link.notify("reserve", named("kept", 4).map((name) => [name, 1]))
    for (const instance of executor.started.slice(12, 16)) instance.working = true
    await cluster.join("n2")
    await cluster.clock.advance(minute)
    assert.deepStrictEqual([cluster.runningOn("n2"), cluster.starts], [["plain"], 18])
  })

  it("leaves a function that no longer loads where it is, and tries it once", async () => {
    const names = named("f", 8)
    await using cluster = await start([names])
    const stopVisits = cluster.visit(names, 1000)
    const { executor } = await cluster.join("n2")
    executor.failure = broken
    await cluster.clock.advance(3 * minute)
    await stopVisits()
    assert.deepStrictEqual(cluster.counts, [8, 0])
    assert.isAtMost(cluster.starts, 2 * names.length)
    assertServed(cluster)
  })

  it("loses no function if it dies during a move", async () => {
    const names = named("f", 8)
    for (let afterMs = 3000; afterMs <= 3800; afterMs += 100) {
      await using cluster = await start([names])
      await cluster.join("n2")
      await cluster.clock.advance(afterMs)
      const moved = names.filter((name) => !cluster.runningOn("n1").includes(name))
      await cluster.crash("n2")
      await cluster.clock.advance(10_000)
      assert.sameMembers([...cluster.warm, ...moved], names, `after ${afterMs} ms`)
    }
  })

  it("leaves alone what was placed after it joined", async () => {
    const names = named("f", 10)
    await using cluster = await start([[]], { cold: names })
    await cluster.join("n2")
    for (const name of names) await cluster.call(name, "n1")
    await cluster.clock.advance(minute)
    assert.deepStrictEqual(cluster.counts, [10, 0])
  })
})

describe.runIf(process.platform === "linux")("An upgrade", () => {
  it.for(["in-place", "processes"] as const)("waits for slow starts with the %s driver", async (driver) => {
    const names = named("f", 12)
    await using cluster = await start([names.slice(0, 4), names.slice(4, 8), names.slice(8)], {
      apps: booting(names, 9000)
    })
    const stopVisits = cluster.visit(names, 2000)
    await cluster.upgrade(driver, "2.0.0")
    await cluster.clock.advance(2 * minute)
    await stopVisits()
    assert.deepStrictEqual(cluster.counts, [4, 4, 4])
    assertServed(cluster)
  })

  it("moves a full machine's functions from one process to the other, within one memory budget", async () => {
    const names = named("f", 35)
    const busy = names.slice(0, 10)
    await using cluster = await start([names])
    const stopVisits = cluster.visit(busy, 500)
    await cluster.clock.advance(15_000)
    await cluster.upgrade("processes", "2.0.0")
    await cluster.clock.advance(30_000)
    await stopVisits()
    assert.sameMembers([...cluster.runningOn("n1.b")], names)
    assertServed(cluster)
  })
})
