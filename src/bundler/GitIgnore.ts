/** Checks paths against `.gitignore` files. It does not need Git, or even a repository. */
import * as Path from "node:path"
import * as TextFile from "../os/TextFile.ts"
import * as Packages from "./Packages.ts"

/** Whether the rules in `folder` ignore or re-include a path. The last rule that matches decides. */
const verdict = (folder: string, path: string): boolean | undefined => {
  // Wildcards in globs do not match a leading dot, but in Git they do.
  const visible = (text: string): string => text.replaceAll(".", "\u00b7")
  const relative = visible(Path.relative(folder, path).replaceAll(Path.sep, "/"))
  const rule = (TextFile.readSync(Path.join(folder, ".gitignore")) ?? "").split("\n").map((line) => line.trim())
    .findLast((line) => {
      const pattern = visible(line.replace(/^!|\/$/g, ""))
      const glob = pattern.includes("/") ? pattern.replace(/^\//, "") : `**/${pattern}`
      return !/^(?:#|$)/.test(pattern) && Path.posix.matchesGlob(relative, glob)
    })
  return rule === undefined ? undefined : !rule.startsWith("!")
}

export const isIgnored = (path: string): boolean => {
  const parents = Packages.ancestors(Path.dirname(path))
  const root = Packages.findUp(Path.dirname(path), ".git")
  const folders = root === undefined ? parents : parents.slice(0, parents.indexOf(root) + 1)
  return [path, ...folders].some((one, at) =>
    folders.slice(at).values().map((folder) => verdict(folder, one)).find((found) => found !== undefined) === true
  )
}
