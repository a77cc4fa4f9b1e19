/** The node's handle to a task that the supervisor runs (see `TaskRun`).
 *
 * Invariants: F2 (a task has only a bounded effect on its node and on other functions). */
import type * as Executor from "../../../contract/protocol/Executor.ts"
import * as TaskLink from "../../../contract/protocol/TaskLink.ts"
import * as Control from "../channel/Control.ts"
import { type ExecutorHost, killedByKernel } from "../pool/ExecutorHost.ts"
import type { MemoryBudget } from "../pool/MemoryBudget.ts"

export interface Settings {
  readonly supervisor: ExecutorHost
  readonly memory: MemoryBudget
  readonly graceMs: number
  readonly nice: number
  readonly onLog: (log: Executor.Log) => void
}

export const run = (spec: Executor.TaskSpec, { graceMs, memory, nice, onLog, supervisor }: Settings): Executor.Task => {
  const { command, env, input, isTerminal, label, limits: { memoryMb }, name, onOutput, timeoutMs, version } = spec
  const ended = Promise.withResolvers<TaskLink.Exit>()
  const resident = {
    memoryMb: 0,
    reason: undefined as Executor.ExitReason | undefined,
    exited: ended.promise.then((): Executor.ExitReason => resident.reason ?? { kind: "stopped", message: "it ended" }),
    abort: (reason: Executor.ExitReason): void => {
      resident.reason = reason
      supervisor.killGroup(id)
    }
  }
  const task = { command, env, graceMs, input, isTerminal, label, memoryMb, nice, timeoutMs }
  const writes: Array<(isOpen: boolean) => void> = []
  const id = supervisor.runTask(
    { ...task, ...Control.originOf(spec), isStreamed: onOutput !== undefined },
    (message) => {
      switch (message._tag) {
        case "Group":
          memory.follow(spec, resident)
          return spec.onStarted()
        case "Memory":
          return void (resident.memoryMb = message.mb)
        case "Line": {
          const text = message.line.text === "" ? "" : `[${label ?? "run"}] ${message.line.text}`
          return onLog({ ...message.line, callId: spec.callId, instance: `task-${id}`, name, version, text })
        }
        case "Output": {
          const { base64, stream } = message
          const acknowledge = (): void => supervisor.acknowledge(id, stream)
          return void onOutput?.({ stream, data: Buffer.from(base64, "base64") }).then(acknowledge, acknowledge)
        }
        case "Written":
          return writes.shift()?.(message.isOpen)
        case "Finished":
          if (message.wasKilled && memory.hasKernelKilled()) resident.reason ??= killedByKernel
          return ended.resolve(
            resident.reason === undefined
              ? message.exit
              : { ...TaskLink.failed(`ended: ${resident.reason.message}`), code: 137 }
          )
        default:
          return undefined
      }
    }
  )
  return {
    exited: ended.promise,
    write: (data) => {
      supervisor.writeInput(id, data)
      return Promise.race([new Promise<boolean>((written) => writes.push(written)), ended.promise.then(() => false)])
    },
    stop: async () => {
      supervisor.killWorker(id)
      await ended.promise
    }
  }
}
