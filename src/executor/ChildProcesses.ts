/** Reports the processes that a function starts, so that they end with its instance.
 *
 * Boundary: the host ends them, because a thread that is terminated runs nothing any more. What those processes have started
 * themselves and left behind belongs to process 1. */
import type { ChildProcess } from "node:child_process"
import * as DiagnosticsChannel from "node:diagnostics_channel"

const childOf = (message: unknown): ChildProcess | undefined =>
  typeof message === "object" && message !== null && "process" in message
    ? message.process as ChildProcess
    : undefined

/** From now on, in this thread. */
export const install = (report: (child: { readonly pid: number; readonly runs: boolean }) => void): void => {
  DiagnosticsChannel.subscribe("child_process", (message) => {
    const child = childOf(message)
    const tell = (runs: boolean) => (): void => {
      if (child?.pid !== undefined) report({ pid: child.pid, runs })
    }
    child?.once("spawn", tell(true)).once("exit", tell(false))
  })
}
