import { assert, it } from "@effect/vitest"
import { createHash } from "node:crypto"
import * as JsonEdit from "../../../src/os/text/JsonEdit.ts"
import * as JsonText from "../../../src/os/text/JsonText.ts"

it("keeps comments, indentation and line endings", () => {
  const text = `{\r\n\t// why\r\n\tenv: { A: 'a' }, /* , */\r\n\t"name": "a" // last, really\r\n}\r\n`
  assert.strictEqual(
    JsonEdit.merge(text, { name: "b", env: { A: "a" }, domains: ["x"] }),
    `{\r\n\t// why\r\n\tenv: { A: 'a' }, /* , */\r\n\t"name": "b", // last, really\r\n\t"domains": [\r\n\t\t"x"\r\n\t]\r\n}\r\n`
  )
})

it("produces the merged value and loses no comment, whatever the layout", () => {
  for (let seed = 0; seed < 2000; seed++) {
    const bytes = createHash("shake128", { outputLength: 64 }).update(String(seed)).digest().values()
    const pick = (...options: ReadonlyArray<string>) => options[(bytes.next().value ?? 0) % options.length] ?? ""
    const gap = () => pick("", " ", "\n  ", "\r\n", " // c, }\n", "/* c, } */")
    const object = (...fields: ReadonlyArray<string>) => {
      const given = fields.filter((field) => field !== "")
      return `{${gap()}${given.join(`${gap()},${gap()}`)}${gap()}${given.length > 0 ? pick("", ",") : ""}${gap()}}`
    }
    const text = gap() +
      object(pick("", `"a":${gap()}[1, 2]`, "a: 1"), pick("", `env: ${object(pick("", "X: '}'"))}`)) + gap()
    const before = (JsonText.parse(text, { lenient: true }) as JsonText.Value).value as { env?: object }
    const edited = JsonEdit.merge(text, { a: "$&\n", env: { Y: "// y" }, z: { deep: [true] } })
    const { value } = JsonText.parse(edited, { lenient: true }) as JsonText.Value
    assert.deepStrictEqual(value, { a: "$&\n", env: { ...before.env, Y: "// y" }, z: { deep: [true] } }, `seed ${seed}`)
    // Only a comment between a replaced field's name and its value may go.
    assert.isAtLeast(edited.split("c, }").length, text.replace(/"a":[^[]*/, "").split("c, }").length, `seed ${seed}`)
  }
})
