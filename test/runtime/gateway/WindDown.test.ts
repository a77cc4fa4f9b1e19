import { describe, expect, it } from "@effect/vitest"
import type * as Link from "../../../src/contract/protocol/Link.ts"
import * as Clock from "../../../src/os/Clock.ts"
import * as Drain from "../../../src/runtime/gateway/Drain.ts"
import { shortStreamMs } from "../../../src/runtime/gateway/QuietMoment.ts"
import * as Fakes from "./Fakes.ts"
import * as Nodes from "./Nodes.ts"

const functions: ReadonlyArray<Link.Version> = [
  Fakes.manifestOf("page"),
  Fakes.manifestOf("slow"),
  Fakes.manifestOf("report", { timeoutMs: 200_000 }),
  { ...Fakes.manifestOf("python"), options: { runtime: "process" } },
  { ...Fakes.manifestOf("notes"), env: { EVENT_LOOP: "1" }, options: { runtime: "process", volumes: ["data"] } }
]

const start = async ({ hasVolume = false } = {}) => {
  /** `/events` never ends, `/events/MS` ends after that time, and `/MS` responds after that time. */
  const handler: Fakes.Handler = ({ url }, stream) => {
    if (!url.startsWith("/events")) {
      return void nodes.clock.setTimer(Number(url.slice(1)), () => Fakes.reply(stream, "done"))
    }
    stream.head(Fakes.bytesOf(JSON.stringify({ status: 200, headers: [["content-type", "text/event-stream"]] })))
    if (url === "/events") return
    nodes.clock.setTimer(Number(url.slice("/events/".length)), () => {
      stream.write(Fakes.bytesOf("done"))
      stream.end()
    })
  }
  const nodes = await Nodes.simulate({ functions, handler, count: 2, tuning: { sweepMs: 200 } })
  const { clock, first, network } = nodes
  const values = hasVolume ? [{ kind: "volume", name: "notes", value: { node: "n1", id: "1" } }] : []
  for (const { control } of nodes.nodes) {
    control.link.notify("catalog", { functions: [], removed: [], whole: true, values })
  }
  first.control.volumes.set("notes", "/volume")
  const sleep = (ms: number) => Clock.sleep(clock, ms)
  const failures: Array<string> = []
  const state = { closedAt: Infinity, hasEnded: false }
  void clock.until(() => !network.isListening(first.port)).then(() => state.closedAt = clock.now())
  const call = async (path: string, asking?: Nodes.Asking, node = first) => {
    const answer = await Nodes.call(node, `/function/${path}`, asking)
    if (answer.text !== "done" && !path.endsWith("events")) failures.push(`${path}: ${answer.text}`)
    return answer
  }
  /** Calls again after each response, for as long as the node accepts connections. */
  const repeat = async (path: string, pauseMs = 0, method = "GET") => {
    const answers: Array<Nodes.Answer> = []
    while (network.isListening(first.port)) {
      answers.push(await call(path, { method }))
      if (pauseMs > 0) await sleep(pauseMs)
    }
    return answers
  }
  /** `stallMs` is the time for which the socket had no reader. */
  const stop = async (isRestart = true) => {
    await sleep(100)
    const began = clock.now()
    const departure = await first.gateway.windDown({ lingerMs: 0, isRestart })
    await first.gateway.drain(0)
    state.hasEnded = true
    await clock.advance(0)
    expect(failures).toEqual([])
    return { departure, tookMs: clock.now() - began, stallMs: clock.now() - state.closedAt }
  }
  return { ...nodes, call, repeat, sleep, state, stop }
}

