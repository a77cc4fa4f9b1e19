import { assert, describe, it } from "@effect/vitest"
import * as Prng from "../../../../src/library/swim/Prng.ts"
import * as Journal from "../../../../src/platform/telemetry/logs/Journal.ts"
import type * as Line from "../../../../src/platform/telemetry/logs/Line.ts"

const draft = (name: string | undefined, text: string): Line.Draft => ({
  at: 0,
  level: "info",
  text,
  ...(name === undefined ? {} : { function: name })
})

const texts = ({ lines }: Journal.Read): string => lines.map(({ text }) => text).join("")

describe("Journal", () => {
  it("retains each function's lines independently", () => {
    const journal = new Journal.Journal({ node: "a", run: 1 })
    journal.append(draft("quiet", "q"))
    journal.append(draft(undefined, "n"))
    for (let at = 0; at < 5000; at++) journal.append(draft("loud", "l"))
    assert.strictEqual(texts(journal.read("quiet", undefined)), "q")
    assert.lengthOf(journal.read("loud", undefined).lines, Journal.maxLines)
    assert.strictEqual(texts(journal.read(undefined, undefined)).slice(0, 3), "qnl")
    assert.deepStrictEqual(journal.read("other", undefined), { lines: [], next: 0, lost: 0 })
  })

  it("tells every reader exactly how much it missed", () => {
    for (let seed = 1; seed <= 30; seed++) {
      const random = Prng.make(seed)
      const journal = new Journal.Journal({ node: "a", run: 1 })
      const names = ["a", "b", undefined]
      const readers = [...names, "all"].map((name) => ({ name, next: 0, seen: 0, lost: 0 }))
      const written = new Map<string | undefined, number>()
      let total = 0
      for (let step = 0; step < 400; step++) {
        const name = names[Prng.below(random, names.length)]
        // Include long lines to hit the size limit.
        const text = "x".repeat(Prng.below(random, 10) === 0 ? 200_000 : 10)
        for (let times = Prng.below(random, 80); times > 0; times--) {
          journal.append(draft(name, text))
          written.set(name, (written.get(name) ?? 0) + 1)
          total++
        }
        const reader = readers[Prng.below(random, readers.length)]
        // There is no cursor for just the node's own lines.
        if (reader === undefined || reader.name === undefined) continue
        const limits = { most: 1 + Prng.below(random, 2000), size: 1 + Prng.below(random, 1_000_000) }
        const read = journal.read(reader.name === "all" ? undefined : reader.name, reader.next, limits)
        reader.next = read.next
        reader.seen += read.lines.length
        reader.lost += read.lost
      }
      for (const reader of readers) {
        if (reader.name === undefined) continue
        const name = reader.name === "all" ? undefined : reader.name
        const rest = journal.read(name, reader.next)
        const all = reader.name === "all" ? total : written.get(reader.name) ?? 0
        assert.strictEqual(
          reader.seen + reader.lost + rest.lines.length + rest.lost,
          all,
          `seed ${seed} ${reader.name}`
        )
      }
    }
  })

  it("enforces its size limit and evicts the least recently active functions", () => {
    const journal = new Journal.Journal({ node: "a", run: 1 })
    for (let at = 0; at < 1500; at++) journal.append(draft(`f${at}`, "x".repeat(100_000)))
    let size = 0
    for (const { text } of journal.read(undefined, undefined).lines) size += text.length
    assert.isAtMost(size, 16 * 1024 * 1024)
    assert.isAbove(size, 8 * 1024 * 1024)
    assert.strictEqual(journal.read("f1499", undefined).lines.length, 1)
    assert.strictEqual(journal.read("f1", undefined).lines.length, 0)
  })
})
