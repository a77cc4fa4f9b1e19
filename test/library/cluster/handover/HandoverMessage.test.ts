import { assert, it } from "@effect/vitest"
import * as HandoverMessage from "../../../../src/library/cluster/handover/HandoverMessage.ts"
import * as Member from "../../../../src/library/swim/Member.ts"

const reign = { epoch: 1, id: Member.id("a"), bootId: 1, startedAt: 1, predecessor: undefined, witnesses: 0 }
const abort = { _tag: "Abort", reign: { ...reign, kind: "plain" }, attempt: 1 } as const

it("recognizes a leaving node by its flag, and not by its words", () => {
  assert.isTrue(HandoverMessage.isFromLeaver({ ...abort, reason: "any words", isLeaving: true }))
  assert.isFalse(HandoverMessage.isFromLeaver({ ...abort, reason: "the node is leaving" }))
  assert.isFalse(HandoverMessage.isFromLeaver({ ...abort, reason: "the state does not match the schema" }))
})
