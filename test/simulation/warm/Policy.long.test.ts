/** The starts and stops that no visitor asks for: they run no code that should stay stopped, and end no work. */
import { describe, expect, it } from "@effect/vitest"
import type * as Link from "../../../src/contract/protocol/Link.ts"
import * as Fakes from "../../runtime/gateway/Fakes.ts"
import { type Options, WarmCluster } from "./WarmCluster.ts"

const minute = 60_000
const plain = Fakes.manifestOf("plain")
const timer: Link.Version = { ...Fakes.manifestOf("timer"), env: { TIMERS: "1" } }

/** Runs every function on the first `copies` nodes. */
const start = async (size: number, options: Options, copies = 1) => {
  const cluster = await WarmCluster.start(size, options)
  for (let at = 1; at <= copies; at++) for (const each of options.functions) await cluster.deploy(each, `n${at}`)
  await cluster.clock.advance(6000)
  return cluster
}

const stopFunction = (cluster: WarmCluster, name: string) => {
  const change = { functions: [], removed: [], whole: true, values: [{ kind: "stopped", name, value: "closed" }] }
  for (const { control } of cluster.nodes.values()) control.link.notify("catalog", change)
}

const listServers = async (cluster: WarmCluster, name: string) => {
  const answers = await Promise.all([...cluster.nodes.keys()].map((id) => cluster.call(name, id)))
  return [...new Set(answers.map(({ headers }) => String(headers["x-shoal-node"])))]
}

describe.runIf(process.platform === "linux")("An optional start", () => {
  it("never runs a stopped function, for a schedule or a reservation", async () => {
    const kept = Fakes.manifestOf("kept", { minInstances: 1 })
    await using cluster = await start(3, { functions: [kept] })
    stopFunction(cluster, "kept")
    await cluster.clock.advance(2000)
    for (const { control } of cluster.nodes.values()) {
      control.link.notify("prewarm", kept)
      await cluster.clock.advance(2000)
      control.link.notify("reserve", [["kept", 1]])
    }
    await cluster.clock.advance(2000)
    expect([cluster.starts, cluster.warm.size]).toEqual([1, 0])
  })

  it.for(["stop", "crash"] as const)(
    "restores only a dormant handler past its idle timeout, after a %s",
    async (how) => {
      await using cluster = await start(1, { functions: [plain, timer] })
      await cluster[how]("n1")
      await cluster.clock.advance(6 * minute)
      await cluster.join("n1")
      await cluster.clock.advance(10_000)
      expect([cluster.runningOn("n1"), cluster.starts]).toEqual([["plain"], 3])
    }
  )

  it("gives a handler with a timer no extra time after a move", async () => {
    await using cluster = await start(2, { functions: [timer] })
    await cluster.clock.advance(5 * minute - 15_000)
    await cluster.stop("n1")
    expect(cluster.runningOn("n2")).toEqual(["timer"])
    await cluster.clock.advance(13_000)
    expect(cluster.runningOn("n2")).toEqual([])
  })

  it.for([[minute, ["plain"]], ["off", []]] as const)("follows --warm-restore %s", async ([warmRestore, later]) => {
    await using cluster = await start(1, { functions: [plain], warmRestore })
    await cluster.restart("n1")
    await cluster.clock.advance(minute - 1000)
    expect(cluster.runningOn("n1")).toEqual([])
    await cluster.clock.advance(10_000)
    expect(cluster.runningOn("n1")).toEqual(later)
  })
})

describe.runIf(process.platform === "linux").for(["n1", "n2"])("A restored instance, called through %s,", (via) => {
  const restore = async () => {
    const cluster = await start(1, { functions: [plain] })
    await cluster.restart("n1")
    await cluster.clock.advance(5000)
    await cluster.join("n2")
    const breakAll = () =>
      cluster.nodes.forEach(({ executor }) => executor.started.forEach((_) => cluster.broken.add(_)))
    return Object.assign(cluster, { breakAll, status: async () => (await cluster.call("plain", via)).status })
  }

  it("is replaced once if its first call fails", async () => {
    await using cluster = await restore()
    cluster.breakAll()
    expect([await cluster.status(), await cluster.status()]).toEqual([500, 200])
    cluster.breakAll()
    expect([await cluster.status(), await cluster.status(), cluster.starts]).toEqual([500, 500, 3])
  })

  it("stays if its first call succeeds", async () => {
    await using cluster = await restore()
    expect(await cluster.status()).toBe(200)
    cluster.breakAll()
    expect([await cluster.status(), await cluster.status(), cluster.starts]).toEqual([500, 500, 2])
  })
})

