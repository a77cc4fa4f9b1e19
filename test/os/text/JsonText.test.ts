import { assert, describe, it } from "@effect/vitest"
import * as Schema from "effect/Schema"
import { runInNewContext } from "node:vm"
import * as JsonText from "../../../src/os/text/JsonText.ts"

const isJson = (text: string): boolean => {
  try {
    JSON.parse(text)
    return true
  } catch {
    return false
  }
}

describe("JsonText", () => {
  const mistakes: ReadonlyArray<readonly [string, number, RegExp]> = [
    ["", 1, /empty/],
    ["{\n  \"a\": 1, // why\n  \"b\": 2\n}", 2, /does not allow comments/],
    ["{\n  # why\n}", 2, /does not allow comments/],
    ["{\n  \"a\": [\n    1,\n  ]\n}", 3, /remove the comma before the closing \]/],
    ["{\n  \"a\": 1,\n\n}", 2, /remove the comma before the closing }/],
    ["{\n  \"a\": 1\n  \"b\": 2\n}", 3, /missing comma before/],
    ["{ \"a\": 1,, \"b\": 2 }", 1, /unexpected comma/],
    ["{ \"a\" 1 }", 1, /expected a colon/],
    ["{ \"a\": }", 1, /expected a value after the colon/],
    ["{ a: 1 }", 1, /a property name must be in double quotes/],
    ["{ \"a\": 'b' }", 1, /a value must be in double quotes/],
    ["{ \"a\": \"C:\\x\" }", 1, /unterminated string or unescaped backslash/],
    ["{ \"a\": 1 } }", 1, /unexpected text after the end/]
  ]
  for (const [text, line, cause] of mistakes) {
    it(`names line and cause of ${JSON.stringify(text)}`, () => {
      const mistake = JsonText.mistake(text)
      assert.strictEqual(mistake?.line, line)
      assert.match(mistake?.cause ?? "", cause)
    })
  }

  it("reads literals as JavaScript does in lenient mode", () => {
    const literals = String.raw`'a"\'' "\x41\u0042\u{1F41F}\0\101\q\v" 30_000 0x10 -0b11 010 09 .5 5. 1e+3 [1,] null`
    for (const literal of [...literals.split(" "), "'a\\\r\nb\t//'"]) {
      const text = `{ /* a */ $name: ${literal}, // b\n}`
      const expected: unknown = JSON.parse(JSON.stringify(runInNewContext(`(${text})`)))
      assert.deepPropertyVal(JsonText.parse(text, { lenient: true }), "value", expected)
    }
    for (const text of String.raw`'a "C:\users" "\u{110000}" 5s 1n [,] [a] {a} {a:1,a:2} /*`.split(" ")) {
      assert.property(JsonText.parse(text, { lenient: true }), "cause", text)
    }
  })

  const pieces = [
    "{",
    "}",
    "[",
    "]",
    ",",
    ":",
    "\"a\"",
    "\"\\u00e9\"",
    "1",
    "-0.5e3",
    "01",
    "true",
    "nul",
    " ",
    "\n",
    "/"
  ]
  it.prop("finds a mistake exactly where JSON.parse fails", [
    Schema.Array(Schema.Literals(pieces)).check(Schema.isMaxLength(12))
  ], ([parts]) => {
    const text = parts.join("")
    assert.strictEqual(JsonText.mistake(text) === undefined, isJson(text), text)
  }, { arbitrary: { runs: 5000, seed: 1 } })

  it.prop("finds none in what is JSON, however it is written", [Schema.Json], ([value]) => {
    const text = JSON.stringify(value)
    assert.isUndefined(JsonText.mistake(text))
    for (const lenient of [false, true]) {
      assert.deepPropertyVal(JsonText.parse(text, { lenient }), "value", JSON.parse(text))
    }
    assert.isUndefined(JsonText.mistake(JSON.stringify(value, undefined, 2)))
  })
})
