import { assert, describe, it } from "@effect/vitest"
import * as Identities from "../../../src/library/swim/Identities.ts"
import * as Member from "../../../src/library/swim/Member.ts"
import * as Prng from "../../../src/library/swim/Prng.ts"
import * as Runs from "../../../src/library/swim/Runs.ts"

describe("Runs", () => {
  it("returns the latest value after random insertions and removals", () => {
    for (let seed = 1; seed <= 20; seed++) {
      const random = Prng.make(seed)
      const runs = Runs.make()
      const model = new Map<number, number>()
      // Use a few widely spaced keys to force collisions.
      const boot = (): number => Prng.below(random, 200) * 4_294_967_296 + Prng.below(random, 3)
      for (let i = 0; i < 3000; i++) {
        const bootId = boot()
        if (Prng.float(random) < 0.5) {
          Runs.set(runs, bootId, i)
          model.set(bootId, i)
        } else {
          Runs.remove(runs, bootId)
          model.delete(bootId)
        }
        const asked = boot()
        assert.strictEqual(Runs.find(runs, asked), model.get(asked) ?? -1)
      }
      assert.strictEqual(runs.size, model.size)
      for (const [bootId, row] of model) assert.strictEqual(Runs.find(runs, bootId), row)
      assert.isAtMost(runs.rows.length, 2048)
    }
  })
})

describe("Identities", () => {
  const identity = (name: string, bootId: number, port = 1): Member.Identity => ({
    id: Member.id(name),
    bootId,
    startedAt: 1,
    address: { host: "10.0.0.1", port },
    meta: new Uint8Array(0)
  })

  it("finds the right row even if the boot ID is shared or removed", () => {
    const self = Identities.make()
    const a = Identities.retain(self, identity("a", 7))
    const moved = Identities.retain(self, identity("a", 7, 2))
    const b = Identities.retain(self, identity("b", 7))
    const rows = { a: Identities.row(self, Member.id("a")), b: Identities.row(self, Member.id("b")) }
    assert.notStrictEqual(rows.a, rows.b)
    const find = (name: string, bootId: number): number => Identities.rowOfRun(self, Member.id(name), bootId)
    assert.deepStrictEqual([find("a", 7), find("b", 7), find("a", 8), find("c", 7)], [rows.a, rows.b, rows.a, -1])
    Identities.release(self, b)
    assert.deepStrictEqual([find("a", 7), find("b", 7)], [rows.a, -1])
    Identities.release(self, a)
    assert.strictEqual(find("a", 7), rows.a)
    Identities.release(self, moved)
    assert.strictEqual(find("a", 7), -1)
  })
})
