/** Identifies a process even if its PID is later reused.
 *
 * On Linux, the identity includes the start time and the kernel's boot ID. Other systems use only the PID.
 * Processes in other containers are not visible. */
import * as Fs from "node:fs/promises"
import process from "node:process"
import * as ProcessStat from "./ProcessStat.ts"

export interface ProcessIdentity {
  readonly pid: number
  /** The process start time in clock ticks since boot, or "" if unknown. */
  readonly started: string
  /** The kernel's boot ID, or "" if unknown. */
  readonly boot: string
}

const readText = (file: string): Promise<string> => Fs.readFile(file, "utf8").catch(() => "")

const statOf = async (pid: number) => ProcessStat.parse(await readText(`/proc/${pid}/stat`))

const readBootId = async (): Promise<string> => (await readText("/proc/sys/kernel/random/boot_id")).trim()

export const of = async (pid: number): Promise<ProcessIdentity> => {
  const { started } = await statOf(pid)
  return { pid, started, boot: await readBootId() }
}

export const own = (): Promise<ProcessIdentity> => of(process.pid)

const pidExists = (pid: number): boolean => {
  try {
    process.kill(pid, 0)
    return true
  } catch (cause) {
    return typeof cause === "object" && cause !== null && "code" in cause && cause.code === "EPERM"
  }
}

export const isRunning = async ({ boot, pid, started }: ProcessIdentity): Promise<boolean> => {
  if (!pidExists(pid) || boot !== await readBootId()) return false
  if (started === "") return true
  const found = await statOf(pid)
  return started === found.started && found.state !== "Z" && found.state !== "X"
}
