/** The key-value store's database thread. */
import process from "node:process"
import { type MessagePort, parentPort, workerData } from "node:worker_threads"
import type * as KvLink from "../../../contract/protocol/KvLink.ts"
import { Channel } from "../../../os/Channel.ts"
import * as BufferGarbage from "../../../os/v8/BufferGarbage.ts"
import { partBytes } from "../Paths.ts"
import * as CommandRunner from "./CommandRunner.ts"
import type { ThreadApi } from "./KvThread.ts"
import * as SqliteFile from "./SqliteFile.ts"

const file = SqliteFile.make(workerData as string)
const run = CommandRunner.make(file, SqliteFile.make)
const channel = new Channel<unknown, ThreadApi>((message) => parentPort?.postMessage(message))
let gateway: MessagePort | undefined
channel.handle({
  run: (command, reply) => {
    reply.end(run(command))
    if (command[0] === "putPart" || command[0] === "getPart") BufferGarbage.addInWorker(partBytes)
  },
  connect: (port) => {
    gateway?.close()
    // After a refusal, the gateway asks the control plane, which reports any fault.
    gateway = port.on("message", ({ lease, names }: KvLink.LeasedRead) => {
      const reply = run(["readLeased", { lease, names, at: Number(process.hrtime.bigint()) / 1e6 }])
      port.postMessage("value" in reply ? reply.value : undefined)
    })
  },
  close: () => {
    gateway?.close()
    file.close()
    parentPort?.close()
  }
})
parentPort?.on("message", channel.receive)
