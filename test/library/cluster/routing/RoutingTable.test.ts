import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as RoutingTable from "../../../../src/library/cluster/routing/RoutingTable.ts"
import * as Member from "../../../../src/library/swim/Member.ts"

const Entries = Schema.Array(Schema.Struct({
  version: Schema.Literals(["f", "g"]),
  node: Schema.Literals(["a", "b"]),
  bootId: Schema.Literals([1, 2]),
  counter: Schema.Literals([1, 2, 3]),
  live: Schema.Boolean
}))
const toEntries = (list: typeof Entries.Type): Array<RoutingTable.Entry> =>
  list.map((entry) => ({ ...entry, node: Member.id(entry.node) }))

const tableOf = (...lists: ReadonlyArray<ReadonlyArray<RoutingTable.Entry>>): RoutingTable.RoutingTable => {
  const table = RoutingTable.make()
  for (const list of lists) RoutingTable.mergeAll(table, list)
  return table
}

const contents = (table: RoutingTable.RoutingTable): Array<string> =>
  RoutingTable.entries(table).map((e) => `${e.version} ${e.node} ${e.bootId} ${e.counter} ${e.live}`).sort()

const entry = (version: string, node: string, counter = 1, live = true, bootId = 1): RoutingTable.Entry => ({
  version,
  node: Member.id(node),
  bootId,
  counter,
  live
})

const all = () => true

