import { assert, describe, it } from "@effect/vitest"
import * as Option from "effect/Option"
import * as Prng from "../../../../src/library/swim/Prng.ts"
import * as Event from "../../../../src/platform/telemetry/logs/Event.ts"
import * as Line from "../../../../src/platform/telemetry/logs/Line.ts"
import { LogReplicas } from "../../../../src/platform/telemetry/logs/LogReplicas.ts"
import { Ordering } from "../../../../src/platform/telemetry/logs/Ordering.ts"
import * as Since from "../../../../src/platform/telemetry/logs/Since.ts"

const line = (node: string, seq: number, at: number, more: Partial<Line.Line> = {}): Line.Line => ({
  node,
  run: 1,
  seq,
  at,
  level: "info",
  text: `${node}${seq}`,
  ...more
})
const texts = (lines: ReadonlyArray<Line.Line>): string => lines.map(({ text }) => text).join(" ")

describe("a search", () => {
  const request = {
    client: "",
    host: "shop.test",
    method: "GET",
    path: "/Cart/7",
    status: 500,
    bytes: 0,
    durationMs: 1
  }
  const lines = [
    line("a", 1, 1, { text: "Carte REFUSÉE (a.*b)" }),
    line("a", 2, 2, { text: "job failed", fields: { cause: "Error: Timeout" } }),
    line("a", 3, 3, { text: "", request })
  ]

  it.each([
    ["refusée", [1]],
    ["(A.*B", [1]],
    ["c.*e", []],
    ["timeout", [2]],
    ["cause", []],
    ["/cart/", [3]],
    ["shop.test", []],
    ["CART", [1, 3]]
  ])("for %s finds the lines %j", (search, expected) => {
    assert.deepStrictEqual(Line.select([lines], { search }, 10_000).lines.map(({ seq }) => seq), expected)
  })
})

describe("Line.select", () => {
  it("matches a full sort followed by truncation", () => {
    for (let seed = 1; seed <= 100; seed++) {
      const random = Prng.make(seed)
      const spread = 10 ** Prng.below(random, 9)
      const lists = Array.from(
        { length: 1 + Prng.below(random, 8) },
        (_, list) =>
          Array.from(
            { length: Prng.below(random, 200) },
            (_, seq) =>
              line(`n${list}`, seq, 1e12 + Prng.below(random, spread), { level: seq % 3 === 0 ? "warn" : "info" })
          )
      )
      const filter: Line.Filter = seed % 2 === 0 ? {} : { level: "warn" }
      const size = Prng.below(random, 100_000)
      const all = lists.flat().filter((one) => Line.matches(filter, one)).sort(Line.byTime)
      const lines = Line.newest(all, { most: Infinity, size })
      assert.deepStrictEqual(
        Line.select(lists, filter, size),
        { lines, more: all.length - lines.length },
        `seed ${seed}`
      )
    }
  })
})

describe("Ordering", () => {
  it("sorts lines from several nodes despite late arrivals", () => {
    const ordering = new Ordering()
    ordering.push([line("a", 1, 10), line("a", 2, 30)])
    assert.strictEqual(texts(ordering.take()), "")
    ordering.push([line("b", 1, 20), line("b", 2, 40)])
    assert.strictEqual(texts(ordering.take()), "a1 b1 a2")
    assert.isFalse(ordering.isEmpty)
    assert.strictEqual(texts(ordering.take()), "b2")
    assert.isTrue(ordering.isEmpty)
  })
})

describe("LogReplicas", () => {
  it("keeps a process's last 1,000 lines without duplicates", () => {
    const copies = new LogReplicas()
    const all = Array.from({ length: 1500 }, (_, seq) => line("a", seq, seq))
    copies.add(all.slice(0, 800))
    copies.add(all.slice(700))
    copies.add([line("b", 0, 1)])
    const kept = copies.lines.filter(({ node }) => node === "a").map(({ seq }) => seq)
    assert.deepStrictEqual(kept, all.slice(500).map(({ seq }) => seq))
    assert.lengthOf(copies.lines, 1001)
  })

  it("evicts the least recently active processes at the limit", () => {
    const copies = new LogReplicas()
    for (let run = 0; run < 300; run++) copies.add([line("a", 0, run, { run })])
    assert.deepStrictEqual([copies.lines.length, copies.lines[0]?.run], [256, 44])
    for (let run = 0; run < 40; run++) copies.add([line("b", 0, run, { run, text: "x".repeat(1_000_000) })])
    const runs = copies.lines.map(({ run }) => run)
    assert.isAtMost(runs.length, 16)
    assert.strictEqual(runs.at(-1), 39)
  })
})

describe("Event", () => {
  it("reports dropped lines before the next line", () => {
    const events = Event.ofLine(line("a", 1, 0, { function: "hello", lost: 3 }))
    assert.deepStrictEqual(events.map(({ event }) => event), ["lost", "line"])
    assert.deepStrictEqual(events[0], {
      event: "lost",
      at: "1970-01-01T00:00:00.000Z",
      node: "a",
      function: "hello",
      lines: 3
    })
  })
})

describe("Since", () => {
  it("accepts a timestamp or a duration", () => {
    const now = Date.UTC(2026, 0, 31, 12)
    const parse = (text: string) => Option.getOrUndefined(Since.parse(text, now))
    assert.strictEqual(parse("90s"), now - 90_000)
    assert.strictEqual(parse("2h"), now - 7_200_000)
    assert.strictEqual(parse("2026-01-31T12:00:00Z"), now)
    assert.strictEqual(parse("2026-01-31"), Date.UTC(2026, 0, 31))
    for (const text of ["", "10", "m", "-5m", "5 m", "yesterday", "2026-99-99"]) assert.isUndefined(parse(text), text)
  })
})
