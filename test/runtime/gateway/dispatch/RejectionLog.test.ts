import { expect, it } from "@effect/vitest"
import { once } from "node:events"
import * as Http from "node:http"
import * as Fakes from "../Fakes.ts"
import * as Nodes from "../Nodes.ts"

it("logs oversized uploads under the function's name, at a limited rate", async () => {
  await using nodes = await Nodes.simulate({
    functions: [Fakes.manifestOf("upload", { bodyBytes: 10 })],
    handler: () => {}
  })
  const send = async (length: number, text: string) => {
    const request = Http.request({
      host: "127.0.0.1",
      port: nodes.first.port,
      path: "/function/upload",
      method: "POST",
      agent: nodes.first.agent(),
      headers: length === 0 ? {} : { "content-length": length }
    })
    request.on("error", () => {}).write(text)
    const [response] = await once(request, "response")
    request.destroy()
    return response.statusCode
  }
  const causes = () =>
    nodes.first.log.filter(({ fields }) => fields["function"] === "upload" && "cause" in fields)
      .map(({ fields }) => fields["cause"])
  expect([await send(11, "x"), await send(0, "x".repeat(11))]).toEqual([413, 413])
  expect(causes()).toEqual([
    expect.stringMatching(/413: .* larger than 10 bytes/),
    expect.stringMatching(/413: .* larger than 10 bytes/)
  ])
  await Promise.all(Array.from({ length: 110 }, () => send(11, "x")))
  expect(causes().length).toBeLessThanOrEqual(100)
})
