/** Handlers that resemble another style. */
import { afterAll, assert, describe, it } from "@effect/vitest"
import * as ExecutorPool from "../../../src/runtime/executor/pool/ExecutorPool.ts"
import * as Calls from "./Calls.ts"

const pool = ExecutorPool.make()
const folder = Calls.folder()
afterAll(async () => {
  await pool.close()
  folder.remove()
})

const own = `function own(value) { this.end("own " + value) }`
const wrap = "const wrap = (inner) => (...args) => inner(...args); export const handler = wrap"

describe("A handler", () => {
  it.each([
    [`${own}; export default (req, res) => { res.json = own; res.status(201).json(1) }`, "201 own 1"],
    [`export default (req, res) => { const { json } = res; res.json = (v) => json([v]); res.json(1) }`, "200 [1]"],
    [`export default async (event) => ({ statusCode: 201, status: 202, body: event.method })`, "202 GET"],
    [`export default async (event) => ({ statusCode: 201, body: event.method ?? event.httpMethod })`, "201 GET"],
    [`${wrap}((event, context, done) => { setTimeout(done, 1, null, { statusCode: 201, body: "a" }) })`, "201 a"],
    [`${wrap}((event, context, done) => setTimeout(done, 1, null, { statusCode: 201, body: "b" }))`, "201 b"],
    [`${wrap}((event) => ({ c: 1 }))`, `200 {"c":1}`]
  ])("%s answers %s", async (code, expected) => {
    const { body, status } = await Calls.call(await pool.start(folder.write(code)), "/")
    assert.strictEqual(`${status} ${body}`, expected)
  })
})
