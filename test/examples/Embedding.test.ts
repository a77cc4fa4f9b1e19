/** The programs of docs/library/tutorial.md are those in `examples`. Their commands are run by `Embedding.io.test.ts`, and in a project with the
 * installed package by `test/system/install`. */
import { assert, describe, it } from "@effect/vitest"
import { readdirSync, readFileSync } from "node:fs"
import * as Path from "node:path"
import * as EmbeddingPage from "../system/install/EmbeddingPage.ts"

const root = Path.resolve(import.meta.dirname, "../..")
const { commands, programs } = EmbeddingPage.read(Path.join(root, "docs/library/tutorial.md"))

describe("The page on embedding", () => {
  it("shows five programs of at most 25 lines as they are in the examples", () => {
    const examples = readdirSync(Path.join(root, "examples")).filter((name) => /^[a-z][\w.]*\.ts$/.test(name))
    assert.deepStrictEqual([...programs.keys()].sort(), examples)
    assert.strictEqual(programs.size, 5)
    for (const [name, text] of programs) {
      assert.strictEqual(text, readFileSync(Path.join(root, "examples", name), "utf8"))
      assert.isAtMost(text.trimEnd().split("\n").length, 25, name)
    }
  })

  it("shows the output of each program", () => {
    assert.lengthOf(commands.filter(({ output }) => output !== undefined), programs.size)
  })

  it("does not pass with another output", () => {
    const passes = (shown: string, printed: string) => {
      try {
        EmbeddingPage.compare(shown, printed)
        return true
      } catch {
        return false
      }
    }
    assert.isTrue(passes("a fence ...\nb\n", "b\na fence 7\n"))
    assert.isTrue(passes("...\nb\n", "a\n\nb\n"))
    for (const printed of ["a\n", "a\nb\nc\n", "a\nb\nb\n", ""]) assert.isFalse(passes("a\nb\n", printed), printed)
  })
})
