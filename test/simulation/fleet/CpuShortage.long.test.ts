import { describe, expect, it } from "vitest"
import { Watched } from "./Watched.ts"

describe("a node that is short of CPU", () => {
  it("gets a warning for as long as that lasts", () => {
    using fleet = new Watched(3)
    fleet.shortOfCpu.add(2)
    fleet.world.runFor(120_000)
    expect(fleet.log.join("\n")).toMatch(/n2 Warn problem detected .*short of CPU/)
    expect(fleet.doctor()).toMatch(/^warn cpu: n2: .* 90% of the time$/m)
    expect(fleet.take()).toEqual([])
    fleet.shortOfCpu.clear()
    fleet.world.runFor(30_000)
    expect(fleet.doctor()).not.toContain("cpu")
  })

  it("slows an upgrade down, but does not prevent it", () => {
    using fleet = new Watched(3)
    const upgrade = (version: string): number => {
      fleet.releases.push(version)
      fleet.command("/system/release", { action: "apply", version })
      const isUpgraded = (machine: number) =>
        fleet.request(machine, "/system/release").body.includes(`"running":"${version}"`)
      return fleet.everywhere("upgrade", isUpgraded, [1, 2, 3], 300_000)
    }
    expect(upgrade("1.1.0")).toBeLessThan(60_000)
    fleet.world.runFor(30_000)
    fleet.shortOfCpu.add(2)
    expect(upgrade("1.2.0")).toBeGreaterThan(170_000)
    expect(fleet.log.join("\n")).toContain(`short of CPU {"nodes":"n2"`)
  })

  it.each([{ lastsMs: 10_000, delayMs: 10_000 }, { lastsMs: 100_000, delayMs: 60_000 }])(
    "delays a rolling restart by $delayMs ms if that lasts $lastsMs ms",
    ({ delayMs, lastsMs }) => {
      using fleet = new Watched(3)
      fleet.shortOfCpu.add(2)
      const began = fleet.world.now
      const request = fleet.send(1, "/system/baseline", { node: "n3", functions: [] })
      const tookMs = fleet.until("allow the restart", () => {
        if (fleet.world.now - began >= lastsMs) fleet.shortOfCpu.clear()
        return request?.pollUnsafe() !== undefined
      })
      expect(tookMs).toBeGreaterThanOrEqual(delayMs)
      expect(tookMs).toBeLessThan(delayMs + 5000)
    }
  )
})
