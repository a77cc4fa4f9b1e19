import { assert, describe, it } from "@effect/vitest"
import * as Dotenv from "dotenv"
import * as Effect from "effect/Effect"
import * as Random from "effect/Random"
import * as Result from "effect/Result"
import * as EnvFile from "../../src/cli/deploy/EnvFile.ts"

const parse = (text: string): EnvFile.Parsed => Result.getOrThrow(EnvFile.parse(text))
const errorLine = (text: string): number => Result.getOrThrow(Result.flip(EnvFile.parse(text))).line

const randomText = Effect.fnUntraced(function*(tokens: ReadonlyArray<string>) {
  const length = yield* Random.nextIntBetween(0, 8)
  return (yield* Effect.replicateEffect(Random.choice(tokens), length)).join("")
})

describe("EnvFile", () => {
  it("reads quotes, export, comments and multiline values with any line ending", () => {
    const text = `\ufeff# first\nexport A=1\n  B = "x # y" # note\nC='it''s'\nD="one\ntwo"\nE=\nF=a=b\n`
    const variables = { A: "1", B: "x # y", C: "it''s", D: "one\ntwo", E: "", F: "a=b" }
    for (const ending of ["\n", "\r\n", "\r"]) {
      assert.deepStrictEqual(parse(text.replaceAll("\n", ending)), { variables, warnings: [] })
    }
  })

  it("does not let a blank value swallow the next line", () => {
    assert.deepStrictEqual(parse("DSN= \nPASSWORD=x").variables, { DSN: "", PASSWORD: "x" })
  })

  it("keeps values with inner quotes whole", () => {
    const { variables } = parse(`A="{\\"a\\":1}"\nB="{"a":1}"\nC="C:\\dir\\"\nD="x"`)
    assert.deepStrictEqual(variables, { A: `{\\"a\\":1}`, B: `{"a":1}`, C: "C:\\dir\\", D: "x" })
  })

  it("warns about suspicious values without quoting them", () => {
    const { variables, warnings } = parse(`A="1\n2"\nPASS=s3#cr3t\nB=x # fine\nCOLOR=#fff\nC="s3";\nD= # fine`)
    assert.deepInclude(variables, { PASS: "s3", COLOR: "" })
    assert.deepStrictEqual(warnings.map(({ line }) => line), [3, 5, 6])
    assert.notMatch(JSON.stringify(warnings), /s3|cr3t/)
  })

  it("warns if a Windows path gains a carriage return", () => {
    const { variables, warnings } = parse(`A="C:\\repo"\nB='C:\\repo'\nC="one\\r\\ntwo"`)
    assert.deepStrictEqual(variables, { A: "C:\repo", B: "C:\\repo", C: "one\r\ntwo" })
    assert.deepStrictEqual(warnings.map(({ line, message }) => [line, /single quotes/.test(message)]), [[1, true]])
  })

  it("names the line that is not an assignment", () => {
    assert.deepStrictEqual(["A=1\n\nB: 2\n", "A-B=1", "A=1\nB=\"open\nC=2\n"].map(errorLine), [3, 1, 2])
  })

  it.effect("agrees with dotenv on random files, or reports a line", () =>
    Effect.gen(function*() {
      const tokens = ["a", "é", " ", "\t", "#", "=", "\"", "'", "`", "\\", "\\n", "\\r", "$X", "\nK=", "\r\nexport L ="]
      let compared = 0
      for (let run = 0; run < 6000; run++) {
        const text = `A=${yield* randomText(tokens)}\nB=${yield* randomText(tokens)}`
        const parsed = EnvFile.parse(text)
        if (Result.isFailure(parsed)) {
          assert.isAtMost(parsed.failure.line, text.split("\n").length, JSON.stringify(text))
        } else if (!parsed.success.warnings.some(({ message }) => message.includes("several lines"))) {
          assert.deepStrictEqual(parsed.success.variables, Dotenv.parse(text), JSON.stringify(text))
          compared++
        }
      }
      assert.isAbove(compared, 3000)
    }).pipe(Random.withSeed(1)))
})