describe("A node that restarts", () => {
  it("keeps serving while a stream drains, and does not wait for its client's next one", async () => {
    await using site = await start()
    const visitors = [site.repeat("slow/events"), site.repeat("page/5", 1000)]
    await site.sleep(31_000)
    const { stallMs, tookMs } = await site.stop()
    expect(tookMs).toBeGreaterThanOrEqual(30_000)
    expect(tookMs).toBeLessThan(32_000 + shortStreamMs)
    expect(stallMs).toBeLessThan(100)
    await Promise.all(visitors)
  })

  it("stops between two calls of a client that sends one slow call after another", async () => {
    await using site = await start()
    const visitor = site.repeat("slow/8003")
    expect((await site.stop()).stallMs).toBeLessThan(100)
    await visitor
  })

  it("keeps serving during a long call that arrives while it winds down", async () => {
    await using site = await start()
    const calls = [site.call("slow/2000"), site.sleep(1000).then(() => site.call("report/70000"))]
    expect((await site.stop()).stallMs).toBeLessThan(100)
    await Promise.all(calls)
  })

  it("does not wait for a pause in short calls", async () => {
    await using site = await start()
    const visitors = [site.repeat("page/70"), site.repeat("page/93"), site.repeat("page/111")]
    const { stallMs, tookMs } = await site.stop()
    expect([stallMs < 200, tookMs < 3000]).toEqual([true, true])
    await Promise.all(visitors)
  })

  it("finishes slow calls that never stop overlapping, and names their function", async () => {
    await using site = await start()
    const visitors = [site.repeat("slow/10000"), site.sleep(5000).then(() => site.repeat("slow/10000"))]
    expect((await site.stop()).tookMs).toBeLessThan(2 * Drain.searchMs + 31_000)
    expect(site.first.log.filter(({ level }) => level === "warn")).toMatchObject([{ fields: { functions: "slow" } }])
    await Promise.all(visitors)
  })

  it("lets event streams finish that end by themselves", async () => {
    await using site = await start()
    const visitors = [site.repeat("slow/events/3000"), site.repeat("slow/events/2300")]
    await site.stop()
    expect((await Promise.all(visitors)).flat().filter(({ cut }) => cut)).toEqual([])
  })

  it("does not make visitors wait for endless responses to POST requests", async () => {
    await using site = await start()
    const subscribe = () => site.repeat("slow/events", 1000, "POST")
    const visitors = [subscribe(), site.sleep(13_000).then(subscribe)]
    await site.sleep(14_000)
    expect((await site.stop()).stallMs).toBeLessThan(100)
    await Promise.all(visitors)
  })

  it("is not held up by one slow call to a function that is usually fast", async () => {
    await using site = await start()
    const visitors = [site.call("page/8000"), site.repeat("page/70"), site.repeat("page/93")]
    expect((await site.stop()).tookMs).toBeLessThan(11_000)
    await Promise.all(visitors)
  })

  it("keeps an idle connection for as long as it has told the client", async () => {
    await using site = await start()
    const agent = site.first.agent({ keepAlive: true })
    await site.call("page/1", { agent })
    const stopping = site.stop()
    await site.sleep(4990)
    expect(Object.keys(agent.freeSockets)).toHaveLength(1)
    expect((await site.call("page/1", { agent, method: "POST", body: "x" })).headers.connection).toBe("close")
    expect((await stopping).stallMs).toBeLessThan(100)
  })
})

describe("A stopping node", () => {
  it.for([true, false])(
    "serves its volume to peers until its other calls have ended (restart: %s)",
    async (isRestart) => {
      await using site = await start({ hasVolume: true })
      const slow = site.call("slow/25000")
      const stopping = site.stop(isRestart)
      for (let second = 0; second < 24; second++) {
        await site.sleep(1000)
        expect((await site.call("notes/1", { method: "POST" }, site.second)).headers["x-shoal-node"]).toBe("n1")
      }
      expect(site.state.hasEnded).toBe(false)
      expect((await stopping).departure).toBe("after-drain")
      await slow
    }
  )

  it.for(["slow", "python"])("closes its own socket while a call is still running: %s", async (name) => {
    await using site = await start()
    const running = site.call(`${name}/3000`)
    const stopping = site.stop(false)
    await site.sleep(2900)
    expect(site.network.isListening(site.first.port)).toBe(false)
    await Promise.all([running, stopping])
  })
})
