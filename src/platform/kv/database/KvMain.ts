/** The key-value store's database thread. */
import process from "node:process"
import { parentPort, workerData } from "node:worker_threads"
import * as BufferGarbage from "../../../os/BufferGarbage.ts"
import { Channel } from "../../../os/Channel.ts"
import { partBytes } from "../Paths.ts"
import * as Executor from "./Executor.ts"
import type { ThreadApi } from "./KvThread.ts"
import * as SqliteFile from "./SqliteFile.ts"

// Node 22 warns that SQLite is experimental.
process.removeAllListeners("warning")

const file = SqliteFile.make(workerData as string)
const run = Executor.make(file, SqliteFile.make)
const channel = new Channel<unknown, ThreadApi>((message) => parentPort?.postMessage(message))
channel.handle({
  run: (command, reply) => {
    reply.end(run(command))
    if (command[0] === "putPart" || command[0] === "getPart") BufferGarbage.addInWorker(partBytes)
  },
  close: () => {
    file.close()
    parentPort?.close()
  }
})
parentPort?.on("message", channel.receive)
