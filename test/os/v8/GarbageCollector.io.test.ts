import { assert, describe, it } from "@effect/vitest"
import { execFile } from "node:child_process"
import process from "node:process"
import { promisify } from "node:util"

const collector = new URL("../../../src/os/v8/GarbageCollector.ts", import.meta.url).href
const threads = 4
const rounds = 50

/** Each round loads a new copy of the module, and waits for the other threads before its first collection. */
const thread = `
  const arrivals = require("node:worker_threads").workerData
  const run = async () => {
    for (let round = 0; round < ${rounds}; round++) {
      const { collect } = await import("${collector}?" + round)
      Atomics.add(arrivals, round, 1)
      Atomics.notify(arrivals, round)
      for (let seen; (seen = Atomics.load(arrivals, round)) < ${threads};) Atomics.wait(arrivals, round, seen)
      collect({ type: "minor" })
    }
  }
  run()`

const program = `
  const { Worker } = require("node:worker_threads")
  const workerData = new Int32Array(new SharedArrayBuffer(4 * ${rounds}))
  for (let i = 0; i < ${threads}; i++) new Worker(${JSON.stringify(thread)}, { eval: true, workerData })
  process.once("beforeExit", () => console.log(require("node:vm").runInNewContext("typeof gc")))`

describe("GarbageCollector", () => {
  it("works on threads that first use it at the same moment, and restores V8's flag", async () => {
    const { stdout } = await promisify(execFile)(process.execPath, ["--eval", program], { timeout: 60_000 })
    assert.strictEqual(stdout, "undefined\n")
  })
})
