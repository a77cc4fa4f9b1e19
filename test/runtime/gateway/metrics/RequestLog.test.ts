import { expect, it } from "@effect/vitest"
import type * as Line from "../../../../src/platform/telemetry/logs/Line.ts"
import * as Fakes from "../Fakes.ts"
import * as Nodes from "../Nodes.ts"

const start = async (logsAllRequests: boolean) => {
  const lines: Array<Line.Draft> = []
  const nodes = await Nodes.simulate({
    functions: [Fakes.manifestOf("app", { timeoutMs: 1000 })],
    handler: ({ url }, stream) => {
      if (url === "/hang") return
      if (url !== "/cut") return Fakes.reply(stream, "hello", { status: Number.parseInt(url.slice(1)) })
      stream.head(Fakes.bytesOf(JSON.stringify({ status: 200, headers: [] })))
      stream.write(Fakes.bytesOf("part"))
    },
    clients: { logsAllRequests, onRequests: (batch) => lines.push(...batch) }
  })
  const call = (path: string, asking?: Nodes.Asking) => Nodes.call(nodes.first, path, asking)
  const read = () => nodes.clock.advance(1000).then(() => lines.splice(0))
  return { ...nodes, call, read }
}

it("records errors without their query strings or credentials, and counts every response", async () => {
  await using site = await start(false)
  const headers = { host: "node.test", authorization: "Bearer secret", "x-forwarded-for": "203.0.113.9" }
  for (const path of ["200", "500?token=secret", "hang", "cut"]) await site.call(`/function/app/${path}`, { headers })
  await site.call("http://user:secret@other.test/function/none?secret")
  await site.call("/healthz")
  const lines = await site.read()
  const request = { client: "203.0.113.9", host: "node.test", method: "GET" }
  expect(lines).toMatchObject([
    { function: "app", level: "error", request: { ...request, path: "/function/app/500", status: 500, bytes: 5 } },
    { level: "error", request: { status: 504, reason: "timeout", durationMs: expect.closeTo(1000, -2) } },
    { level: "error", request: { status: 200, bytes: 4, reason: "timeout" } },
    { level: "warn", request: { client: "127.0.0.1", host: "other.test", status: 404, reason: "not-found" } }
  ])
  expect(JSON.stringify(lines)).not.toContain("secret")
  expect((await site.call("/metrics")).text.match(/(?<=^shoal_gateway_responses_total).*/gm)).toEqual([
    `{function="app",status="2xx"} 2`,
    `{function="app",status="5xx"} 2`,
    `{function="",status="4xx"} 1`
  ])
})

it("records successes on request, and clients that leave", async () => {
  await using site = await start(true)
  await site.call("/function/app/200")
  const leaving = site.call("/function/app/hang", {
    method: "POST",
    onRequest: (request) => void request.write("x", () => site.clock.setTimer(100, () => request.destroy()))
  })
  await expect(leaving).rejects.toThrow()
  expect((await site.read()).map(({ level, request }) => [level, request?.status])).toEqual([
    ["info", 200],
    ["warn", expect.toBeOneOf([400, 499])]
  ])
})

it("keeps recording server errors during a flood of other errors, and says how many it dropped", async () => {
  await using site = await start(false)
  await site.call("/function/app/200")
  await Promise.all(Array.from({ length: 130 }, () => site.call("/function/app/404")))
  await site.call("/function/app/500")
  const lines = await site.read()
  expect(lines.filter(({ level }) => level === "warn").map(({ lost = 0 }) => lost)).toEqual([...Array(99).fill(0), 30])
  expect(lines.at(-1)?.request?.status).toBe(500)
})

it("keeps requests of different levels in order, even within one millisecond", async () => {
  await using site = await start(true)
  await site.call("/function/app/200")
  await site.read()
  const statuses = Array.from({ length: 60 }, (_, index) => [500, 404, 200][index % 3])
  await Promise.all(statuses.map((status) => site.call(`/function/app/${status}`)))
  expect((await site.read()).map(({ request }) => request?.status)).toEqual(statuses)
})
