import { describe, expect, it } from "@effect/vitest"
import * as AcmeError from "../../../src/platform/certificates/acme/AcmeError.ts"
import type { Certificate } from "../../../src/platform/certificates/CertificateRecord.ts"
import * as CertificateStatus from "../../../src/platform/certificates/CertificateStatus.ts"
import type * as OrderRecord from "../../../src/platform/certificates/OrderRecord.ts"
import * as Renewal from "../../../src/platform/certificates/Renewal.ts"
import * as CertificateCheck from "../../../src/platform/health/doctor/CertificateCheck.ts"
import * as Findings from "../../../src/platform/health/doctor/Findings.ts"

const hour = 3_600_000
const day = 24 * hour
const directory = "https://ca.test/dir"
const host = "www.shop.test"
const manual: Certificate = { chain: "", key: "", issuer: "Test", installedAt: 0, expiresAt: 90 * day }
const automatic: Certificate = { ...manual, directory }
const failure = { directory, message: "refused", count: 1, retryAt: 70 * day }
const master: Renewal.Viewpoint = { directory, now: failure.retryAt - 1, isMaster: true, peers: new Set(["b"]) }

const snapshot = (certificates: Record<string, Certificate>, order?: OrderRecord.State): Renewal.Snapshot => ({
  wanted: new Set([host, "*.other.test", "app.localhost"]),
  certificates: new Map(Object.entries(certificates)),
  orders: new Map(order && [[host, { ...order, host, revision: 1, updatedAt: day }]])
})

describe("Renewal", () => {
  it.each<[string, Renewal.Snapshot, number]>([
    ["at once without a certificate", snapshot({ "*.test": manual }), 0],
    ["after two thirds of the lifetime", snapshot({ [host]: automatic }), 60 * day],
    ["when the CA suggests", snapshot({ [host]: { ...automatic, renewAt: 10 * day } }), 10 * day],
    [
      "with a quarter of the lifetime left at the latest",
      snapshot({ [host]: { ...automatic, renewAt: 89 * day } }),
      67.5 * day
    ],
    ["on request", snapshot({ [host]: automatic }, { requested: true }), 0],
    ["after the backoff", snapshot({ [host]: automatic }, { failure }), 70 * day],
    ["at once if the owner is gone", snapshot({ [host]: automatic }, { owner: "c" }), 0],
    ["when a live owner has stalled", snapshot({}, { owner: "b" }), day + 2 * Renewal.attemptMs],
    ["never over an operator's wildcard", snapshot({ "*.shop.test": manual }, { requested: true }), Infinity]
  ])("orders %s", (_, state, at) => expect(Renewal.dueAt(state, host, master)).toBe(at))

  it("does not wait for times that a wrong clock stored", () => {
    const [now, later] = [day / 2, 365 * day]
    for (
      const state of [
        snapshot({ [host]: automatic }, { failure: { ...failure, retryAt: now + hour } }),
        snapshot({ [host]: automatic }, { failure: { ...failure, count: 99, retryAt: later, limitedUntil: later } }),
        snapshot({ [host]: automatic }, { owner: "b" }),
        snapshot({ [host]: { ...automatic, installedAt: 80 * day } })
      ]
    ) expect(Renewal.dueAt(state, host, { ...master, now })).toBeLessThanOrEqual(now)
    expect(Renewal.limitedUntil({ ...failure, limitedUntil: later }, now)).toBe(0)
  })

  it("waits for every retry time that a correct clock stores", () => {
    for (const reason of ["rejected", "unavailable"] as const) {
      for (const retryAfterMs of [undefined, 1, 3 * day, 30 * day]) {
        let last: OrderRecord.Failure | undefined
        for (let count = 0; count < 10; count++) {
          last = Renewal.fail(last, { reason, message: "", retryAfterMs }, { directory, now: Renewal.maxSkewMs })
          expect(Renewal.dueAt(snapshot({}, { failure: last }), host, { ...master, now: 0 })).toBe(last.retryAt)
        }
      }
    }
  })

  it("never orders for wildcards, local names or hosts without a domain", () => {
    for (const other of ["*.other.test", "a.other.test", "app.localhost", "unknown.test"]) {
      expect(Renewal.dueAt(snapshot({}), other, master)).toBe(Infinity)
    }
  })

  it("lets only the master switch to another CA", () => {
    const state = snapshot({ [host]: automatic }, { failure })
    const moved = { ...master, directory: "https://new.test/dir" }
    expect(Renewal.dueAt(state, host, moved)).toBe(0)
    expect(Renewal.dueAt(state, host, { ...moved, isMaster: false })).toBe(failure.retryAt)
  })

  it("fails validation at most five times in the first hour, and keeps trying every six hours", () => {
    const attempts = [0]
    let last: OrderRecord.Failure | undefined
    while (attempts.length < 2000) {
      last = Renewal.fail(last, { reason: "rejected", message: "" }, { directory, now: last?.retryAt ?? 0 })
      attempts.push(last.retryAt)
    }
    expect(attempts.filter((at) => at < hour)).toHaveLength(5)
    expect(Number(attempts.at(-1)) - Number(attempts.at(-2))).toBe(6 * hour)
  })

  it.each([
    [429, "7200", 2 * hour],
    [429, "Thu, 01 Jan 1970 03:00:00 GMT", 3 * hour],
    [429, "soon", hour],
    [429, "9".repeat(400), 7 * day],
    [503, "600", 600_000],
    [503, undefined, 10_000]
  ])("waits after status %d with Retry-After %s", (status, header, retryAt) => {
    const error = AcmeError.fromResponse({ status, headers: { "retry-after": header }, data: "<html>" }, 0)
    expect(Renewal.fail(undefined, error, { directory, now: 0 }).retryAt).toBe(retryAt)
  })
})

