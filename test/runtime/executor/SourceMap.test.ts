import { assert, describe, it } from "@effect/vitest"
import * as Schema from "effect/Schema"
import * as Module from "node:module"
import * as SourceMap from "../../../src/runtime/executor/guest/SourceMap.ts"

const digits = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/"

const number = (value: number): string => {
  let left = value < 0 ? -value * 2 + 1 : value * 2
  let text = ""
  do {
    const rest = left % 32
    left = Math.floor(left / 32)
    text += digits[left > 0 ? rest + 32 : rest]
  } while (left > 0)
  return text
}

const between = (minimum: number, maximum: number) => Schema.Int.check(Schema.isBetween({ minimum, maximum }))

/** A segment's offset from the previous one, and its optional source. */
const Segment = Schema.Struct({
  behind: between(1, 3000),
  fields: between(0, 2),
  source: between(0, 3),
  line: between(0, 100_000),
  column: between(0, 3000)
})
const Lines = Schema.Array(Schema.Array(Segment))
const Places = Schema.Array(Schema.Struct({ line: between(1, 8), column: between(1, 9000) }))

const encode = (lines: typeof Lines.Type): string => {
  const last = { source: 0, line: 0, column: 0 }
  return lines.map((segments) =>
    segments.map(({ behind, column, fields, line, source }) => {
      if (fields === 0) return number(behind)
      const text = [behind, source - last.source, line - last.line, column - last.column].map(number).join("")
      Object.assign(last, { source, line, column })
      return fields === 1 ? text : text + number(0)
    }).join(",")
  ).join(";") + ";" // Node misreads a short segment at the very end.
}

const sources = ["a.ts", "b.ts", "c.ts", "d.ts"]

describe("SourceMap", () => {
  it.prop("agrees with Node.js on mapped positions", { lines: Lines, places: Places }, (given) => {
    const mappings = encode(given.lines)
    const node = new Module.SourceMap({
      version: 3,
      file: "",
      sourceRoot: "",
      sourcesContent: [],
      names: ["n"],
      sources,
      mappings
    })
    const found = SourceMap.find(mappings, given.places)
    for (const [index, { column, line }] of given.places.entries()) {
      const entry = node.findEntry(line - 1, column - 1)
      const hits = "originalLine" in entry && entry.generatedLine === line - 1 && entry.originalSource !== undefined
      assert.deepStrictEqual(
        found[index],
        hits
          ? {
            source: sources.indexOf(entry.originalSource),
            line: entry.originalLine + 1,
            column: entry.originalColumn + 1
          }
          : undefined
      )
    }
  })

  it.prop("never throws on arbitrary text", [Schema.String, Places], ([mappings, places]) => {
    assert.lengthOf(SourceMap.find(mappings, places), places.length)
  })
})
