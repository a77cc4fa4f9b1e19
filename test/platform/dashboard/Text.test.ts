import { assert, describe, it } from "@effect/vitest"
import type * as Schemas from "../../../src/platform/api/Schemas.ts"
import * as Text from "../../../src/platform/dashboard/Text.ts"

const members = (...status: ReadonlyArray<Schemas.Member["status"]>) =>
  status.map((status, at) => ({ id: `n${at + 1}`, status }))

describe("dashboard text", () => {
  it("reports failed nodes ahead of unresponsive ones", () => {
    const text = (...status: ReadonlyArray<Schemas.Member["status"]>) => Text.health(members(...status), []).text
    assert.strictEqual(text("alive"), "One node, healthy.")
    assert.strictEqual(text("alive", "alive", "left"), "Two nodes, all healthy.")
    assert.strictEqual(text("alive", "suspect"), "n2 is not responding.")
    assert.strictEqual(text("dead", "suspect", "dead"), "n1 and n3 have failed.")
    assert.strictEqual(text("dead", "dead", "dead", "dead"), "n1, n2 and 2 more have failed.")
  })

  it("claims health only after a checkup without failures", () => {
    const text = (checkup: Parameters<typeof Text.health>[1]) => Text.health(members("alive", "alive"), checkup).text
    const finding = { check: "disk", isWell: false, text: "", remedy: "" }
    assert.strictEqual(text("pending"), "Two nodes, checking …")
    assert.strictEqual(text("forbidden"), "Two nodes up.")
    assert.strictEqual(text([finding, { ...finding, isWell: true }]), "One problem needs attention.")
    assert.strictEqual(text([{ ...finding, isWell: true }]), "Two nodes, all healthy.")
  })

  it("says when and why the master took over", () => {
    const one = { epoch: 2, master: "n2", at: 0, former: "n1" }
    const text = (cause: Schemas.Reign["cause"]) => Text.reign({ ...one, cause }, 1000).replace(/\d\d:\d\d/, "TIME")
    assert.strictEqual(text("failed"), "n2 has been master since TIME, because n1 failed")
    assert.strictEqual(text("handover"), "n2 has been master since TIME, after a handover from n1")
    assert.strictEqual(text("joined"), "n2 is master")
    assert.match(
      Text.describeMasterChange({ ...one, cause: "left" }, 1e9),
      /^\S.*\d\d:\d\d n2 became master, because n1 left$/
    )
  })

  it("abbreviates numbers", () => {
    assert.deepStrictEqual([0, 9999, 12_345, 345_678, 4_100_000].map(Text.amount), [
      "0",
      "9999",
      "12.3k",
      "346k",
      "4.1M"
    ])
    assert.deepStrictEqual([0.84, 12.4, 3400].map(Text.duration), ["0.8 ms", "12 ms", "3.4 s"])
    assert.deepStrictEqual([-5, 59_000, 3_600_000, 2e8].map(Text.age), ["0 s", "59 s", "1 h", "2 days"])
  })

  it("strips colors from log lines", () => {
    assert.strictEqual(
      Text.sanitize("\u001b[1;31m<b>red</b>\u001b[0m\tone\ntwo \u001b[2J\u0007"),
      "<b>red</b>\tone\ntwo ?[2J?"
    )
  })

  it("derives the same function name as `shoal deploy`", () => {
    const names = ["hello.ts", "Greet_You.mts", "a b.c.js", "--.js", `${"x".repeat(80)}.js`, "<b>.js"]
    assert.deepStrictEqual(names.map(Text.functionName), ["hello", "greet-you", "a-b-c", "", "x".repeat(63), "b"])
  })
})
