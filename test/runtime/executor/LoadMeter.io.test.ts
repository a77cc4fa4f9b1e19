import { afterAll, assert, describe, it } from "@effect/vitest"
import * as ExecutorPool from "../../../src/runtime/executor/pool/ExecutorPool.ts"
import * as Calls from "./Calls.ts"

const pool = ExecutorPool.make({ spares: 0 })
const written = Calls.folder()
afterAll(async () => {
  await pool.close()
  written.remove()
})

const code = `export default async (request) => {
  if (request.url.endsWith("/wait")) await new Promise(() => {})
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 30)
  return new Response("done")
}`

describe("an instance's load", () => {
  it("includes blocking time but not calls that wait for I/O", async () => {
    const instance = await pool.start(written.write(code))
    for (let i = 0; i < 4; i++) await Calls.call(instance, "/block")
    assert.isAbove(instance.costMs ?? 0, 25)
    assert.strictEqual(instance.backlog, 0)

    for (let i = 0; i < 20; i++) void Calls.call(instance, "/wait")
    assert.strictEqual(instance.backlog, 20)
    await new Promise<void>((done) => {
      instance.onLoad = () => instance.backlog === 0 ? done() : undefined
    })
    assert.strictEqual(instance.inflight, 20)
  })
})
