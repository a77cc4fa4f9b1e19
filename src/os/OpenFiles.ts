/** How many files and connections this process may have open, and how many it has.
 *
 * Boundary: numbers of the operating system; what follows from them is up to the caller. */
import * as Fs from "node:fs"
import { readdir } from "node:fs/promises"

/** One entry for each. */
const folder = process.platform === "linux" ? "/proc/self/fd" : "/dev/fd"

/** Infinity where there is no limit, or none to be found. */
export const limit = (): number => {
  try {
    const line = /^Max open files +(\d+|unlimited)/m.exec(Fs.readFileSync("/proc/self/limits", "utf8"))?.[1]
    return line === undefined || line === "unlimited" ? Infinity : Number(line)
  } catch {
    return reported()
  }
}

/** Systems without `/proc` tell it in the diagnostic report only. */
const reported = (): number => {
  Reflect.set(process.report, "excludeNetwork", true) // or it asks for the names of all addresses
  const report: unknown = process.report.getReport()
  if (typeof report !== "object" || report === null || !("userLimits" in report)) return Infinity
  const { userLimits } = report
  if (typeof userLimits !== "object" || userLimits === null || !("open_files" in userLimits)) return Infinity
  const files: unknown = userLimits.open_files
  const soft = typeof files === "object" && files !== null && "soft" in files ? files.soft : undefined
  return typeof soft === "number" ? soft : Infinity
}

/** Undefined where it cannot be found, also because there are too many. */
export const countSync = (): number | undefined => {
  try {
    return Fs.readdirSync(folder).length - 1
  } catch {
    return undefined
  }
}

/** The same beside the event loop: with thousands it takes milliseconds. */
export const count = async (): Promise<number | undefined> => {
  try {
    return (await readdir(folder)).length - 1
  } catch {
    return undefined
  }
}
