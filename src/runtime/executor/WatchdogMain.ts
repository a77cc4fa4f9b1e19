/** The entry point of the thread that watches a group's event loop. */
import process from "node:process"
import { parentPort, workerData } from "node:worker_threads"
import { Watchdog } from "./group/Watchdog.ts"
import * as MessagePipe from "./guest/MessagePipe.ts"

// The group's event loop may be blocked, so this thread reports its own failure.
process.once("uncaughtException", (error) => {
  MessagePipe.post({ _tag: "Retired", cause: `the watchdog failed: ${String(error)}` })
  process.exit(1)
})

await new Watchdog(workerData, (isMetering) => parentPort?.postMessage(isMetering)).run()
