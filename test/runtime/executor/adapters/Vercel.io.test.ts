import { afterAll, assert, it } from "@effect/vitest"
import * as ExecutorPool from "../../../../src/runtime/executor/pool/ExecutorPool.ts"
import * as Calls from "../Calls.ts"

const pool = ExecutorPool.make()
const folder = Calls.folder()
afterAll(async () => {
  await pool.close()
  folder.remove()
})

it("An undeclared handler gets req.body even if it passes the request to other code", async () => {
  const instance = await pool.start(folder.write(`
    const raw = (req) => new Promise((resolve) => {
      let text = ""
      req.on("data", (chunk) => text += chunk).on("end", () => resolve(text))
    })
    export default async (req, res) => res.json([req.body, (await raw(req)).length])`))
  const cases = [[`{"a":1}`, `[{"a":1},7]`], ["{", "Invalid JSON"], [`${" ".repeat(1e5)}1`, "[1,100001]"]] as const
  for (const [text, expected] of cases) {
    const headers = [["content-type", "application/json"], ["content-length", `${text.length}`]] as const
    const { body } = await Calls.call(instance, "/", { method: "POST", headers, body: Buffer.from(text) })
    assert.strictEqual(body, expected)
  }
})
