/** Reports a function's child processes to the host, which kills them when the instance stops. The worker thread cannot
 * kill them, because it runs no more code once it is terminated. */
import type { ChildProcess } from "node:child_process"
import * as DiagnosticsChannel from "node:diagnostics_channel"

const childOf = (message: unknown): ChildProcess | undefined =>
  typeof message === "object" && message !== null && "process" in message
    ? message.process as ChildProcess
    : undefined

export const install = (report: (child: { readonly pid: number; readonly runs: boolean }) => void): void => {
  DiagnosticsChannel.subscribe("child_process", (message) => {
    const child = childOf(message)
    const notify = (runs: boolean) => (): void => {
      if (child?.pid !== undefined) report({ pid: child.pid, runs })
    }
    child?.once("spawn", notify(true)).once("exit", notify(false))
  })
}
