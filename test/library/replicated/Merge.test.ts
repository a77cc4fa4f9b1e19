import { assert, describe, it } from "@effect/vitest"
import { Schema } from "effect"
import * as Version from "../../../src/library/cluster/state/Version.ts"
import { Codec } from "../../../src/library/replicated/Codec.ts"
import { Cursor } from "../../../src/library/replicated/Cursor.ts"
import * as Entries from "../../../src/library/replicated/Entries.ts"
import * as Frames from "../../../src/library/replicated/Frames.ts"
import * as Merge from "../../../src/library/replicated/Merge.ts"
import { Table } from "../../../src/library/replicated/Table.ts"
import * as Prng from "../../../src/library/swim/Prng.ts"

let clock = 0
const empty = () => {
  const table = new Table()
  table.reset({ version: { ...Version.initial, origin: 0 }, confirmedAt: 0 }, new Entries.Entries())
  return table
}
const commit = (table: Table, writer: string, entries: ReadonlyArray<Entries.Entry>, other = Version.initial) => {
  const next = Version.next(table.held ?? Version.initial, { writer, sequence: ++clock, epoch: 1, now: 0 })
  table.apply({ version: Version.merge(next, other), confirmedAt: 0, entries })
}
const write = (table: Table, writer: string, key: string, text: string | null) =>
  commit(table, writer, [Entries.make(key, text, { writer, sequence: ++clock })])
const contents = (entries: Entries.Entries | undefined) =>
  new Map(Array.from(entries?.live() ?? [], ({ key, text }) => [key, text]))

/** Returns the keys that conflicted. */
const merge = (into: Table, writer: string, from: Table, keys: ReadonlyArray<string>) => {
  const resolve = Merge.make(into.held ?? Version.initial, from.held ?? Version.initial)
  const results = keys.map((key) => resolve(into.get(key) ?? Entries.absent(key), from.get(key) ?? Entries.absent(key)))
  commit(into, writer, results.flatMap(({ change }) => change ?? []), from.held)
  return keys.filter((_, at) => results[at]?.isConflict)
}

describe("a merge", () => {
  it("leaves every copy with each key's last write, in whatever order the copies meet", () => {
    const keys = Array.from("klmn")
    for (let seed = 1; seed <= 200; seed++) {
      const random = Prng.make(seed)
      const [tables, last] = [[empty(), empty(), empty()], new Map<string, string | null>()]
      const meet = (a: number, b: number) => merge(tables[a] as Table, `${a}`, tables[b] as Table, keys)
      for (let step = 0; step < 30; step++) {
        const [at, key, text] = [
          Prng.below(random, 3),
          keys[Prng.below(random, 4)] ?? "",
          Prng.below(random, 3) ? `${step}` : null
        ]
        if (Prng.below(random, 4) === 0) meet(at, Prng.below(random, 3))
        write(tables[at] as Table, `${at}`, key, text)
        last.set(key, text)
      }
      for (const [a, b] of [[0, 1], [0, 2], [1, 0], [2, 0]] as const) meet(a, b)
      const expected = new Map([...last].filter(([, text]) => text !== null))
      for (const { entries } of tables) assert.deepStrictEqual(contents(entries), expected, `seed ${seed}`)
    }
  })

  it("bounds the tombstones, and does not revive a key whose tombstone is gone", () => {
    const [home, away] = [empty(), empty()]
    const keys = ["removed", "rewritten"]
    for (const key of keys) write(home, "home", key, "old")
    merge(away, "away", home, keys)
    write(away, "away", "rewritten", "new")
    for (const key of keys) write(home, "home", key, null)
    commit(
      home,
      "home",
      Array.from({ length: 110_000 }, (_, i) => Entries.make(`${i}`, null, { writer: "home", sequence: clock }))
    )
    assert.isAtMost([...home.entries?.all() ?? []].length, 105_000)
    assert.isUndefined(home.get("removed"))
    merge(home, "home", away, keys)
    assert.deepStrictEqual(contents(home.entries), new Map([["rewritten", "new"]]))
  })

  it.each(["old", "between"])("does not revive a key whose later tombstone is gone, when %s merges", (merger) => {
    const [home, old, between] = [empty(), empty(), empty()]
    write(home, "home", "key", null)
    merge(old, "old", home, ["key"])
    write(home, "home", "key", "value")
    merge(between, "between", home, ["key"])
    commit(home, "home", [Entries.absent("key")])
    merge(old, "old", home, ["key"])
    const [into, from] = merger === "old" ? [old, between] : [between, old]
    assert.isEmpty(merge(into, merger, from, ["key"]))
    assert.isEmpty(contents(into.entries))
  })

  it("keeps a removal's tombstone on a replica, however many entries expire", () => {
    const home = empty()
    write(home, "home", "removed", null)
    const dot = { writer: "home", sequence: clock }
    const entries = Array.from({ length: 20 }, (_, i) => Entries.expired(Entries.make(`${i}`.padEnd(1e6), "", dot, 0)))
    const chunk = { version: Version.initial, confirmedAt: 0, entries, isSnapshot: false, isFirst: true, isLast: true }
    commit(home, "home", new Frames.Decoder(0).decode(Frames.encode(chunk, 0, 0), 0)?.entries ?? [])
    assert.lengthOf([...home.entries?.all() ?? []], 17)
    assert.isNull(home.get("removed")?.text)
  })

  it("discards a copy that is older than its history, and names the keys that differ", () => {
    const [home, away] = [empty(), empty()]
    write(home, "first", "same", "1")
    merge(away, "away", home, ["same"])
    write(away, "away", "lost", "1")
    for (let i = 0; i <= Version.maxWriters; i++) write(home, `master ${i}`, "new", `${i}`)
    assert.deepStrictEqual(merge(home, "last", away, ["same", "lost", "new"]), ["lost"])
    assert.deepStrictEqual([...contents(home.entries).keys()], ["same", "new"])
  })
})

