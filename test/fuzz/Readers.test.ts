import { assert, describe, it } from "@effect/vitest"
import * as FastParser from "../../src/gateway/http/FastParser.ts"
import * as Readers from "./Readers.ts"
import type { Read } from "./Side.ts"

/** Reads as if something else stood there. */
const changed = (pattern: RegExp, into = ""): Read => (text, size) => {
  const other = text.replace(pattern, into)
  const less = text.length - other.length
  const found = FastParser.read(other, size - less)
  return found && { ...found, head: found.head + less }
}

/** Each breaks one rule of the form that is read. */
const mutants: Readonly<Record<string, Read>> = {
  "does not see what follows a request": changed(/(?<=\r\n\r\n)[^]*$/),
  "does not see a transfer coding": changed(/^transfer-encoding:.*\r\n/im),
  "does not see that a client waits for a word": changed(/^expect:.*\r\n/im),
  "does not see a second host": changed(/(?<=^host:[^]*\r\n)host:.*\r\n/im),
  "takes a length for a number that is none": changed(/(?<=^content-length: )[+0](?=\d)/im),
  "ends lines at a line feed": changed(/(?<!\r)\n/g, "\r\n"),
  "takes blanks in front of a colon": changed(/ +(?=:)/g),
  "joins folded lines": changed(/\r\n +(?=\S)/g, " "),
  "does not see control characters": changed(/[\0-\x08\x7f]/g)
}

describe("Requests that are read without node:http", () => {
  it("are found by node:http in the same bytes, and nothing else", async () => {
    const { failure, outcomes } = await Readers.requests({ count: 50_000, seed: 5 })
    assert.isUndefined(failure)
    assert.isAbove(outcomes["read here"] ?? 0, 10_000)
  })

  it("lead to the same calls and answers on whole connections: split, pipelined, doubled, broken and half closed", async () => {
    const { failure, outcomes } = await Readers.connections({ count: 5000, seed: 5 })
    assert.isUndefined(failure)
    assert.isAbove(outcomes["read here"] ?? 0, 500)
  })

  for (const [name, read] of Object.entries(mutants)) {
    it(`would differ if the reader was one that ${name}`, async () => {
      assert.isDefined((await Readers.requests({ count: 200_000, seed: 5, read })).failure)
    })
  }
})
