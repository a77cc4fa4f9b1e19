/** Builds the package once for all tests. Its `dist` needs only Node.js. */
import { execFile } from "node:child_process"
import * as Path from "node:path"
import process from "node:process"
import { promisify } from "node:util"

export const root = Path.resolve(import.meta.dirname, "../..")
export const dist = Path.join(root, "dist")

/** The variables that tell a suite that `dist` is up to date, so that suites can share it. */
export const reused = { SHOAL_TEST_BUILT: "1" }
export const isReused = "SHOAL_TEST_BUILT" in process.env

let building: Promise<unknown> | undefined = isReused ? Promise.resolve() : undefined

export const build = async (): Promise<void> => {
  building ??= promisify(execFile)(process.execPath, [Path.join(root, "src/build/BuildMain.ts")], { cwd: root })
  await building
}
