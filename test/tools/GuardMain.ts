/** Cleans up after a test run: `node GuardMain.ts DIRECTORY`.
 *
 * The run holds this process's stdin open. When the pipe closes, even after SIGKILL, this kills the run's processes
 * and deletes its directory. */
import process from "node:process"
import * as Leftovers from "./Leftovers.ts"

const [folder] = process.argv.slice(2)
if (folder === undefined) throw new Error("node GuardMain.ts FOLDER")
process.on("SIGINT", () => {}).on("SIGTERM", () => {}).on("SIGHUP", () => {})
process.stdin.resume().on("error", () => {}).once("close", () => void Leftovers.sweep(folder))
