/** Starts a function with no file descriptors left, and prints its response or the error. The descriptors are freed
 * after the first failure, unless the argument is `ever`. */
import type { ChildProcess } from "node:child_process"
import * as DiagnosticsChannel from "node:diagnostics_channel"
import * as Fs from "node:fs"
import process from "node:process"
import * as Executor from "../../../src/contract/protocol/Executor.ts"
import * as ExecutorPool from "../../../src/runtime/executor/pool/ExecutorPool.ts"
import * as Calls from "./Calls.ts"

const held: Array<number> = []
const free = (): void => held.splice(0).forEach((file) => Fs.closeSync(file))
const fill = (): void => {
  try {
    while (true) held.push(Fs.openSync("/dev/null", "r"))
  } catch {
    // The limit has been reached.
  }
}

const pool = ExecutorPool.make({ spares: 0 })
const spec = Calls.spec("hello")
Fs.readFileSync(spec.bundlePath)
let failed = 0
DiagnosticsChannel.subscribe("child_process", (message) => {
  const { process: child } = message as { readonly process: ChildProcess }
  child.once("error", () => {
    failed++
    if (process.argv[2] !== "ever") free()
  })
})
fill()
const outcome = await pool.start(spec).then((instance) => Calls.call(instance, "/"), (error: unknown) => error)
free()
console.log(JSON.stringify(
  Executor.isStartError(outcome) ? { failed, reason: outcome.reason, message: outcome.message } : { failed, outcome }
))
await pool.close()
