import { assert, describe, it } from "@effect/vitest"
import * as Findings from "../../../../src/platform/health/doctor/Findings.ts"
import * as IsolationCheck from "../../../../src/platform/health/doctor/IsolationCheck.ts"

const node = (id: string, fields = {}) => ({ id, exposure: { isIsolated: false, isPublic: false, ...fields } })
const deploy = { scope: "deploy", status: "active" } as const

describe("IsolationCheck", () => {
  it("has no finding if nothing calls for isolation", () => {
    const tokens = [{ ...deploy, status: "revoked" }, { ...deploy, scope: "read" }] as const
    assert.isEmpty(Findings.of(IsolationCheck.examine([node("a"), node("b")], tokens)))
  })

  it.each([
    ["a public listener", [node("a"), node("b", { isPublic: true })], [], /on a, b: .*public app/],
    ["a limited token", [node("a")], [deploy], /on a: .*limited token/],
    ["nodes that disagree", [node("a", { isIsolated: true }), node("b")], [], /on b: .*isolation on a/]
  ])("warns about %s without failing", (_, nodes, tokens, text) => {
    const [finding] = Findings.of(IsolationCheck.examine(nodes, tokens))
    assert.isTrue(finding?.isWell)
    assert.match(finding?.text ?? "", text)
    assert.include(finding?.remedy, "--isolation required")
  })

  it("vouches only for the nodes that responded", () => {
    assert.deepStrictEqual(
      Findings.of(IsolationCheck.examine([node("a", { isIsolated: true, isPublic: true }), { id: "b" }], [deploy])),
      [{ check: "isolation", isWell: true, text: "functions are isolated on a", remedy: null }]
    )
  })
})
