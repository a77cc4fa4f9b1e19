import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as Columns from "../../../../src/library/cluster/routing/Columns.ts"
import type { Entry } from "../../../../src/library/cluster/routing/RoutingTable.ts"
import * as Member from "../../../../src/library/swim/Member.ts"

const Entries = Schema.Array(Schema.Struct({
  version: Schema.Literals([
    "f",
    "",
    "ä€😀",
    "0123456789abcdef".repeat(4),
    "f".repeat(64),
    "F".repeat(64),
    "g".repeat(64),
    "€".repeat(64),
    "0".repeat(63)
  ]),
  node: Schema.Literals(["a", "b", "c"]),
  bootId: Schema.Literals([1, 2]),
  counter: Schema.Int,
  live: Schema.Boolean
}))
const runs = (entries: ReadonlyArray<Entry>): ReadonlyArray<string> =>
  entries.map(({ bootId, node }) => `${node} ${bootId}`)

describe("Columns", () => {
  it.effect.prop(
    "round-trip entries grouped by process, with digests first",
    [Entries],
    ([list]) =>
      Effect.sync(() => {
        const entries = list.map((entry): Entry => ({ ...entry, node: Member.id(entry.node) }))
        const order = [...new Set(runs(entries))]
        const isDigest = ({ version }: Entry): boolean => /^[0-9a-f]{64}$/.test(version)
        const expected = order.flatMap((run) => {
          const own = entries.filter((entry) => runs([entry])[0] === run)
          return [...own.filter(isDigest), ...own.filter((entry) => !isDigest(entry))]
        })
        assert.deepStrictEqual(Columns.unpack(Columns.pack(entries)), expected)
      })
  )

  it("reject invalid bytes", () => {
    assert.isUndefined(Columns.unpack(new Uint8Array([9, 9, 9])))
    const packed = Columns.pack([{ version: "f", node: Member.id("a"), bootId: 1, counter: 7, live: true }])
    for (let length = 0; length < packed.length; length++) {
      assert.isUndefined(Columns.unpack(packed.subarray(0, length)))
    }
  })

  it("encode digests in 32 bytes", () => {
    const entry = (version: string): Entry => ({ version, node: Member.id("a"), bootId: 1, counter: 7, live: true })
    const packed = (version: string): number => Columns.pack([entry(version)]).length
    assert.isBelow(packed("a".repeat(64)), packed("A".repeat(64)) - 28)
  })

  it("reject a missing counter", () => {
    const run = { id: Member.id("a"), bootId: 1 }
    const digests = new Uint8Array(32)
    const withdrawn = [0, 5]
    const read = (counters: ReadonlyArray<number>) =>
      Columns.toEntries({ digests, versions: ["g"], counters, withdrawn }, run)
    const shared = { node: run.id, bootId: 1 }
    assert.deepStrictEqual(read([7, 8]), [
      { version: "0".repeat(64), ...shared, counter: 7, live: false },
      { version: "g", ...shared, counter: 8, live: true }
    ])
    assert.isUndefined(read([7]))
    assert.isUndefined(read([7, 8, 9]))
  })
})
