/** Runs a handler or a group in the main thread of its process, which saves the time and memory of a second thread. The node's
 * `HandlerSandbox` supervises it from outside.
 *
 * Invariants: F2 (a function has only a bounded effect on its node and on other functions). */
import { Socket } from "node:net"
import process from "node:process"
import * as Control from "../channel/Control.ts"
import * as ChildProcesses from "./ChildProcesses.ts"
import * as HandlerRuntime from "./HandlerRuntime.ts"
import { post } from "./MessagePipe.ts"
import * as WorkerDisguise from "./WorkerDisguise.ts"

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
  const { group } = data
  if (group !== undefined) return import("../group/GroupRuntime.ts").then(({ start }) => start(data, group))
  return HandlerRuntime.start({
    ...data,
    post,
    onGraceful: (deliver) => terminate = deliver,
    onSource: WorkerDisguise.pinTimeZone,
    ownHandles: { async: 5, signal: Control.ignoredSignals.length }
  })
}
