/** Gives a worker the lowest priority, so that simulations use only the CPU time that real nodes leave. Used as a vitest
 * setup file, because a worker that is started with `nice` could miss vitest's deadline for starting. */
import * as Fs from "node:fs"
import * as Os from "node:os"

// On Linux, each thread has its own priority.
const threads = Fs.existsSync("/proc/self/task") ? Fs.readdirSync("/proc/self/task").map(Number) : [0]

for (const thread of threads) {
  try {
    Os.setPriority(thread, Os.constants.priority.PRIORITY_LOW)
  } catch (error) {
    if (Fs.existsSync(`/proc/self/task/${thread}`)) throw error
  }
}
