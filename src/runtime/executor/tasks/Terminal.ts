/** Resizes the terminal that `script` has opened for a command. It works only on Linux. */
import { execFile } from "node:child_process"
import * as Fs from "node:fs"
import * as ProcessGroup from "../process/ProcessGroup.ts"

const isTerminal = (path: string): boolean => {
  try {
    return Fs.readlinkSync(path).startsWith("/dev/pts/")
  } catch {
    return false // The process has exited.
  }
}

/** The path through /proc also reaches a terminal inside a sandbox. A failure only leaves the size as it was. */
export const resize = (leader: number, [rows, columns]: readonly [string, string]): Promise<void> =>
  new Promise((done) => {
    const path = ProcessGroup.membersOf(leader, 0).map((pid) => `/proc/${pid}/fd/0`).find(isTerminal)
    if (path === undefined) return done()
    execFile("stty", ["-F", path, "rows", rows, "cols", columns], { timeout: 5000 }, () => done())
  })
