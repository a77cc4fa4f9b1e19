/** Handlers that change built-in objects or outlast their callers, which the fast path of a call must allow. */
import { setTimeout as sleep } from "node:timers/promises"
import { afterAll, beforeAll, describe, expect, it } from "vitest"
import { LocalCluster, shoal } from "./LocalCluster.ts"

let cluster: LocalCluster

const deploy = async (service: string, code: string): Promise<void> => {
  const body = JSON.stringify({ service, bundle: btoa(code) })
  const response = await cluster.node("n1").call("/system/functions", { method: "POST", body })
  expect(response.status, response.body).toBe(200)
}

const call = (name: string, init?: RequestInit): Promise<Response> =>
  fetch(`${cluster.node("n2").http}/function/${name}`, init)

beforeAll(async () => {
  cluster = await LocalCluster.start(2)
})

afterAll(() => cluster.stop())

describe("a handler", () => {
  it.each([
    ["status", `Object.defineProperty(response, "status", { value: 201 })`, "201 1 old"],
    ["headers", `Object.defineProperty(response, "headers", { value: new Headers({ a: "2" }) })`, "200 2 old"],
    ["body", `Object.defineProperty(response, "body", { value: new Response("new").body })`, "200 1 new"],
    [
      "prototype",
      `Object.setPrototypeOf(response, class extends Response { get status() { return 202 } }.prototype)`,
      "202 1 old"
    ]
  ])("may replace the %s of a response whose headers it has used", async (name, change, expected) => {
    await deploy(
      name,
      `export default () => { const response = new Response("old"); response.headers.set("a", "1"); ${change}; return response }`
    )
    const response = await call(name)
    expect(`${response.status} ${response.headers.get("a")} ${await response.text()}`).toBe(expected)
  })

  it.each([
    ["assigned", "shared.extra = () => 1"],
    ["defined", `Object.defineProperty(shared, "extra", { value: () => 1 })`]
  ])("finds a method on all headers once it is %s on their prototype", async (name, change) => {
    await deploy(
      name,
      `let shared
      export default async (request) => {
        if (!shared) { shared = Object.getPrototypeOf(request.headers); ${change} }
        const all = [request.headers, new Headers(), (await fetch("data:,")).headers, new Headers()]
        return new Response(all.map((headers) => headers.extra?.()).join())
      }`
    )
    for (let turn = 0; turn < 2; turn++) expect(await (await call(name)).text()).toBe("1,1,1,1")
  })

  it("is healthy if it finishes its work after its callers have left", async () => {
    const work = "await new Promise((done) => setTimeout(done, 4000))"
    const handlers = {
      "late-fetch": `export default async () => { ${work}; return new Response("done") }`,
      "late-lambda": `export const handler = async () => { ${work}; return { statusCode: 200 } }`,
      "late-server": `import { createServer } from "node:http"
        export default createServer((request, response) => void setTimeout(() => response.end("done"), 4000))`
    }
    for (const [name, code] of Object.entries(handlers)) await deploy(name, code)
    for (let turn = 0; turn < 8; turn++) {
      const calls = Object.keys(handlers).map((name) => call(name, { signal: AbortSignal.timeout(3000) }))
      await Promise.all([...calls.map((each) => expect(each).rejects.toThrow(/timeout/)), sleep(9000)])
    }
    const { stdout } = await shoal(["doctor", "--server", cluster.node("n1").http])
    expect(stdout).toContain("members")
    expect(stdout).not.toContain("late-")
  })
})