describe.runIf(process.platform === "linux")("An optional stop", () => {
  it("moves no app, no handler with a timer and none with an idle timeout to a new node", async () => {
    const functions = [1, 2, 3].flatMap((at): Array<Link.Version> => [
      { ...Fakes.manifestOf(`app${at}`), options: { runtime: "process" } },
      { ...Fakes.manifestOf(`timer${at}`), env: timer.env },
      Fakes.manifestOf(`idle${at}`, { idleMs: 60 * minute })
    ])
    await using cluster = await start(1, { functions: [...functions, plain] })
    await cluster.join("n2")
    await cluster.clock.advance(minute)
    expect([cluster.runningOn("n2"), cluster.runningOn("n1").length]).toEqual([["plain"], 9])
  })

  it("stops surplus copies: a dormant one soon, and another at its idle timeout", async () => {
    await using cluster = await start(3, { functions: [plain, timer] }, 3)
    const stop = cluster.visit(["plain", "timer"], 3000)
    await cluster.clock.advance(minute)
    expect([cluster.hostsOf("plain").length, (await listServers(cluster, "timer")).length]).toEqual([1, 1])
    await cluster.clock.advance(3.5 * minute)
    expect(cluster.hostsOf("timer")).toHaveLength(3)
    await cluster.clock.advance(minute)
    await stop()
    expect([cluster.hostsOf("timer").length, cluster.starts, cluster.failures, cluster.waited.size]).toEqual([
      1,
      6,
      [],
      0
    ])
  })

  it.for([["n1", "n2"], ["n2", "n1"]] as const)("keeps the older copy, on %s", async ([older, newer]) => {
    await using cluster = await WarmCluster.start(2, { functions: [timer] })
    await cluster.deploy(timer, older)
    await cluster.clock.advance(1000)
    const stop = cluster.visit(["timer"], 3000)
    await cluster.clock.advance(25_000)
    await cluster.deploy(timer, newer)
    await cluster.clock.advance(2 * minute)
    await stop()
    expect(await listServers(cluster, "timer")).toEqual([older])
  })

  it("keeps the copies that their load justifies", async () => {
    await using cluster = await start(2, { functions: [plain] }, 2)
    for (const { executor } of cluster.nodes.values()) Object.assign(executor.started[0] ?? {}, { utilization: 0.4 })
    const stop = cluster.visit(["plain"], 3000)
    await cluster.clock.advance(3 * minute)
    await stop()
    expect(await listServers(cluster, "plain")).toHaveLength(2)
  })

  it("brings a parked copy back if the other one is lost", async () => {
    await using cluster = await start(2, { functions: [timer] }, 2)
    await cluster.clock.advance(minute)
    const servers = await listServers(cluster, "timer")
    expect(servers).toHaveLength(1)
    await cluster.crash(servers[0] ?? "")
    await cluster.call("timer")
    expect([cluster.starts, cluster.failures, cluster.waited.size]).toEqual([2, [], 0])
  })

  it("stops a parked copy along with its function", async () => {
    await using cluster = await start(2, { functions: [timer] }, 2)
    await cluster.clock.advance(minute)
    stopFunction(cluster, "timer")
    // `shoal stop` waits for as long as a node reports the function.
    const loads = await Promise.all([...cluster.nodes.values()].map(({ connection }) => cluster.run(connection.load)))
    expect(loads.map((load) => [...load?.stopping ?? [], ...load?.pools.map(({ name }) => name) ?? []]))
      .toEqual([["timer"], ["timer"]])
    await cluster.clock.advance(2000)
    expect(cluster.warm.size).toBe(0)
  })
})

describe.runIf(process.platform === "linux")("Local placement", () => {
  const local: Link.Version = { ...Fakes.manifestOf("local"), options: { placement: "local" } }

  it("keeps a copy on each node that gets calls, for which no call waits", async () => {
    await using cluster = await start(3, { functions: [local, plain] })
    for (let round = 0; round < 12; round++) {
      for (const via of ["n1", "n2", "n2"]) for (const name of ["local", "plain"]) await cluster.call(name, via)
      await cluster.clock.advance(20_000)
    }
    expect([cluster.hostsOf("local").toSorted(), cluster.hostsOf("plain").length]).toEqual([["n1", "n2"], 1])
    expect((await cluster.call("local", "n2")).headers["x-shoal-node"]).toBe("n2")
    expect([cluster.failures, cluster.waited.size]).toEqual([[], 0])
  })

  it("gives way before an idle function, and does not return to a full node", async () => {
    const large = Fakes.manifestOf("large")
    const apps = Object.fromEntries(["local", "timer", "large"].map((name) => [name, { mb: 280, bootMs: 500 }]))
    await using cluster = await WarmCluster.start(2, { functions: [local, timer, large], apps, totalMb: 1000 })
    await cluster.deploy(local, "n1")
    await cluster.deploy(timer, "n2")
    await cluster.clock.advance(6000)
    const stop = cluster.visit(["local"], 500)
    await cluster.clock.advance(20_000)
    expect(cluster.hostsOf("local")).toHaveLength(2)

    await cluster.deploy(large, "n2")
    await cluster.clock.advance(minute)
    await stop()
    expect(["local", "timer", "large"].map((name) => cluster.hostsOf(name))).toEqual([["n1"], ["n2"], ["n2"]])
    expect([cluster.starts, cluster.failures]).toEqual([4, []])
  })
})
