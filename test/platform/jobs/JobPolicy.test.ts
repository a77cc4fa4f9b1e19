import { describe, expect, it } from "@effect/vitest"
import * as Manifest from "../../../src/contract/Manifest.ts"
import type { Jobs } from "../../../src/contract/options/Jobs.ts"
import * as JobPolicy from "../../../src/platform/jobs/JobPolicy.ts"

const settings = (jobs: Jobs, limits: Manifest.PartialLimits = {}) => ({
  limits: Manifest.withDefaults(limits),
  options: { jobs }
})

describe("JobPolicy", () => {
  it("leaves capacity for synchronous calls unless the concurrency is explicit", () => {
    expect(JobPolicy.concurrency(settings({}))).toBe(64)
    expect(JobPolicy.concurrency(settings({}, { concurrency: 1 }))).toBe(3)
    expect(JobPolicy.concurrency(settings({}, { concurrency: 1, instances: 1 }))).toBe(1)
    expect(JobPolicy.concurrency(settings({ concurrency: 200 }))).toBe(200)
  })

  it("doubles the backoff up to an hour, and gives up after the last attempt", () => {
    const after = (attempt: number, jitter = 0) =>
      JobPolicy.onFailure(settings({ attempts: 100 }), { attempt, jitter }, "failed")
    expect([after(1), after(2), after(4, 1), after(99)]).toMatchObject(
      [1000, 2000, 12_000, 3_600_000].map((delayMs) => ({ _tag: "Retry", delayMs }))
    )
    expect(after(100)).toEqual({ _tag: "Dead", message: "failed" })
  })

  it("retries only temporary statuses, and honors Retry-After", () => {
    const outcome = (status: number, retryAfter?: string) =>
      JobPolicy.onResponse(settings({}), { attempt: 1, jitter: 0 }, { status, retryAfter })
    expect([200, 204, 308, 400, 404, 408, 429, 500, 503].map((status) => outcome(status)._tag).join(" "))
      .toBe("Done Done Dead Dead Dead Retry Retry Retry Retry")
    expect(outcome(429, "90")).toMatchObject({ delayMs: 90_000 })
    expect(outcome(503, "86400")).toMatchObject({ delayMs: 86_400_000 })
    expect(outcome(503, "9".repeat(400))).toMatchObject({ delayMs: JobPolicy.maxDelayMs })
    expect(outcome(503, "Fri, 02 Jan 1970 00:00:00 GMT")).toMatchObject({ delayMs: 86_400_000 })
    expect(outcome(429, "soon")).toMatchObject({ delayMs: 1000 })
  })

  it("allows callbacks only to the listed hosts and ports", () => {
    const allowed = settings({ callbackHosts: ["hooks.test", "*.any.test", "api.test:8443", "tls.test:443"] })
    const isAllowed = (url: string) => JobPolicy.refuseCallback(allowed, url) === undefined
    const good = [
      "http://HOOKS.test/a?b",
      "https://hooks.test:443",
      "http://a.any.test",
      "https://api.test:8443",
      "https://tls.test"
    ]
    const bad = [
      "http://hooks.test:81",
      "http://hooks.test.other.test",
      "http://hooks.test@other.test",
      "http://user:password@hooks.test",
      "http://any.test",
      "http://a.b.any.test",
      "http://a.any.test:81",
      "https://api.test",
      "http://tls.test",
      "ftp://hooks.test",
      "hooks.test"
    ]
    expect(good.filter((url) => !isAllowed(url))).toEqual([])
    expect(bad.filter(isAllowed)).toEqual([])
    expect(JobPolicy.refuseCallback(settings({}), "http://hooks.test")).toContain("--callback-host hooks.test")
  })
})
