/** Gets a test's functions from the CLI, which prepares them as it does for a deploy.
 *
 * The CLI runs in its own process, so the test's mocks, timers and version of Effect cannot change the result. */
import { fork } from "node:child_process"
import { once } from "node:events"
import * as Fs from "node:fs"
import process from "node:process"
import { text } from "node:stream/consumers"
import * as Bounded from "../../../os/Bounded.ts"
import * as PackageFile from "../../../os/PackageFile.ts"
import type { BuildReport, Built } from "../../../platform/declaration/BuildReport.ts"

const maxProjects = 8
const timeoutMs = 600_000

const known = new Map<string, Promise<BuildReport & { readonly stamp: string }>>()

const stampOf = ({ inputs }: BuildReport): string =>
  inputs.map((path) => Fs.statSync(path, { throwIfNoEntry: false })).map((stats) => [stats?.ctimeMs, stats?.size])
    .join()

const runCli = async (path: string): Promise<BuildReport> => {
  const main = PackageFile.find("cli/main", () => new URL("../../../cli/main.ts", import.meta.url))
  const child = fork(main, ["_bundle", path], {
    // A test runner's loaders, debugger and coverage do not apply to the CLI.
    execArgv: [],
    env: { ...process.env, NODE_OPTIONS: "", NODE_V8_COVERAGE: "" },
    stdio: ["ignore", "ignore", "pipe", "ipc"],
    serialization: "advanced",
    timeout: timeoutMs
  })
  const results: Array<BuildReport> = []
  child.on("message", (result: BuildReport) => results.push(result))

  const [errors, [code, signal]] = await Promise.all([child.stderr && text(child.stderr), once(child, "close")])
  if (results[0] !== undefined) return results[0]
  throw new Error(errors?.trim().replace(/^shoal: /, "") || `the bundler exited with ${signal ?? code}`)
}

/** Tests share one result, until one of its files changes. */
export const run = async (path: string): Promise<ReadonlyArray<Built>> => {
  const pending = known.get(path)
  const earlier = pending && await pending
  if (earlier !== undefined && earlier.stamp === stampOf(earlier)) return earlier.functions

  const next = runCli(path).then((result) => ({ ...result, stamp: stampOf(result) }))
  known.set(path, next)
  Bounded.trim(known, maxProjects)
  next.catch(() => known.delete(path))
  return (await next).functions
}

/** Makes the next test bundle again, because a failed bundle does not list the files that could repair it. */
export const forget = (path: string): void => void known.delete(path)
