import { assert, describe, it } from "@effect/vitest"
import * as Leases from "../../../../src/library/cluster/routing/Leases.ts"
import * as Member from "../../../../src/library/swim/Member.ts"

const run = (id: string) => ({ id: Member.id(id), bootId: 1 })
const [a, b] = [run("a"), run("b")]
const alive = () => true

describe("Leases", () => {
  it("grants one lease and refers other nodes to its holder", () => {
    const leases = Leases.make()
    assert.deepStrictEqual(Leases.acquire(leases, "f", a, 0, alive), { _tag: "Granted" })
    assert.deepStrictEqual(Leases.acquire(leases, "f", b, 1, alive), { _tag: "Wait", holder: a })
    assert.deepStrictEqual(Leases.acquire(leases, "f", a, 2, alive), { _tag: "Granted" })
    assert.deepStrictEqual(Leases.acquire(leases, "g", b, 3, alive), { _tag: "Granted" })
  })

  it("reassigns a lease after 300 ms plus a 100 ms grace period", () => {
    const leases = Leases.make()
    Leases.acquire(leases, "f", a, 0, alive)
    assert.isTrue(Leases.renew(leases, "f", a, 200))
    assert.strictEqual(Leases.acquire(leases, "f", b, 499, alive)._tag, "Wait")
    assert.strictEqual(Leases.acquire(leases, "f", b, 700, alive)._tag, "Wait")
    assert.strictEqual(Leases.acquire(leases, "f", b, 799, alive)._tag, "Wait")
    assert.strictEqual(Leases.acquire(leases, "f", b, 800, alive)._tag, "Granted")
  })

  it("passes a lease to the first node that renews it", () => {
    const leases = Leases.make()
    Leases.acquire(leases, "f", a, 0, alive)
    assert.isTrue(Leases.renew(leases, "f", b, 100))
    assert.isFalse(Leases.renew(leases, "f", a, 110))
    assert.deepStrictEqual(Leases.acquire(leases, "f", a, 399, alive), { _tag: "Wait", holder: b })
  })

  it("skips the grace period for a long-expired lease", () => {
    const leases = Leases.make()
    Leases.acquire(leases, "f", a, 0, alive)
    assert.strictEqual(Leases.acquire(leases, "f", b, 600, alive)._tag, "Granted")
  })

  it("reassigns a lease immediately if its holder releases it or leaves", () => {
    const leases = Leases.make()
    Leases.acquire(leases, "f", a, 0, alive)
    Leases.end(leases, "f", b)
    assert.strictEqual(Leases.acquire(leases, "f", b, 1, alive)._tag, "Wait")
    Leases.end(leases, "f", a)
    assert.strictEqual(Leases.acquire(leases, "f", b, 1, alive)._tag, "Granted")
    assert.strictEqual(Leases.acquire(leases, "f", a, 2, (r) => r.id !== "b")._tag, "Granted")
  })

  it("allows every start once the table is full", () => {
    const leases = Leases.make()
    for (let i = 0; i < Leases.maxLeases; i++) Leases.acquire(leases, `f${i}`, a, 0, alive)
    assert.strictEqual(Leases.acquire(leases, "one more", a, 1, alive)._tag, "Granted")
    assert.strictEqual(leases.size, Leases.maxLeases)
    Leases.acquire(leases, "later", a, 301, alive)
    assert.strictEqual(leases.size, 1)
  })
})
