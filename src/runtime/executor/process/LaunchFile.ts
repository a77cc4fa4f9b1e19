/** Reads an app's launch file, and rejects paths that lead outside the app's directory. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as Launch from "../../../contract/Launch.ts"

export const read = (root: string): Launch.Launch => {
  const launch: Launch.Launch = JSON.parse(Fs.readFileSync(Path.join(root, Launch.fileName), "utf8"))
  const { cwd = "", directories = [], entry = "", links = {} } = launch
  for (const path of [entry, cwd, ...directories, ...launch.path ?? [], ...Object.entries(links).flat()]) {
    if (Path.isAbsolute(path) || path.split("/").includes("..")) {
      throw new Error(`${path} is outside the app's directory`)
    }
  }
  return launch
}
