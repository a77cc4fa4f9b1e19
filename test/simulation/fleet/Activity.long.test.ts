/** Follows calls from the gateways of a simulated cluster to the master's record, and on to the webhook. */
import { describe, expect, it } from "vitest"
import { Watched } from "./Watched.ts"

describe("the functions' record", () => {
  it("sums the calls of all tiers exactly, whatever the clocks say, and every node can read it", () => {
    using fleet = new Watched(20, ["shop", "mail", "idle"])
    fleet.world.runFor(400_000)
    fleet.machine(5).skew.offset += 86_400_000
    fleet.machine(1).skew.offset -= 3_600_000
    fleet.traffic(120, 1, "shop/ok", "mail/500")
    fleet.world.runFor(45_000)
    for (const reader of [1, 2, 5, 20]) {
      const { functions, totals } = fleet.ranking(reader)
      expect(totals).toMatchObject({ calls: 240, errors: 120, failing: 1, partial: null })
      expect(functions.map(({ activity, name }) => `${name} ${activity.calls}`)).toEqual([
        "mail 120",
        "shop 120",
        "idle 0"
      ])
    }
    expect(fleet.take().filter((line) => line.includes("calls"))).toEqual([
      expect.stringMatching(/^FAILED calls: .* to mail/)
    ])
  })

  it("survives a restart of every node in turn, and says that it may lack calls", () => {
    using fleet = new Watched(3, ["shop"])
    fleet.world.runFor(400_000)
    fleet.traffic(30, 1, "shop/ok")
    fleet.world.runFor(35_000)
    for (const machine of [1, 2, 3]) {
      fleet.restart(machine)
      fleet.world.runFor(20_000)
    }
    expect(fleet.ranking(2).totals).toMatchObject({ calls: 30, partial: expect.stringMatching(/a node stopped/) })
    fleet.world.runFor(400_000)
    expect(fleet.ranking(2).totals).toMatchObject({ calls: 0, partial: null })
    expect(fleet.take()).toEqual([])
  })

  it.each([1, 3])(
    "keeps an hourly function's failure open when the master of %d crashes, until a call works",
    (size) => {
      using fleet = new Watched(size, ["report"])
      fleet.traffic(1200, 400, "report/500")
      expect(fleet.take()).toEqual([expect.stringMatching(/^FAILED calls: 3 of the last 3 calls to report/)])
      fleet.crash([1])
      fleet.world.runFor(20_000)
      fleet.start(1)
      fleet.traffic(400, 400, "report/500")
      expect(fleet.take()).toEqual([])
      fleet.traffic(200, 200, "report/ok")
      expect(fleet.take()).toEqual([expect.stringMatching(/^RECOVERED calls/)])
    }
  )

  it("ends a failure with its version, and does not bring it back with a rollback", () => {
    using fleet = new Watched(3, ["shop"])
    fleet.traffic(120, 2, "shop/500")
    fleet.deploy(1, "shop", "fixed")
    fleet.world.runFor(120_000)
    fleet.command("/system/functions/shop/rollback", {})
    fleet.world.runFor(120_000)
    expect(fleet.take().map((line) => line.split(" ")[0])).toEqual(["FAILED", "RECOVERED"])
    expect(fleet.doctor()).not.toContain("calls")
  })

  it("reports a function that fails through only one node", () => {
    using fleet = new Watched(3, ["shop"])
    for (let second = 0; second < 120; second++) {
      for (const machine of [3, 2, 1]) fleet.request(machine, `/count/shop/${machine === 3 ? 500 : "ok"}`)
      fleet.world.runFor(1000)
    }
    expect(fleet.take()).toEqual([expect.stringMatching(/^FAILED calls: n3: .* to shop failed/)])
    expect(fleet.ranking(2)).toMatchObject({ functions: [{ activity: { health: "failing" } }], totals: { failing: 1 } })
    fleet.traffic(180, 1, "shop/ok")
    expect(fleet.ranking(2).totals.failing).toBe(0)
  })

  it("is quiet about visitors who leave a long poll through one node, and sees a recovery through another", () => {
    using fleet = new Watched(3, ["poll", "shop"])
    for (let round = 0; round < 36; round++) {
      fleet.request(1, "/count/poll/ok/20000")
      fleet.request(2, "/count/poll/abandoned/5000")
      fleet.request(round < 12 ? 2 : 1, `/count/shop/${round < 12 ? 500 : "ok"}`)
      fleet.world.runFor(10_000)
    }
    expect(fleet.take()).toEqual([
      expect.stringMatching(/^FAILED .* shop/),
      expect.stringMatching(/^RECOVERED .* shop/)
    ])
  })

  it("sums the calls of 5,000 functions exactly", () => {
    const names = Array.from({ length: 5000 }, (_, at) => `f${at}`)
    using fleet = new Watched(2, names)
    fleet.traffic(120, 20, `${names.slice(1).join()}/ok`, "f0/500")
    fleet.world.runFor(45_000)
    const { functions: [first], totals } = fleet.ranking(2)
    expect([first?.name, totals]).toMatchObject(["f0", { calls: 30_000, errors: 6, failing: 1, partial: null }])
    expect(fleet.take()).toEqual([expect.stringMatching(/^FAILED calls: .* to f0 failed/)])
  })

  it("groups the notifications of 500 failing functions, and still announces one more", () => {
    const names = Array.from({ length: 501 }, (_, at) => `f${at}`)
    using fleet = new Watched(3, names)
    const failing = `${names.slice(1).join()}/500`
    fleet.traffic(150, 10, failing)
    const counts = fleet.notifications.splice(0).map((text) => Number(/(\d+) failures/.exec(text)?.[1]))
    expect(counts.length).toBeLessThan(3)
    expect(counts.reduce((sum, count) => sum + count)).toBe(500)
    expect(fleet.ranking(3).totals).toMatchObject({ errors: 7500, failing: 500 })
    fleet.restart(1)
    fleet.traffic(150, 10, failing, "f0/500")
    expect(fleet.take()).toEqual([expect.stringMatching(/^FAILED calls: .* to f0 failed/)])
  })
})

it.each([[1, 2, 3], [3, 2, 1], [2, 1, 3]])(
  "keeps the record while nodes %d, %d and %d restart within seconds",
  (...order) => {
    using fleet = new Watched(3, ["shop"])
    fleet.traffic(60, 60, "shop/500")
    for (const machine of [...order, ...order]) {
      fleet.restart(machine)
      fleet.world.runFor(500)
    }
    fleet.world.runFor(30_000)
    expect(JSON.parse(fleet.request(2, "/system/functions/shop/activity").body).lastCalls).toMatchObject([{
      result: "500"
    }])
  }
)
