/** Writes apps for the process runtime, laid out as in a node's asset cache. */
import { spawnSync } from "node:child_process"
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as Launch from "../../../src/contract/Launch.ts"
import type * as Executor from "../../../src/contract/protocol/Executor.ts"
import * as Calls from "./Calls.ts"

export const write = (
  cache: string,
  launch: Launch.Launch,
  files: Readonly<Record<string, string>> = {},
  mode = 0o400
): Executor.StartSpec => {
  const root = Fs.mkdtempSync(Path.join(cache, "app-"))
  for (const [path, text] of Object.entries({ ...files, [Launch.fileName]: JSON.stringify(launch) })) {
    Fs.mkdirSync(Path.dirname(Path.join(root, path)), { recursive: true })
    Fs.writeFileSync(Path.join(root, path), text, { mode })
  }
  return Calls.spec(Path.basename(root), { bundlePath: Path.join(root, Launch.fileName) })
}

/** A zombie counts as exited. */
export const hasExited = (pid: number): boolean =>
  /^\s*(?:Z|$)/.test(spawnSync("ps", ["-o", "stat=", "-p", String(pid)], { encoding: "utf8" }).stdout)
