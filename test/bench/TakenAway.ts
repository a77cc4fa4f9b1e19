/** Measures CPU steal time, which makes results on a virtual machine unreliable. */
import { readFile } from "node:fs/promises"
import * as Os from "node:os"

/** Returns the steal time since boot in milliseconds, or 0 if it is unavailable. */
export const takenAway = async (): Promise<number> => {
  const [, ...ticks] = (await readFile("/proc/stat", "utf8").catch(() => "")).split("\n", 1)[0]?.split(/ +/) ?? []
  return 10 * Number(ticks[7] ?? 0)
}

/** Starts measuring. The returned function reports steal time as a percentage of all CPUs. */
export const shareTaken = async (): Promise<() => Promise<number>> => {
  const before = await takenAway()
  const begun = performance.now()
  return async () => 100 * (await takenAway() - before) / (performance.now() - begun) / Os.cpus().length
}