describe("CertificateStatus", () => {
  const list = (state: Renewal.Snapshot, now: number, hasAcme = true) =>
    CertificateStatus.list(state, { now, hasAcme, unreadable: new Set() })

  it.each<[string, Renewal.Snapshot, number, string | undefined]>([
    ["pending", snapshot({}), 0, undefined],
    ["failed", snapshot({}, { failure }), 0, "cert renew"],
    ["valid", snapshot({ [host]: automatic }), 74 * day, undefined],
    ["valid", snapshot({ [host]: automatic }, { failure }), 61 * day, "cert renew"],
    ["expiring", snapshot({ [host]: automatic }), 76 * day, "cert renew"],
    ["expiring", snapshot({ "*.shop.test": manual }), 77 * day, "cert add"],
    ["expired", snapshot({ [host]: manual }, { failure }), 90 * day, "cert add"]
  ])("reports %s", (status, state, now, remedy) => {
    const own = list(state, now).filter((each) => each.host === host)
    expect(own).toMatchObject([{ status }])
    expect(Findings.of(CertificateCheck.examine(own))).toMatchObject([
      remedy === undefined ? { isWell: true } : { isWell: false, remedy: expect.stringContaining(remedy) }
    ])
  })

  it("counts ACME as off only if every node says so", () => {
    const [off, on] = [{ settings: { "acme-email": "" } }, { settings: { "acme-email": "ops@shop.test" } }]
    const [worker, old] = [{ settings: {} }, {}]
    expect([[off, worker], [off, on], [off, old], [worker]].map(CertificateCheck.isAcmeOff))
      .toEqual([true, false, false, false])
  })

  it("explains missing certificates, and ignores unused ones", () => {
    expect(list(snapshot({ "old.test": automatic }), 100 * day, false)).toMatchObject([
      { host: "*.other.test", status: "missing", remedy: expect.stringMatching(/Wildcard.*cert add/) },
      { host: "old.test", status: "expired", inUse: false, remedy: null },
      { host, status: "missing", remedy: expect.stringContaining("--acme-email") }
    ])
  })
})
