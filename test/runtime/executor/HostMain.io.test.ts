import { afterAll, assert, describe, it } from "@effect/vitest"
import * as ExecutorPool from "../../../src/runtime/executor/pool/ExecutorPool.ts"
import * as Calls from "./Calls.ts"

const pool = ExecutorPool.make({ spares: 1 })
const folder = Calls.folder()
afterAll(async () => {
  await pool.close()
  folder.remove()
})

describe("An executor host", () => {
  it("finishes its calls after the signals that a service manager sends to every process", async () => {
    const code =
      "export default async () => { await new Promise((done) => setTimeout(done, 300)); return new Response(\"done\") }"
    const instance = await pool.start(folder.write(code))
    const answer = Calls.call(instance, "/")
    for (const signal of ["SIGTERM", "SIGINT", "SIGHUP"] as const) {
      for (const pid of pool.pids) process.kill(pid, signal)
    }
    assert.strictEqual((await answer).body, "done")
    assert.isTrue(await instance.ping())
  })
})