describe("a snapshot", () => {
  it("equals the table at its last frame, however the table changes meanwhile", () => {
    for (let seed = 1; seed <= 50; seed++) {
      const [random, table, copy] = [Prng.make(seed), empty(), new Entries.Entries()]
      const change = () => write(table, "a", `${Prng.below(random, 60)}`, Prng.below(random, 3) ? `${clock}` : null)
      for (let i = 0; i < 100; i++) change()
      const [cursor, decoder] = [new Cursor(table, undefined, "copy"), new Frames.Decoder(0)]
      for (let chunk = cursor.next(30); chunk !== undefined; chunk = cursor.next(30)) {
        for (const entry of decoder.decode(Frames.encode(chunk, 0, 0), 0)?.entries ?? []) copy.put(entry)
        if (chunk.isLast) break
        change()
      }
      assert.sameDeepMembers([...copy.all()], [...table.entries?.all() ?? []], `seed ${seed}`)
    }
  })

  it("does not count a frame as fresh if it waited in a buffer", () => {
    const chunk = new Cursor(empty(), undefined, "copy").next(1) ?? assert.fail()
    const decoder = new Frames.Decoder(1000)
    assert.isAtMost(
      decoder.decode(Frames.encode({ ...chunk, confirmedAt: 70 }, 70, 50), 60_000)?.confirmedAt ?? Infinity,
      1021
    )
  })
})

describe("the fields that a schema does not know", () => {
  it("keep their order if the value is unchanged, so that a read writes nothing", () => {
    const stored = `{"mfa":true,"n":1}`
    assert.strictEqual(new Codec(Schema.Struct({ n: Schema.Int })).unknownFields(stored, { n: 1 })?.(`{"n":1}`), stored)
  })

  const item = Schema.Struct({ id: Schema.Int })
  const shape = Schema.Union([Schema.TaggedStruct("A", {}), Schema.TaggedStruct("B", {})])
  const codec = new Codec(Schema.Struct({ items: Schema.Array(item), shape, note: Schema.optionalKey(Schema.String) }))
  const known = { items: [{ id: 1 }, { id: 2 }], shape: { _tag: "A" }, note: "hi" } as const
  const stored = { ...known, items: [{ id: 1, x: 1 }, { id: 2, x: 2 }], shape: { _tag: "A", x: 3 }, mfa: true }
  const after = (next: unknown) =>
    JSON.parse(codec.unknownFields(JSON.stringify(stored), known)?.(JSON.stringify(next)) ?? "")

  it("stay with their objects", () => {
    assert.deepStrictEqual(after(known), stored)
    assert.deepStrictEqual(after({ items: [{ id: 2 }], shape: { _tag: "B" } }), {
      items: [{ id: 2, x: 2 }],
      shape: { _tag: "B" },
      mfa: true
    })
  })

  it("are not passed to an element that took another's place", () =>
    assert.deepStrictEqual(after({ ...known, items: [{ id: 1 }, { id: 9 }] }).items, [{ id: 1, x: 1 }, { id: 9 }]))
})
