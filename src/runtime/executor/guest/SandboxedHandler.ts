/** Runs a handler in the main thread of its sandbox, which saves the time and memory of a second thread. The node's
 * `HandlerSandbox` supervises it from outside. Invariants: F2. */
import { writeSync } from "node:fs"
import { Socket } from "node:net"
import process from "node:process"
import * as Control from "../channel/Control.ts"
import * as ChildProcesses from "./ChildProcesses.ts"
import * as HandlerRuntime from "./HandlerRuntime.ts"
import * as WorkerDisguise from "./WorkerDisguise.ts"

/** The function may replace the originals. */
const [write, stringify] = [writeSync, JSON.stringify]
const pause = new Int32Array(new SharedArrayBuffer(4))

/** Writes synchronously, so that the message arrives even if the function then hangs or exits. */
const post = (message: Control.FromSandbox): void => {
  const bytes = Buffer.from(`${stringify(message)}\n`)
  for (let written = 0; written < bytes.length;) {
    try {
      written += write(Control.messageDescriptor, bytes, written)
    } catch (error) {
      if (Reflect.get(Object(error), "code") !== "EAGAIN") return // The node is gone, and the sandbox ends with it.
      Atomics.wait(pause, 0, 0, 1)
    }
  }
}

export const start = (data: Control.SandboxData): Promise<void> => {
  let terminate: (() => void) | undefined
  const obey = (commands: Buffer): void => {
    if (commands.includes(Control.commands.measure)) {
      const { external_memory: buffers, used_heap_size: heap } = process.getBuiltinModule("node:v8").getHeapStatistics()
      post({ _tag: "Heap", heap, buffers })
    }
    if (commands.includes(Control.commands.terminate)) terminate?.()
  }
  new Socket({ fd: Control.messageDescriptor, writable: false }).on("data", obey).on("error", () => {}).unref()
  WorkerDisguise.install()
  ChildProcesses.install(({ runs }) => void (runs && post({ _tag: "Spawned" })))
  process.title = "shoal executor host"
  process.on("exit", (code) => post({ _tag: "Exiting", code: Number(code) }))
  return HandlerRuntime.start({
    ...data,
    post,
    onGraceful: (deliver) => terminate = deliver,
    onSource: WorkerDisguise.pinTimeZone,
    ownHandles: { async: 5, signal: Control.ignoredSignals.length }
  })
}
