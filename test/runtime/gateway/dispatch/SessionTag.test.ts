import { assert, describe, it } from "@effect/vitest"
import * as HeaderBlock from "../../../../src/contract/protocol/HeaderBlock.ts"
import * as SessionTag from "../../../../src/runtime/gateway/dispatch/SessionTag.ts"
import * as Fakes from "../Fakes.ts"

const version = { ...Fakes.manifestOf("app"), options: { affinity: "header:Session" } }
const tag = { node: SessionTag.ofNode("n1"), instance: "abc" }

describe("SessionTag", () => {
  it.each(["1234", "a.b.c", "shoal.a.b.c", ""])("restores the issued ID %j", (key) => {
    const sent = SessionTag.add(version, [["session", key]], { session: SessionTag.read(version, ""), tag })
    assert.deepStrictEqual(SessionTag.read(version, HeaderBlock.fromPairs(sent)), { key, tag })
    assert.deepStrictEqual(SessionTag.strip(version, HeaderBlock.fromPairs(sent)), HeaderBlock.line("session", key))
  })

  it("echoes a key that the client chose", () => {
    const session = SessionTag.read(version, HeaderBlock.line("session", "mine"))
    assert.deepStrictEqual(SessionTag.add(version, [["Session", "mine"]], { session, tag }), [["Session", "mine"]])
  })
})
