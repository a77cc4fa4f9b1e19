/** Runs one of several programs by name, for `npm run sim` and `npm run bench`. */
import { spawn } from "node:child_process"
import { once } from "node:events"
import * as Path from "node:path"
import process from "node:process"
import * as Programs from "./Programs.ts"

export interface Entry {
  readonly summary: string
  /** A Node.js program or a bash script, relative to `test`. */
  readonly file: string
  /** Arguments that come before the user's. */
  readonly args?: ReadonlyArray<string>
  readonly nodeFlags?: ReadonlyArray<string>
  /** The programs that it needs regardless of its options. */
  readonly needs?: ReadonlyArray<Programs.Name>
  readonly needsRoot?: boolean
}

export type Entries = Readonly<Record<string, Entry>>

const usage = (script: string, entries: Entries): string => {
  const width = Math.max(...Object.keys(entries).map((name) => name.length))
  const lines = Object.entries(entries).map(([name, { summary }]) => `  ${name.padEnd(width)}  ${summary}`)
  return `Usage: npm run ${script} -- NAME [OPTIONS]\n\n${lines.join("\n")}`
}

/** Runs the entry that the command line names, and returns the exit code. */
export const run = async (script: string, entries: Entries): Promise<number> => {
  const [name = "--help", ...given] = process.argv.slice(2)
  if (name === "--help") {
    console.log(usage(script, entries))
    return 0
  }
  const entry = Object.hasOwn(entries, name) ? entries[name] : undefined
  if (entry === undefined) {
    console.error(`Unknown name "${name}".\n\n${usage(script, entries)}`)
    return 2
  }
  const { args = [], needs = [], needsRoot = false, nodeFlags = [] } = entry
  Programs.need(...needs)
  if (needsRoot && process.getuid?.() !== 0) {
    console.error(`Run ${name} as root on Linux, because it creates namespaces or cgroups.`)
    return 2
  }
  const file = Path.join(import.meta.dirname, "..", entry.file)
  const command = file.endsWith(".sh") ? "bash" : process.execPath
  const child = spawn(command, [...nodeFlags, file, ...args, ...given], {
    env: { ...process.env, PATH: Programs.searchPath },
    stdio: "inherit"
  })
  // Outlive the program, so that it has cleaned up when the command returns.
  for (const signal of ["SIGINT", "SIGTERM"] as const) process.on(signal, () => child.kill(signal))
  await once(child, "exit")
  return child.exitCode ?? 1
}
