import { describe, expect, it } from "vitest"
import * as Baseline from "../../../src/platform/upgrade/Baseline.ts"

const site = (port: number, error: string | null = null) => ({ subject: "https://shop.test", port, error })
const texts = (...args: Parameters<typeof Baseline.compare>) => Baseline.compare(...args).map(({ text }) => text)

describe("Baseline", () => {
  it("reports what worked before and now fails", () => {
    expect(texts([site(443)], [site(443, "timeout")])).toEqual(["https://shop.test no longer works: timeout"])
  })

  it("ignores what failed before, and what was removed", () => {
    expect(texts([site(443, "timeout")], [site(443, "timeout")])).toEqual([])
    expect(texts([site(443)], [])).toEqual([])
  })

  it("reports leaving a standard port, but not returning to it", () => {
    expect(texts([site(443)], [site(433)])).toEqual(["https://shop.test no longer answers on port 443, but on 433"])
    expect(texts([site(433)], [site(443)])).toEqual([])
    expect(texts([site(8443)], [site(9443)])).toEqual([])
  })

  it("accepts a regression by its scheme, its host or all", () => {
    const names = Baseline.compare([site(443)], [site(433)]).flatMap((each) => each.names)
    expect(["https", "shop.test", "all", "http"].map((_) => Baseline.isAccepted([_], names))).toEqual([
      true,
      true,
      true,
      false
    ])
  })
})
