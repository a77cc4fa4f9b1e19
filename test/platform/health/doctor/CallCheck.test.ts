import { describe, expect, it } from "vitest"
import * as Manifest from "../../../../src/contract/Manifest.ts"
import { Ledger } from "../../../../src/platform/health/activity/Ledger.ts"
import { Outbox } from "../../../../src/platform/health/activity/Outbox.ts"
import * as CallCheck from "../../../../src/platform/health/doctor/CallCheck.ts"
import * as Check from "../../../../src/platform/health/doctor/Check.ts"
import { CallSampler } from "../../../../src/runtime/gateway/metrics/CallSampler.ts"
import { Master, roundMs } from "../Master.ts"

type Call = readonly [result: string, ms?: number, phase?: "start" | "queue" | undefined, ending?: "succeed" | "fail"]

const ok: Call = ["ok"]
const error: Call = ["500"]

/** Three gateways that take one function's calls in turn, and the master that their samples reach. */
class Cluster {
  readonly master = new Master()
  /** The verdict after each round: `x` for a failure, `w` for a warning, and otherwise a dot. */
  verdicts = ""
  problems: ReadonlyArray<Check.Problem> = []
  version = "v1"
  /** Whether abandoned calls are running, far from their timeout. */
  isRunning = false
  options: Manifest.Manifest["options"]
  readonly #samplers = [new CallSampler(), new CallSampler(), new CallSampler()]
  readonly #ledger = new Ledger("", 0)
  #time = 0
  #calls = 0

