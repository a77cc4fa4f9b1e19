/** Signals processes that may already have exited. */
import process from "node:process"

/** Returns false if the process no longer exists. The signal 0 only checks that. */
export const send = (pid: number, name: NodeJS.Signals | 0): boolean => {
  try {
    return process.kill(pid, name)
  } catch {
    return false
  }
}

/** Signals a process group. `leader` is undefined for a child process that could not be spawned. */
export const sendToGroup = (leader: number | undefined, name: NodeJS.Signals | 0): boolean =>
  leader !== undefined && send(-leader, name)
