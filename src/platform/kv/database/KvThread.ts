/** A `KvDisk` on its own thread, so that disk I/O never delays gossip. Only a node with a copy has the thread. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { type MessagePort, Worker } from "node:worker_threads"
import { Channel, type Notification, type Request } from "../../../os/Channel.ts"
import * as PackageFile from "../../../os/PackageFile.ts"
import * as SqliteError from "../../../os/SqliteError.ts"
import * as SystemError from "../../../os/SystemError.ts"
import * as BufferGarbage from "../../../os/v8/BufferGarbage.ts"
import * as IdleHeap from "../../../os/v8/IdleHeap.ts"
import { KvDisk } from "../KvDisk.ts"
import { partBytes } from "../Paths.ts"
import type { Command, Inspection, Reply } from "./CommandRunner.ts"
import * as SqliteFile from "./SqliteFile.ts"

export interface ThreadApi {
  readonly run: Request<Command, Reply>
  readonly connect: Notification<MessagePort>
  readonly close: Notification
}

const closeTimeout = "5 seconds"
/** Bounds the commands that pile up behind a disk that hangs. */
const maxPending = 256

const main = () => new URL("./KvMain.ts", import.meta.url)

const failed = (reason: "disk" | "failed", message: string): Reply => ({ reason, message, room: undefined })

const start = (dataDir: string) => {
  const worker = new Worker(PackageFile.find("platform/kv/database/KvMain", main), {
    name: "kv",
    workerData: dataDir,
    resourceLimits: { maxYoungGenerationSizeMb: 4 }
  })
  const channel = new Channel<ThreadApi, unknown>((message, transfer) => worker.postMessage(message, transfer))
  let failure = "the database thread stopped"
  let pending = 0
  worker.on("message", channel.receive)
  worker.on("error", (error) => failure = String(error))
  // Copying or loading a store grows the node's heap, long after its own idle check.
  worker.once("exit", IdleHeap.watch())
  const exited = new Promise<void>((resolve) => worker.once("exit", () => resolve(channel.close())))
  return {
    isRunning: () => worker.threadId >= 0,
    run: (command: Command, done: (reply: Reply) => void): void => {
      if (pending >= maxPending) return done(failed("disk", "the disk is not responding"))
      pending++
      channel.request("run", command, {}, (reply) => {
        pending--
        done(reply ?? failed("failed", failure))
      })
    },
    connect: (port: MessagePort): void => channel.notify("connect", port, [port]),
    close: Effect.promise(() => {
      channel.notify("close", undefined)
      return exited
    }).pipe(
      Effect.interruptible,
      Effect.timeoutOrElse({ duration: closeTimeout, orElse: () => Effect.sync(() => worker.unref()) })
    )
  }
}

export const layer = (dataDir: string): Layer.Layer<KvDisk> =>
  Layer.effect(KvDisk)(Effect.gen(function*() {
    const file = SqliteFile.make(dataDir)
    let thread: ReturnType<typeof start> | undefined
    yield* Effect.addFinalizer(() => thread?.close ?? Effect.void)
    const send = (command: Command, done: (reply: Reply) => void): void => {
      if (thread === undefined && command[0] === "inspect" && !file.exists()) {
        const value: Inspection = { state: undefined, bytes: 0, fileBytes: 0, conflicts: 0, damaged: file.damaged() }
        return done({ value, room: file.room() })
      }
      if (thread?.isRunning() !== true) thread = start(dataDir)
      thread.run(command, done)
      if (command[0] === "putPart") BufferGarbage.addLean(partBytes)
    }
    return {
      hasCopy: (other = dataDir) => SqliteFile.make(other).exists(),
      connect: (port) => thread?.isRunning() === true ? thread.connect(port) : port.close(),
      post: (command, done) => {
        try {
          send(command, done)
        } catch (cause) {
          done(failed(SqliteError.isDiskFault(cause) ? "disk" : "failed", SystemError.explainFile(cause, file.path)))
        }
      }
    }
  }))
