import { describe, expect, it } from "@effect/vitest"
import type * as Link from "../../../../src/contract/protocol/Link.ts"
import * as Clock from "../../../../src/os/Clock.ts"
import * as Fakes from "../Fakes.ts"
import * as Nodes from "../Nodes.ts"

const versionOf = (letter: string): Link.Version => ({
  ...Fakes.manifestOf("app", { timeoutMs: 10_000 }),
  version: letter.repeat(64),
  options: { runtime: "process", volumes: ["data"], health: "/" }
})
const [first, second] = [versionOf("a"), versionOf("b")]

describe.each(["local", "forwarded"])("a deploy of an app with a volume, for %s visitors", (route) => {
  const start = async () => {
    /** `/events` never ends, and `/wait/MS` responds after that time. */
    const handler: Fakes.Handler = ({ url }, stream) => {
      if (url !== "/events") return void nodes.clock.setTimer(Number(url.slice(6)), () => Fakes.reply(stream, "done"))
      stream.head(Fakes.bytesOf(JSON.stringify({ status: 200, headers: [["content-type", "text/event-stream"]] })))
    }
    const nodes = await Nodes.simulate({ functions: [first], handler, count: 2, tuning: { sweepMs: 100 } })
    const values = [{ kind: "volume", name: "app", value: { node: "n1", id: "1" } }]
    for (const { control } of nodes.nodes) {
      control.link.notify("catalog", { functions: [], removed: [], whole: true, values })
    }
    nodes.first.control.volumes.set("app", "/volume")
    nodes.push()
    const { now } = nodes.clock
    const sleep = (ms: number) => Clock.sleep(nodes.clock, ms)
    const call = (path: string, method = "GET") =>
      Nodes.call(route === "local" ? nodes.first : nodes.second, `/function/app${path}`, { method })
    expect((await call("/wait/0")).text).toBe("done")
    /** Deploys while a visitor requests a page every 250 ms. Returns how long the deploy and the slowest page took. */
    const deploy = async () => {
      await sleep(100)
      const began = now()
      const check = nodes.first.control.check(second)
      let tookMs: number | undefined
      void check.result.then((result) => {
        expect(result._tag).toBe("Started")
        nodes.cluster.functions = [Fakes.functionOf(second)]
        nodes.push()
        tookMs = now() - began
      })
      const waits: Array<Promise<number>> = []
      for (; tookMs === undefined && waits.length < 100; await sleep(250)) {
        const askedAt = now()
        waits.push(call("/wait/0").then(({ status }) => status === 200 ? now() - askedAt : Infinity))
      }
      expect(nodes.first.executor.started.map(({ stopped }) => stopped === undefined)).toEqual([false, true])
      return { tookMs: tookMs ?? Infinity, waitedMs: Math.max(...await Promise.all(waits)) }
    }
    return { ...nodes, call, deploy, sleep }
  }

  it("closes event streams at once", async () => {
    await using site = await start()
    const stream = site.call("/events")
    const { tookMs, waitedMs } = await site.deploy()
    expect([tookMs < 500, waitedMs < 500, (await stream).cut]).toEqual([true, true, true])
  })

  it("keeps serving while a slow call finishes", async () => {
    await using site = await start()
    const slow = site.call("/wait/6000", "POST")
    expect((await site.deploy()).waitedMs).toBeLessThan(1500)
    expect((await slow).text).toBe("done")
  })

  it("hands long polls to the new version if there is never a quiet moment", async () => {
    await using site = await start()
    const polls: Array<Promise<Nodes.Answer>> = []
    const poll = () => void polls.push(site.call("/wait/4500"))
    poll()
    const stop = Clock.repeat(site.clock, 2000, poll)
    const { waitedMs } = await site.deploy()
    stop()
    expect(waitedMs).toBeLessThan(3500)
    expect(new Set((await Promise.all(polls)).map(({ status }) => status))).toEqual(new Set([200]))
  })
})
