import { assert, describe, it } from "@effect/vitest"
import * as LogText from "../../src/cli/output/LogText.ts"
import type * as Event from "../../src/platform/telemetry/logs/Event.ts"

const at = "2026-01-31T12:00:00.123Z"
const line = (text: string): Extract<Event.Event, { event: "line" }> => ({
  event: "line",
  at,
  node: "n1",
  level: "info",
  function: "hello",
  version: "v",
  callId: null,
  text
})

describe("LogText.render", () => {
  const show = (event: Event.Event, named = false) => LogText.render(event, { color: false, named })

  it("prefixes every line with the time, node and level", () => {
    assert.strictEqual(
      show(line("one\n\ttwo\r\n")),
      "2026-01-31 12:00:00.123Z n1 info  one\n2026-01-31 12:00:00.123Z n1 info      two"
    )
    assert.strictEqual(show(line("one"), true), "2026-01-31 12:00:00.123Z n1 hello info  one")
  })

  it("shows the version in a node's own lines", () => {
    assert.include(show({ ...line("deployed"), version: "0123456789abcdef", fields: {} }), "version=0123456789ab")
  })

  it("sanitizes escape sequences in function output", () => {
    const shown = show(line("\u001b[31m<b>red</b>\u001b[0m \u001b[2J\u0007\u009b\r!"))
    assert.strictEqual(shown, "2026-01-31 12:00:00.123Z n1 info  <b>red</b> ?[2J???!")
  })

  it("reports dropped lines and node problems", () => {
    assert.strictEqual(
      show({ event: "lost", at, node: "n1", function: "hello", lines: 12 }),
      "2026-01-31 12:00:00.123Z n1 12 lines are missing"
    )
    assert.strictEqual(
      show({ event: "node", at, node: "n2", problem: "does not answer" }),
      "2026-01-31 12:00:00.123Z n2 does not answer"
    )
  })
})
