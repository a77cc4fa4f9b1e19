import { assert, describe, it } from "@effect/vitest"
import * as Registrations from "../../../../src/library/cluster/routing/Registrations.ts"
import * as Member from "../../../../src/library/swim/Member.ts"

const run = (id: string) => ({ id: Member.id(id), bootId: 1 })

const versions = (entries: ReadonlyArray<{ readonly version: string }>): Array<string> => entries.map((e) => e.version)

/** Responds to the batch in flight. */
const answer = (own: Registrations.Registrations, live: number | undefined, now: number): void =>
  Registrations.answered(own, own.inFlight?.entries ?? [], live, now)

describe("Registrations", () => {
  it("sends each change once with an increasing counter, one request at a time", () => {
    const own = Registrations.make(run("a"))
    assert.strictEqual(Registrations.change(own, "f", true, 0)?.counter, 1)
    assert.isUndefined(Registrations.change(own, "f", true, 0))
    assert.deepStrictEqual(versions(Registrations.take(own, 0)), ["f"])
    assert.strictEqual(Registrations.change(own, "g", true, 1)?.counter, 2)
    assert.deepStrictEqual(Registrations.take(own, 1), [])
    answer(own, 1, 2)
    assert.deepStrictEqual(versions(Registrations.take(own, 2)), ["g"])
    answer(own, 2, 3)
    assert.strictEqual(own.sendAt, Number.POSITIVE_INFINITY)
  })

  it("retries with a backoff capped at one second", () => {
    const own = Registrations.make(run("a"))
    Registrations.change(own, "f", true, 0)
    let now = 0
    const pauses: Array<number> = []
    for (let i = 0; i < 6; i++) {
      assert.deepStrictEqual(versions(Registrations.take(own, now)), ["f"])
      answer(own, undefined, now)
      pauses.push(own.sendAt - now)
      now = own.sendAt
    }
    assert.deepStrictEqual(pauses, [100, 200, 400, 800, 1000, 1000])
  })

  it("keeps a change pending if it was made during a request", () => {
    const own = Registrations.make(run("a"))
    Registrations.change(own, "f", true, 0)
    Registrations.take(own, 0)
    Registrations.change(own, "f", false, 1)
    answer(own, 1, 2)
    assert.deepStrictEqual(Registrations.take(own, 2).map((e) => e.live), [false])
  })

  it("resends all entries in a new reign and ignores the old master's response", () => {
    const own = Registrations.make(run("a"))
    for (const version of ["f", "g"]) Registrations.change(own, version, true, 0)
    Registrations.change(own, "g", false, 0)
    const former = Registrations.take(own, 0)
    Registrations.renew(own, 300, 1)
    Registrations.answered(own, former, 1, 1)
    assert.deepStrictEqual(versions(Registrations.take(own, 1)), ["f", "g"])
    answer(own, 1, 2)
    assert.deepStrictEqual(Registrations.take(own, 299), [])
    assert.deepStrictEqual(versions(Registrations.take(own, 300)), ["f", "g"])
    answer(own, 1, 301)
    assert.strictEqual(Registrations.nextWake(own), Number.POSITIVE_INFINITY)
  })

  it("does not resend acknowledged entries before the scheduled renewal", () => {
    const own = Registrations.make(run("a"))
    for (const version of ["f", "g"]) Registrations.change(own, version, true, 0)
    Registrations.take(own, 0)
    answer(own, 2, 1)
    Registrations.change(own, "h", true, 10)
    Registrations.renew(own, 300, 10)
    assert.deepStrictEqual(versions(Registrations.take(own, 10)), ["h"])
    answer(own, 1, 11)
    assert.strictEqual(Registrations.nextWake(own), 300)
    assert.strictEqual(Registrations.acknowledged(own), 0)
  })

  it("settles when a renewal is due while all entries are in flight", () => {
    const own = Registrations.make(run("a"))
    Registrations.change(own, "f", true, 0)
    Registrations.renew(own, 5, 0)
    Registrations.take(own, 0)
    assert.deepStrictEqual(Registrations.take(own, 5), [])
    answer(own, 1, 6)
    assert.strictEqual(Registrations.nextWake(own), Number.POSITIVE_INFINITY)
  })

  it("resends all entries on a count mismatch, at most every 5 s", () => {
    const own = Registrations.make(run("a"))
    Registrations.change(own, "f", true, 0)
    Registrations.take(own, 0)
    answer(own, 0, 1)
    assert.deepStrictEqual(versions(Registrations.take(own, 1)), ["f"])
    answer(own, 0, 2)
    assert.deepStrictEqual(Registrations.take(own, 100), [])
  })

  it("limits the batch size and retained withdrawals", () => {
    const own = Registrations.make(run("a"))
    for (let i = 0; i < 3000; i++) Registrations.change(own, `f${i}`, true, 0)
    const seen = new Set<string>()
    for (let call = 0; call < 3; call++) {
      const entries = Registrations.take(own, call)
      assert.strictEqual(entries.length, Registrations.maxBatch)
      for (const entry of entries) seen.add(entry.version)
      answer(own, seen.size, call)
    }
    assert.strictEqual(seen.size, 3000)
    for (let i = 0; i < 3000; i++) Registrations.change(own, `f${i}`, false, 10)
    for (let call = 0; call < 3; call++) {
      Registrations.take(own, 10 + call)
      answer(own, 0, 10 + call)
    }
    assert.isAtMost(own.own.size, Registrations.maxWithdrawn)
  })

  it("resends after a 3 s timeout and ignores the late response", () => {
    const own = Registrations.make(run("a"))
    Registrations.change(own, "f", true, 0)
    const lost = Registrations.take(own, 0)
    assert.strictEqual(Registrations.nextWake(own), 3000)
    assert.deepStrictEqual(Registrations.take(own, 3000), [])
    const again = Registrations.take(own, Registrations.nextWake(own))
    assert.deepStrictEqual(versions(again), ["f"])
    Registrations.answered(own, lost, 1, 3200)
    assert.strictEqual(Registrations.acknowledged(own), 0)
    Registrations.answered(own, again, 1, 3300)
    assert.strictEqual(Registrations.acknowledged(own), 1)
  })
})
