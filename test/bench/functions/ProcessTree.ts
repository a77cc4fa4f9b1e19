/** Reads the CPU time and memory usage of a process tree on Linux. */
import * as Fs from "node:fs"

const read = (path: string): string => {
  try {
    return Fs.readFileSync(path, "utf8")
  } catch {
    return "" // The process has exited.
  }
}

const list = (path: string): ReadonlyArray<string> => {
  try {
    return Fs.readdirSync(path)
  } catch {
    return []
  }
}

/** Returns the fields of `/proc/PID/stat` that follow the program name. */
const statOf = (pid: number | string): ReadonlyArray<string> => {
  const text = read(`/proc/${pid}/stat`)
  return text.slice(text.lastIndexOf(")") + 2).split(" ")
}

/** Lists a process and all its descendants. */
export const pids = (root: number): ReadonlyArray<number> => {
  const parents = list("/proc").filter((name) => /^\d+$/.test(name)).map((
    name
  ) => [Number(name), Number(statOf(name)[1])])
  const found = [root]
  for (const pid of found) {
    for (const [child, parent] of parents) if (parent === pid && child !== undefined) found.push(child)
  }
  return found
}

/** Returns the CPU time of live threads in microseconds. */
export const threadTime = (root: number): number => {
  let nanos = 0
  for (const pid of pids(root)) {
    for (const task of list(`/proc/${pid}/task`)) {
      nanos += Number(read(`/proc/${pid}/task/${task}/schedstat`).split(" ")[0])
    }
  }
  return nanos / 1000
}

/** Returns one process's CPU time in milliseconds, including exited threads and children, with 10 ms resolution. */
export const timeOf = (pid: number): number =>
  statOf(pid).slice(11, 15).reduce((ms, ticks) => ms + 10 * Number(ticks), 0)

/** Returns one process's proportional set size in megabytes. */
export const memoryOf = (pid: number): number =>
  Number(/^Pss:\s+(\d+)/m.exec(read(`/proc/${pid}/smaps_rollup`))?.[1] ?? 0) / 1024

/** Returns the tree's CPU time in milliseconds. */
export const processTime = (root: number): number => pids(root).reduce((sum, pid) => sum + timeOf(pid), 0)

/** Returns memory usage in megabytes, counting shared pages once. */
export const memory = (root: number): number => pids(root).reduce((sum, pid) => sum + memoryOf(pid), 0)
