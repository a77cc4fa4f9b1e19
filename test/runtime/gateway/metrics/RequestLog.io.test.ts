import { expect, it } from "@effect/vitest"
import * as LogText from "../../../../src/cli/output/LogText.ts"
import * as Event from "../../../../src/platform/telemetry/logs/Event.ts"
import type * as Line from "../../../../src/platform/telemetry/logs/Line.ts"
import * as Fakes from "../Fakes.ts"
import * as Nodes from "../Nodes.ts"
import { Wire } from "../Wire.ts"

it("never prints the control characters of a request", async () => {
  const lines: Array<Line.Draft> = []
  await using nodes = await Nodes.start({
    functions: [Fakes.manifestOf("app")],
    handler: (_, stream) => Fakes.reply(stream, "", { status: 500 }),
    clients: { onRequests: (batch) => lines.push(...batch) }
  })
  const requests = [["\u001b[2J", "a"], ["\u009b2J", "a"], ["%0a%1b", "a"], ["last", "a\t\u009b2J\u0085"]]
  for (const [path, host] of requests) {
    await using wire = new Wire(nodes.first)
    await wire.request([`GET /function/app/${path} HTTP/1.1`, `Host: ${host}`]).until(/ [45]00 /)
  }
  await expect.poll(() => lines.at(-1)?.request?.path).toBe("/function/app/last")
  const shown = lines.flatMap((line) => Event.ofLine({ ...line, node: "n1", run: 1, seq: 1 }))
    .map((event) => LogText.render(event, { color: false, named: true })).join("")
  expect(shown).toContain("/function/app/%0a%1b 500")
  expect(shown).not.toMatch(/\p{Cc}/u)
})
