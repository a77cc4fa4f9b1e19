/** Asks Git about a directory. Only Git knows the tracked files, which no rule ignores, and the user's own rules. */
import { spawnSync } from "node:child_process"
import * as Packages from "./Packages.ts"

const timeoutMs = 30_000
const maxBytes = 64 * 1024 * 1024

/** Returns undefined outside a repository, and if Git is not installed or refuses to read the repository. */
const list = (cwd: string, ...flags: ReadonlyArray<string>): ReadonlyArray<string> | undefined => {
  if (Packages.findUp(cwd, ".git") === undefined) return undefined

  // A repository's settings could name a program to run as the monitor.
  const { status, stdout } = spawnSync("git", ["-c", "core.fsmonitor=false", "ls-files", "-z", ...flags], {
    cwd,
    encoding: "utf8",
    timeout: timeoutMs,
    maxBuffer: maxBytes
  })
  return status === 0 ? stdout.split("\0").slice(0, -1).map((path) => path.replace(/\/$/, "").normalize()) : undefined
}

/** Lists the outermost ignored paths, relative to `directory`. It is `.` if that is ignored itself. */
export const listIgnored = (directory: string): ReadonlyArray<string> | undefined =>
  list(directory, "--others", "--ignored", "--exclude-standard", "--directory")

export const listTracked = (directory: string): ReadonlyArray<string> | undefined =>
  list(directory, "--cached", "--recurse-submodules")