describe("RoutingTable", () => {
  it.effect.prop("merging is commutative", [Entries, Entries], ([x, y]) =>
    Effect.sync(() => {
      const [a, b] = [toEntries(x), toEntries(y)]
      assert.deepStrictEqual(contents(tableOf(a, b)), contents(tableOf(b, a)))
    }))

  it.effect.prop("merging is associative", [Entries, Entries, Entries], ([x, y, z]) =>
    Effect.sync(() => {
      const [a, b, c] = [toEntries(x), toEntries(y), toEntries(z)]
      const left = tableOf(RoutingTable.entries(tableOf(a, b)), c)
      const right = tableOf(a, RoutingTable.entries(tableOf(b, c)))
      assert.deepStrictEqual(contents(left), contents(right))
    }))

  it.effect.prop(
    "tracks where each version is live across merges and erasures",
    [Entries],
    ([x]) =>
      Effect.sync(() => {
        const table = tableOf(toEntries(x))
        const check = (): void => {
          for (const version of ["f", "g"]) {
            const expected = RoutingTable.entries(table).filter((one) => one.live && one.version === version)
            assert.sameMembers([...RoutingTable.live(table, version)], expected)
            assert.strictEqual(table.versions.has(version), expected.length > 0)
            assert.strictEqual(RoutingTable.nodes(table, version, all).length, expected.length)
          }
        }
        check()
        for (const run of RoutingTable.runs(table)) {
          RoutingTable.erase(table, run)
          check()
        }
      })
  )

  it.effect.prop("merging is idempotent and reports only what changed", [Entries], ([x]) =>
    Effect.sync(() => {
      const a = toEntries(x)
      const table = tableOf(a)
      const before = contents(table)
      assert.deepStrictEqual(RoutingTable.mergeAll(table, a), [])
      assert.deepStrictEqual(contents(table), before)
    }))

  it.effect.prop(
    "R5: the digest is equal exactly when the contents are",
    [Entries, Entries],
    ([x, y]) =>
      Effect.sync(() => {
        const [a, b] = [tableOf(toEntries(x)), tableOf(toEntries(y))]
        const equal = JSON.stringify(contents(a)) === JSON.stringify(contents(b))
        assert.strictEqual(
          JSON.stringify(RoutingTable.digest(a)) === JSON.stringify(RoutingTable.digest(b)),
          equal
        )
      })
  )

  it.effect.prop(
    "the index by version follows every merge and erasure",
    [Entries, Entries],
    ([x, y]) =>
      Effect.sync(() => {
        const table = tableOf(toEntries(x), toEntries(y))
        RoutingTable.erase(table, { id: Member.id("a"), bootId: 1 })
        for (const version of ["f", "g"]) {
          const expected = RoutingTable.entries(table).filter((e) => e.live && e.version === version)
            .map((e) => `${e.node} ${e.bootId}`).sort()
          const found = RoutingTable.nodes(table, version, all).map((run) => `${run.id} ${run.bootId}`).sort()
          assert.deepStrictEqual(found, expected)
        }
        assert.strictEqual(RoutingTable.digest(table).size, RoutingTable.entries(table).length)
      })
  )

  it("keeps its digest stable across releases", () => {
    const table = tableOf([entry("f", "a", 7), entry("g", "b", 2 ** 40 + 8, false, 1_797_508_000_123)])
    assert.deepStrictEqual(RoutingTable.digest(table), { size: 2, hash: 986_821_410 })
  })

  it("changes its digest when any entry field changes", () => {
    const digests = [
      entry("f", "a", 7),
      entry("g", "a", 7),
      entry("f", "b", 7),
      entry("f", "a", 8),
      entry("f", "a", 7 + 2 ** 32),
      entry("f", "a", 7, false),
      entry("f", "a", 7, true, 2)
    ].map((one) => RoutingTable.digest(tableOf([one])).hash)
    assert.strictEqual(new Set(digests).size, digests.length)
  })

  it("hides inactive processes without deleting their entries", () => {
    const table = tableOf([entry("f", "a"), entry("f", "b")])
    const onlyB = (run: Member.Run) => run.id === "b"
    assert.deepStrictEqual(RoutingTable.nodes(table, "f", onlyB), [{ id: Member.id("b"), bootId: 1 }])
    assert.strictEqual(RoutingTable.count(table, onlyB), 1)
    assert.strictEqual(RoutingTable.nodes(table, "f", all).length, 2)
  })

  it("does not bring back a withdrawn entry when its registration arrives late", () => {
    const table = tableOf([entry("f", "a", 2, false)], [entry("f", "a", 1, true)])
    assert.deepStrictEqual(RoutingTable.nodes(table, "f", all), [])
  })

  it("drops withdrawals up to a watermark and ignores older entries", () => {
    const table = tableOf([
      entry("f", "a", 1),
      entry("g", "a", 2),
      entry("g", "a", 3, false),
      entry("h", "a", 4, false)
    ])
    const a = { id: Member.id("a"), bootId: 1 }
    assert.deepStrictEqual(RoutingTable.withdrawals(table), [{ ...a, counter: 4 }])
    assert.strictEqual(RoutingTable.collect(table, { ...a, counter: 3 }), 1)
    assert.deepStrictEqual(contents(table), ["f a 1 1 true", "h a 1 4 false"])
    assert.deepStrictEqual(RoutingTable.digest(table), RoutingTable.digest(tableOf(RoutingTable.entries(table))))
    assert.isFalse(RoutingTable.merge(table, entry("g", "a", 2)))
    assert.isTrue(RoutingTable.merge(table, entry("g", "a", 5)))
  })

  it("enforces the per-writer limit and reclaims withdrawn entries", () => {
    const table = RoutingTable.make()
    for (let i = 0; i < RoutingTable.maxPerWriter; i++) RoutingTable.merge(table, entry(`f${i}`, "a", i + 1))
    assert.isFalse(RoutingTable.merge(table, entry("one more", "a", 1e6)))
    assert.strictEqual(table.refused, 1)
    assert.isTrue(RoutingTable.merge(table, entry("f0", "a", 1e6, false)))
    RoutingTable.collect(table, { id: Member.id("a"), bootId: 1, counter: 1e6 })
    assert.isTrue(RoutingTable.merge(table, entry("one more", "a", 1e6 + 1)))
    assert.isTrue(RoutingTable.merge(table, entry("one more", "b")))
  })
})
