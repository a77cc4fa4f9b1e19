/** The entry point of a host's worker thread, which boots as a spare and then runs one handler.
 *
 * Invariants: F2 (a function has only a bounded effect on its node and on other functions). */
import { parentPort, workerData } from "node:worker_threads"
import type * as Control from "./channel/Control.ts"
import * as ChildProcesses from "./guest/ChildProcesses.ts"
import * as HandlerRuntime from "./guest/HandlerRuntime.ts"

const data: Control.WorkerData = workerData

const post = (message: Control.FromWorker): void => parentPort?.postMessage(message)

ChildProcesses.install((child) => post({ _tag: "Child", ...child }))
await HandlerRuntime.start({
  ...data,
  post,
  // Threads do not receive signals, so the host sends a message instead.
  onGraceful: (terminate) => parentPort?.once("message", terminate),
  ownHandles: { async: 5 }
})
