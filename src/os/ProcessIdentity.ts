/** Recognises a process again, also after the machine has given its id to another one.
 *
 * Boundary: Linux says when a process began and which boot of the machine it is; elsewhere the id alone counts. Processes in other
 * containers are not seen. */
import * as Fs from "node:fs/promises"
import process from "node:process"

export interface ProcessIdentity {
  readonly pid: number
  /** start of the process in clock ticks since boot; "" where it is not known */
  readonly started: string
  /** boot of the machine; "" where it is not known */
  readonly boot: string
}

const readText = (file: string): Promise<string> => Fs.readFile(file, "utf8").catch(() => "")

/** State and start of a process: fields 3 and 22 of /proc/PID/stat. The name before them may contain anything, so count
 * from its closing bracket. */
export const parseStat = (stat: string): { readonly state: string; readonly started: string } => {
  const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ")
  return { state: fields[0] ?? "", started: fields[19] ?? "" }
}

const statOf = async (pid: number) => parseStat(await readText(`/proc/${pid}/stat`))

const bootOf = async (): Promise<string> => (await readText("/proc/sys/kernel/random/boot_id")).trim()

export const of = async (pid: number): Promise<ProcessIdentity> => {
  const { started } = await statOf(pid)
  return { pid, started, boot: await bootOf() }
}

/** Of this process. */
export const own = (): Promise<ProcessIdentity> => of(process.pid)

const runs = (pid: number): boolean => {
  try {
    process.kill(pid, 0)
    return true
  } catch (cause) {
    return typeof cause === "object" && cause !== null && "code" in cause && cause.code === "EPERM"
  }
}

export const isRunning = async ({ boot, pid, started }: ProcessIdentity): Promise<boolean> => {
  if (!runs(pid) || boot !== await bootOf()) return false
  if (started === "") return true
  const found = await statOf(pid)
  return started === found.started && found.state !== "Z" && found.state !== "X"
}
