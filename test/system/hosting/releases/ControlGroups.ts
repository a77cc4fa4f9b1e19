/** Removes the cgroups that a test leaves behind, once their processes exit. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import { waitUntil } from "../../../tools/Waiting.ts"

const clear = (group: string): true => {
  for (const entry of Fs.readdirSync(group, { withFileTypes: true })) {
    if (entry.isDirectory()) clear(Path.join(group, entry.name))
  }
  Fs.rmdirSync(group)
  return true
}

/** Tracks the top-level cgroup with this name in each hierarchy. */
export const watch = (name: string): AsyncDisposable => {
  const groups = Fs.readFileSync("/proc/mounts", "utf8").split("\n").map((line) => line.split(" ")).flatMap(
    ([, place = "", kind = ""]) => kind.startsWith("cgroup") ? [Path.join(place, name)] : []
  )
  const own = groups.filter((group) => !Fs.existsSync(group))
  return {
    [Symbol.asyncDispose]: async () => {
      for (const group of own) await waitUntil(`the end of ${group}`, () => !Fs.existsSync(group) || clear(group))
    }
  }
}
