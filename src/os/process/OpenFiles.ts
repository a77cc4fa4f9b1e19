/** Reports this process's file descriptor limit and usage. */
import * as Fs from "node:fs"
import { readdir } from "node:fs/promises"

const descriptorDirectory = process.platform === "linux" ? "/proc/self/fd" : "/dev/fd"

/** Returns the soft limit, or Infinity if it is unlimited or unknown. */
export const limit = (): number => {
  try {
    const line = /^Max open files +(\d+|unlimited)/m.exec(Fs.readFileSync("/proc/self/limits", "utf8"))?.[1]
    return line === undefined || line === "unlimited" ? Infinity : Number(line)
  } catch {
    return limitFromReport()
  }
}

/** Reads the limit from Node's diagnostic report, for systems without `/proc`. */
const limitFromReport = (): number => {
  Reflect.set(process.report, "excludeNetwork", true) // avoids slow reverse DNS lookups
  const report: unknown = process.report.getReport()
  if (typeof report !== "object" || report === null || !("userLimits" in report)) return Infinity
  const { userLimits } = report
  if (typeof userLimits !== "object" || userLimits === null || !("open_files" in userLimits)) return Infinity
  const files: unknown = userLimits.open_files
  const soft = typeof files === "object" && files !== null && "soft" in files ? files.soft : undefined
  return typeof soft === "number" ? soft : Infinity
}

/** Counts open file descriptors. Returns undefined on failure, for example if the process has run out of
 * descriptors. */
export const countSync = (): number | undefined => {
  try {
    return Fs.readdirSync(descriptorDirectory).length - 1
  } catch {
    return undefined
  }
}

/** Counts open descriptors without blocking the event loop, since listing thousands takes milliseconds. */
export const count = async (): Promise<number | undefined> => {
  try {
    // Since Linux 6.2, the size of the directory is the count.
    const size = process.platform === "linux" ? Fs.statSync(descriptorDirectory).size : 0
    return size || (await readdir(descriptorDirectory)).length - 1
  } catch {
    return undefined
  }
}