  /** Makes a call every `everyMs`, for `seconds`. */
  run(seconds: number, everyMs: number, next: (count: number) => Call) {
    const end = this.#time + seconds * 1000
    for (let count = 0; this.#time < end; count++) {
      const [result, totalMs = 5, phase, ending] = next(count)
      if (ending !== undefined) {
        this.#samplers[0]?.work({ name: "shop", version: this.version }, "abandoned")?.[ending](this.#time)
      }
      const timing = { totalMs, startMs: phase === "start" ? totalMs : 0, execMs: phase === undefined ? totalMs : 0 }
      this.#samplers[this.#calls++ % 3]?.record(
        { name: "shop", version: this.version } as never,
        result,
        timing,
        this.#time
      )
      this.wait(everyMs / 1000)
    }
    return this
  }

  wait(seconds: number) {
    const end = this.#time + seconds * 1000
    while ((Math.floor(this.#time / roundMs) + 1) * roundMs <= end) {
      this.#time = (Math.floor(this.#time / roundMs) + 1) * roundMs
      this.#report()
    }
    this.#time = end
    return this
  }

  #report() {
    const outbox = new Outbox()
    const work = this.isRunning && this.#samplers[0]?.work({ name: "shop", version: this.version }, "abandoned")
    if (work) work.isRunning = true
    for (const sampler of this.#samplers) {
      outbox.add({ samples: sampler.take([], this.#time, (_, text) => text), hasGap: false }, this.#time)
    }
    for (const sample of outbox.take(0)?.samples ?? []) this.#ledger.add(sample, this.#time)
    this.#ledger.expire(this.#time, () => true)
    const manifest = { limits: Manifest.defaults, options: this.options } as Manifest.Manifest
    this.problems = CallCheck.examine(
      this.#ledger,
      this.#time,
      (_) => _.version === this.version ? manifest : undefined
    )
    this.verdicts += this.problems.some(Check.isFailure) ? "x" : this.problems.length > 0 ? "w" : "."
    this.master.watch(roundMs / 1000, this.problems.filter(Check.isFailure))
  }

  get message() {
    return this.problems.map(({ message }) => message).join()
  }
}

describe("a function whose callers do not wait", () => {
  const finishes: Call = ["abandoned", 3000, undefined, "succeed"]
  const hangs: Call = ["abandoned", 3000, undefined, "fail"]

  it.each([1, 30, 3600])("fails only while its calls do not finish, with one every %d seconds", (gap) => {
    const seconds = Math.max(600, 5 * gap)
    const cluster = new Cluster().run(seconds, gap * 1000, () => finishes)
    expect(cluster.verdicts).toMatch(/^\.+$/)
    cluster.run(seconds, gap * 1000, () => hangs).run(seconds, gap * 1000, () => finishes)
    expect(cluster.master.headings).toEqual(["1 failure", "1 recovery"])
  })

  it.each([1, 60])("gets a warning while none finishes within a long timeout, with one every %d seconds", (gap) => {
    const cluster = new Cluster()
    cluster.isRunning = true
    for (const call of [["abandoned", 3000], finishes, ["abandoned", 3000]] as const) {
      cluster.run(300, gap * 1000, () => call)
    }
    expect(cluster.verdicts).toMatch(/^\.{4,8}w{12,}\.{20,}w{8,}$/)
    expect(cluster.message).toContain("calls to shop have not finished")
  })

  it("fails before a long timeout if it used to respond in time", () => {
    const cluster = new Cluster().run(600, 1000, () => ok)
    cluster.isRunning = true
    expect(cluster.run(600, 1000, () => ["abandoned", 10_000]).verdicts).toMatch(/^\.+x{35,}$/)
    expect(cluster.master.headings).toEqual(["1 failure"])
  })

  it("gets a warning if some of its calls do not finish", () => {
    expect(new Cluster().run(600, 1000, (at) => at % 5 === 4 ? hangs : finishes).verdicts).toMatch(/^\.+w+$/)
  })
})

describe("a function that fails", () => {
  it("gets no warning about the same calls after its repair", () => {
    const cluster = new Cluster().run(270, 1000, (at) => at % 5 === 4 ? ok : error).run(300, 1000, () => ok)
    expect(cluster.verdicts).toMatch(/^x+\.+$/)
    expect(cluster.run(300, 1000, (at) => at % 5 === 4 ? error : ok).verdicts).toMatch(/w$/)
  })

  it("is blamed on its most frequent recent reason", () => {
    const cluster = new Cluster().run(3600, 1000, (at) => at % 4 === 3 ? ["timeout"] : ["503"])
    expect(cluster.message).toMatch(/; reason: 503$/)
    expect(cluster.run(120, 1000, (at) => at % 4 === 3 ? ["503"] : ["timeout"]).message).toMatch(/; reason: timeout$/)
  })

  it("is reported at once, however many calls succeeded before, and recovers with them", () => {
    const cluster = new Cluster().run(600, 10, () => ok).run(120, 10, () => error).run(120, 10, () => ok)
    expect(cluster.verdicts).toMatch(/^\.{40}x{8}\.{8}$/)
    expect(cluster.master.headings).toEqual(["1 failure", "1 recovery"])
  })

  it("is reported while most calls fail", () => {
    const cluster = new Cluster().run(600, 200, (at) => at % 4 === 3 ? ok : error)
    expect(cluster.verdicts).toMatch(/^x+$/)
    expect(cluster.master.headings).toEqual(["1 failure"])
  })

  it.each([320, 3600, 86_400])("is reported after three calls that are %d seconds apart, until one works", (gap) => {
    const cluster = new Cluster().run(2 * gap, gap * 1000, () => error)
    expect(cluster.master.sent).toEqual([])
    cluster.run(gap, gap * 1000, () => error)
    expect(cluster.master.lines).toEqual([expect.stringMatching(/^FAILED calls: 3 of the last 3 calls to shop failed/)])
    expect(cluster.run(gap, gap * 1000, () => ok).master.headings).toEqual(["1 failure", "1 recovery"])
  })

  it.each([2, 15, 60])("is reported in an outage of three minutes if it is called every %d seconds", (gap) => {
    const cluster = new Cluster().run(600, gap * 1000, () => ok).run(180, gap * 1000, () => error)
    expect(cluster.master.headings).toEqual(["1 failure"])
    expect(cluster.run(300, gap * 1000, () => ok).master.headings).toEqual(["1 failure", "1 recovery"])
  })

  it("stays reported after its callers have given up, until its version is replaced", () => {
    const cluster = new Cluster().run(300, 100, () => error).wait(7200)
    expect(cluster.verdicts).toMatch(/^x+$/)
    cluster.version = "v2"
    expect(cluster.wait(120).master.headings).toEqual(["1 failure", "1 recovery"])
  })

  it("is reported if it hangs and its callers leave", () => {
    const cluster = new Cluster().run(300, 2000, () => ok).run(120, 2000, () => ["abandoned", 10_000])
    expect(cluster.message).toMatch(/calls to shop got no response, and their callers left after up to 10\.0 s/)
    expect(cluster.master.headings).toEqual(["1 failure"])
  })

  it("is reported if it hangs after one slow success", () => {
    const cluster = new Cluster().run(2, 2000, () => ["ok", 6000]).run(480, 2000, () => ["abandoned", 5000])
    expect(cluster.master.headings).toEqual(["1 failure"])
  })

  it("stays reported if it hangs, and only a patient caller gets a response", () => {
    const cluster = new Cluster().run(
      1800,
      2000,
      (at) => at % 100 === 60 ? ["ok", 6000] : ["abandoned", 5000 + at % 300]
    )
    expect(cluster.master.headings).toEqual(["1 failure"])
    const rare = new Cluster().run(3600, 3_600_000, () => ["ok", 6000])
    expect(rare.run(5 * 3600, 3_600_000, () => ["abandoned", 5000]).master.headings).toEqual(["1 failure"])
  })

  it.each([1000, 600_000])("gets a warning if a third of the calls hang, one every %d ms", (gap) => {
    const cluster = new Cluster().run(Math.max(480, gap / 50), gap, (at) => at % 3 === 0 ? ["abandoned", 5000] : ok)
    expect([cluster.verdicts, cluster.message]).toEqual([
      expect.stringMatching(/^\.+w+$/),
      expect.stringContaining("got no response")
    ])
  })

  it.each([100, 5000, 60_000, 600_000])("gets only a warning if a third of the calls fail, one every %d ms", (gap) => {
    const cluster = new Cluster().run(Math.max(480, gap / 50), gap, (at) => at % 3 === 0 ? error : ok)
    expect(cluster.verdicts).toMatch(/^\.+w+$/)
    expect(cluster.run(Math.max(180, gap / 100), gap, () => ok).verdicts).toMatch(/w\.+$/)
  })
})

describe("a healthy function", () => {
  it.each([0, 3, 6])("is not reported for six malformed requests and a good one in place %d", (place) => {
    expect(new Cluster().run(0.7, 100, (at) => at === place ? ok : error).wait(900).verdicts).toMatch(/^\.+$/)
  })

  it("is not announced after a burst of errors", () => {
    const cluster = new Cluster().run(6, 100, () => error).wait(900)
    expect(cluster.verdicts).toMatch(/^x+\.+$/)
    expect(cluster.master.sent).toEqual([])
  })

  it("is not reported for the callers that leave quickly", () => {
    expect(new Cluster().run(600, 1000, () => ["abandoned", 300]).verdicts).toMatch(/^\.+$/)
  })

  it("is not reported for the visitors who leave a long poll", () => {
    const poll = (at: number): Call => at % 20 === 5 ? ["ok", 20_000] : ["abandoned", 2000 + at % 17 * 1000]
    expect(new Cluster().run(1800, 2000, poll).verdicts).toMatch(/^\.+$/)
    const declared = Object.assign(new Cluster(), { options: { connections: { streams: true } } })
    expect(declared.run(600, 2000, () => ["abandoned", 9000]).verdicts).toMatch(/^\.+$/)
  })

  it("is not slow because it has always taken seconds, or after an outage with quick errors", () => {
    const cluster = new Cluster().run(600, 1000, () => ["ok", 3000]).run(3000, 1000, () => error)
    expect(cluster.run(600, 1000, () => ["ok", 3000]).verdicts).not.toContain("w")
  })
})

describe("a function that is slow", () => {
  it.each(
    [
      [undefined, "in the function"],
      ["start", "waiting for a start"],
      ["queue", "waiting for a free instance"]
    ] as const
  )("gets a warning that names the phase %s, until it is fast again", (phase, where) => {
    const cluster = new Cluster().run(10, 10, () => ok).run(
      50,
      2000,
      () => ["ok", 2000, ...phase ? [phase] as const : []] as Call
    )
    expect(cluster.verdicts).toBe("....")
    cluster.run(7200, 2000, () => ["ok", 2000, phase] as Call)
    expect(cluster.verdicts).toMatch(/^\.{4,16}w+$/)
    expect(cluster.message).toMatch(new RegExp(`take 2\\.0 s instead of 5 ms, mostly ${where}`))
    expect(cluster.run(15, 1000, () => ok).message).toBe("")
  })

  it("gets a warning for an hour if a deploy made it so", () => {
    const cluster = new Cluster().run(300, 1000, () => ok)
    cluster.version = "v2"
    expect(cluster.run(7200, 2000, () => ["ok", 2000]).verdicts).toMatch(/^\.{20,32}w{220,245}\.+$/)
  })

  it("gets a warning if its calls are about to time out, unless it is an app that may be polled", () => {
    expect(new Cluster().run(150, 25_000, () => ["ok", 25_000]).message).toMatch(
      /take 25\.0 s.* time out after 30\.0 s/
    )
    const app = Object.assign(new Cluster(), { options: { runtime: "process" } })
    expect(app.run(600, 25_000, () => ["ok", 25_000]).verdicts).toMatch(/^\.+$/)
  })
})
