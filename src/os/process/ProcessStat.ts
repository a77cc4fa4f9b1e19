/** Reads the status of a process or a thread from Linux's `/proc`. */
import * as KernelFiles from "./KernelFiles.ts"

/** The fields of `/proc/PID/stat`. If the process has exited, the strings are empty. */
export interface ProcessStat {
  /** A letter, such as `R` for runnable, `T` for stopped or `Z` for a zombie. */
  readonly state: string
  readonly parent: number
  readonly group: number
  readonly session: number
  /** The CPU time used so far, including that of the children that it has waited for. */
  readonly cpuMs: number
  /** The start time in clock ticks since boot, which tells the process from a later one with the same ID. */
  readonly started: string
}

const tickMs = 10

/** The command name can contain any character, so fields are counted from its closing parenthesis. */
export const parse = (text: string): ProcessStat => {
  const fields = text.slice(text.lastIndexOf(")") + 2).split(" ")
  const [state = "", parent, group, session] = fields
  const cpuMs = tickMs * fields.slice(11, 15).reduce((ticks, field) => ticks + Number(field), 0)
  return {
    state,
    parent: Number(parent),
    group: Number(group),
    session: Number(session),
    cpuMs,
    started: fields[19] ?? ""
  }
}

/** `task` is a process ID, or the path of a thread such as `PID/task/TID`. */
export const read = (task: number | string): ProcessStat => parse(KernelFiles.read(`/proc/${task}/stat`))
