import { assert, describe, it, onTestFinished, vi } from "@effect/vitest"
import * as FastParser from "../../../src/runtime/gateway/http/FastParser.ts"
import * as Readers from "./Readers.ts"
import type { Read } from "./Side.ts"

/** Creates a faulty parser by rewriting its input. */
const changed = (pattern: RegExp, into = ""): Read => (text, size) => {
  const other = text.replace(pattern, into)
  const less = text.length - other.length
  const found = FastParser.read(other, size - less)
  return found && { ...found, head: found.head + less }
}

/** Each mutant violates one parsing rule. */
const mutants: Readonly<Record<string, Read>> = {
  "ignores what follows a request": changed(/(?<=\r\n\r\n)[^]*$/),
  "ignores a transfer coding": changed(/^transfer-encoding:.*\r\n/im),
  "ignores the Expect header": changed(/^expect:.*\r\n/im),
  "ignores a second host": changed(/(?<=^host:[^]*\r\n)host:.*\r\n/im),
  "accepts a malformed Content-Length": changed(/(?<=^content-length: )[+0](?=\d)/im),
  "ends lines at a line feed": changed(/(?<!\r)\n/g, "\r\n"),
  "accepts spaces before a colon": changed(/ +(?=:)/g),
  "joins folded lines": changed(/\r\n +(?=\S)/g, " "),
  "ignores control characters": changed(/[\0-\x08\x7f]/g)
}

describe("The fast HTTP parser", () => {
  it("parses requests exactly as node:http does", async () => {
    const { failure, outcomes } = await Readers.requests({ count: 50_000, seed: 5 })
    assert.isUndefined(failure)
    assert.isAbove(outcomes["read here"] ?? 0, 10_000)
  })

  it("matches node:http on split, pipelined, repeated, malformed and half-closed connections", async () => {
    // On a busy machine, one side's timer would probe a half-closed connection before the other's.
    vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] })
    onTestFinished(() => void vi.useRealTimers())
    const { failure, outcomes } = await Readers.connections({ count: 5000, seed: 5 })
    assert.isUndefined(failure)
    assert.isAbove(outcomes["read here"] ?? 0, 500)
  })

  for (const [name, read] of Object.entries(mutants)) {
    it(`fails the comparison if it ${name}`, async () => {
      assert.isDefined((await Readers.requests({ count: 200_000, seed: 5, read })).failure)
    })
  }
})
