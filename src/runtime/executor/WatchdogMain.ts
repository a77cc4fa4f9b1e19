/** The entry point of the thread that watches a group's event loop. */
import { parentPort, workerData } from "node:worker_threads"
import { Watchdog } from "./group/Watchdog.ts"

await new Watchdog(workerData, (isMetering) => parentPort?.postMessage(isMetering)).run()
