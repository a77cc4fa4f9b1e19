import { afterAll, describe, expect, it } from "@effect/vitest"
import type * as Executor from "../../../src/contract/protocol/Executor.ts"
import * as ExecutorPool from "../../../src/runtime/executor/pool/ExecutorPool.ts"
import * as Apps from "./Apps.ts"
import * as Calls from "./Calls.ts"

const pool = ExecutorPool.make({ spares: 0, graceMs: 100 })
const folder = Calls.folder()
afterAll(async () => {
  await pool.close()
  folder.remove()
})

const runOn = (instance: Executor.Instance, cron = "0 3 * * *") =>
  Calls.call(instance, "/", {
    method: "POST",
    headers: [["x-shoal-schedule", cron], ["x-shoal-scheduled-time", "2027-01-31T03:00:00.000Z"]]
  })

const worker = (code: string) => folder.write(code, { env: { NAME: "Ada" } })
const app = (code: string) => ({
  ...Apps.write(folder.path, { entry: "app.mjs" }, { "app.mjs": code }),
  env: { NAME: "Ada" }
})

const record = `const seen = []
  async function scheduled({ cron, scheduledTime }, env, { waitUntil, signal }) {
    waitUntil(new Promise((resolve) => setTimeout(resolve, 5)).then(() => seen.push(cron, scheduledTime, env.NAME, signal.aborted)))
  }`
const server = `(await import("node:http")).createServer((req, res) => res.end(JSON.stringify(seen)))`

describe("a scheduled export", () => {
  it.each([
    ["beside fetch", worker(`${record}; export default { scheduled, fetch: () => Response.json(seen) }`)],
    [
      "in an app that listens later",
      worker(`${record}; export { scheduled }; const app = ${server}; setTimeout(() => app.listen(80), 20)`)
    ],
    ["in a process that listens on PORT", app(`${record}; export { scheduled }; ${server}.listen(process.env.PORT)`)]
  ])("%s receives scheduled runs only", async (_, spec) => {
    const instance = await pool.start(spec)
    expect((await Calls.call(instance, "/", { method: "POST" })).body).toBe("[]")
    expect((await runOn(instance)).status).toBe(204)
    expect(JSON.parse((await Calls.call(instance, "/")).body)).toEqual([
      "0 3 * * *",
      Date.UTC(2027, 0, 31, 3),
      "Ada",
      false
    ])
  })

  it.each([["worker", worker], ["process", app]])(
    "can be a %s's only export, and reports failures",
    async (_, write) => {
      const instance = await pool.start(write(`export async function scheduled(event, env, context) {
      if (event.cron === "later") context.waitUntil(Promise.reject(new Error("failed later")))
      if (event.cron === "final") event.noRetry()
      if (event.cron === "final" || event.cron === "throw") throw new Error("failed now")
    }`))
      expect((await runOn(instance)).status).toBe(204)
      expect(JSON.stringify((await runOn(instance, "throw")).error)).toContain("failed now")
      expect(JSON.stringify((await runOn(instance, "later")).error)).toContain("failed later")
      expect((await runOn(instance, "final")).status).toBe(422)
      expect((await Calls.call(instance, "/", { method: "POST" })).status).toBe(404)
    }
  )

  it("is not mistaken for a router's catch-all method", async () => {
    const instance = await pool.start(worker(`export default {
      __proto__: new Proxy({}, { get: () => () => {} }),
      fetch: (request) => new Response(request.method)
    }`))
    expect((await runOn(instance)).body).toBe("POST")
  })
})
