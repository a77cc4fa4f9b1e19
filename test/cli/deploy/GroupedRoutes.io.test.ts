/** Runs real bundles with routes in a group, because their router changes shared objects. */
import { afterAll, expect, it } from "@effect/vitest"
import * as Calls from "../../runtime/executor/Calls.ts"
import * as Members from "../../runtime/executor/group/Members.ts"
import * as Projects from "./Projects.ts"

const projects = Projects.make()
const open = Members.makeFixture()
afterAll(projects.close)

const server = `import http from "node:http"\nhttp.createServer((_, response) => response.end("NAME")).listen(3000)`
const handlers = [
  ["fetch", `export default () => new Response("NAME")`],
  ["node", server],
  ["vercel", server],
  ["vercel", `export default (_, response) => response.send("NAME")`],
  ["lambda", `export const handler = async () => ({ statusCode: 200, body: "NAME" })`],
  ["netlify", `export default () => new Response("NAME")`],
  ["cloudflare", `export default { fetch: () => new Response("NAME") }`]
] as const

it("keeps functions with routes in their group, each with its own `listen`", async () => {
  const { pool, start } = await open("without")
  const neighbor = await start()
  await Promise.all(handlers.map(async ([type, source], at) => {
    const { code } = await projects.bundle(projects.write({
      "function.json": { type, group: "g", routes: [{ path: "/", file: "handler.js" }] },
      "handler.js": source.replace("NAME", `member ${at}`)
    }))
    const instance = await start(Buffer.from(code).toString())
    expect((await Calls.call(instance, "/")).body).toBe(`member ${at}`)
  }))
  expect(pool.separations).toEqual([])
  const isOriginal = `require("http").Server.prototype.listen === require("net").Server.prototype.listen`
  expect(await Members.evaluate(neighbor, isOriginal)).toBe(true)
})
