import { assert, describe, it } from "@effect/vitest"
import * as StartupReport from "../../src/cli/deploy/StartupReport.ts"

describe("StartupReport.excerpt", () => {
  const text = `first\n\tconst settings = JSON.parse(readFileSync("/nowhere/settings.json", "utf8"))\n`

  it("puts a caret under the column", () => {
    assert.deepStrictEqual(StartupReport.excerpt({ file: "a.ts", line: 2, column: 24 }, text), [
      `2 | const settings = JSON.parse(readFileSync("/nowhere/settings.json", "utf8"))`,
      "                          ^"
    ])
  })

  it("keeps the caret aligned when cropping a long line", () => {
    for (let column = 2; column <= 75; column++) {
      const [shown = "", mark = ""] = StartupReport.excerpt({ file: "a.ts", line: 2, column }, text, 40)
      assert.isAtMost(shown.length, 40)
      assert.strictEqual(shown[mark.length - 1], text.split("\n")[1]?.[column - 1])
    }
  })

  it("returns nothing for a line that does not exist", () => {
    assert.deepStrictEqual(StartupReport.excerpt({ file: "a.ts", line: 9, column: 1 }, text), [])
    assert.deepStrictEqual(StartupReport.excerpt({ file: "a.ts", line: 3, column: 1 }, text), [])
  })
})

describe("StartupReport.describe", () => {
  const failure = {
    reason: "start-failed",
    name: "app",
    version: "1",
    node: "n1",
    error: "it exited with code 1",
    source: null,
    remedy: null,
    serving: null
  } as const
  const outputOf = (lines: ReadonlyArray<string>) =>
    StartupReport.describe({ ...failure, lines }, []).slice(2, -1).map((line) => line.slice(2))

  it("prints the message above a long stack trace", () => {
    const frames = Array.from({ length: 10 }, (_, at) => `    at load (node:internal/modules/cjs/loader:${at}:1)`)
    const lines = ["Error: Cannot find module 'vite'", ...frames, "  code: 'MODULE_NOT_FOUND'", "}"]
    assert.deepStrictEqual(outputOf(lines), lines)
  })

  it("prints the last ten lines of other output", () => {
    const lines = Array.from({ length: 20 }, (_, at) => `stopped at step ${at}`)
    assert.deepStrictEqual(outputOf(lines), lines.slice(10))
  })
})
