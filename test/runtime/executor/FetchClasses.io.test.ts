/** Checks that a handler cannot tell whether the Fetch API was loaded before it ran, or only when it needed it. */
import { afterAll, assert, it } from "@effect/vitest"
import * as ExecutorPool from "../../../src/runtime/executor/pool/ExecutorPool.ts"
import * as Calls from "./Calls.ts"

const pool = ExecutorPool.make({ spares: 0 })
const folder = Calls.folder()
afterAll(async () => {
  await pool.close()
  folder.remove()
})

const evaluate = async (expression: string): Promise<ReadonlyArray<unknown>> => {
  const instance = await pool.start(folder.write(`export default async (request) => Response.json([
    await (async () => ${expression})(),
    process.moduleLoadList.some((name) => name.includes("undici"))
  ])`))
  const { body, error } = await Calls.call(instance, "/a", { method: "POST", body: Buffer.from("1") })
  await instance.stop("done")
  assert.isUndefined(error)
  return JSON.parse(body)
}

it("serves a simple handler without loading the Fetch API", async () => {
  const expression = "[request.method, request.url, await request.json(), new Response('a', { status: 404 }).ok]"
  assert.deepStrictEqual(await evaluate(expression), [["POST", "http://function/a", 1, false], false])
})

it.each<[string, unknown]>([
  ["[request instanceof Request, request instanceof Response, request.constructor === Request]", [true, false, true]],
  ["[Response.name, Request.length, Object.keys(Response).sort()]", ["Response", 1, ["error", "json", "redirect"]]],
  ["[await request.text(), request.headers.has('a'), request.bodyUsed]", ["1", false, true]],
  [
    "{ const keys = []; for (const key in request) keys.push(key); return ['url', 'body'].every((key) => keys.includes(key)) }",
    true
  ],
  ["Object.prototype.toString.call(new Response())", "[object Response]"],
  ["new (class extends Object.freeze(Response) {})('a').text()", "a"],
  ["(await fetch('data:,a')).constructor === globalThis.Response", true],
  ["{ Request.prototype.text = () => 'patched'; return request.text() }", "patched"],
  ["{ const made = new Response('a'); globalThis.Response = { json: Response.json }; return made.text() }", "a"],
  ["{ try { Response() } catch (error) { return error.name } }", "TypeError"]
])("loads it for %s", async (expression, expected) => {
  assert.deepStrictEqual(await evaluate(expression), [expected, true])
})
