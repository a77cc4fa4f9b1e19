/** Warns about deployed files that Git ignores, which usually belong to the developer's machine. */
import * as Path from "node:path"
import { listPaths } from "./Diagnostic.ts"
import * as FileTree from "./FileTree.ts"
import * as GitIgnore from "./GitIgnore.ts"

const localData = /\/(?:uploads?|media|storage|data)\/|\.(?:db|sqlite3?|duckdb|rdb)$/i
const buildOutput =
  /\/(?:dist|build|out|bin|target|generated|staticfiles|_site|node_modules|\.(?:next|nuxt|output|astro))(?:\/|$)/

interface Known {
  /** The files that the user listed. */
  readonly listed?: ReadonlyArray<string>
  /** The files that the app runs. An ignored path that holds one is build output. */
  readonly run?: ReadonlyArray<string>
  /** The directory of `function.json`. Default: the root. */
  readonly cwd?: string
  readonly volumes?: ReadonlyArray<string> | undefined
}

/** Names every ignored path under `root` but packages, build output and credentials, which have their own warning. */
export const describe = (
  tree: FileTree.FileTree,
  root: string,
  { cwd = root, listed = [], run = [], volumes }: Known = {}
): ReadonlyArray<string> => {
  const known = new Set(listed)
  const findIgnored = GitIgnore.make()
  const relative = (path: string): string => `/${FileTree.relativeTo(root, path)}`
  const files = tree.sources.filter((file) =>
    FileTree.isInside(root, file) && !known.has(file) && !FileTree.isThirdParty(file) &&
    !FileTree.isCredentials(Path.basename(file)) && !Path.basename(file).startsWith(".git")
  )
  const built = new Set(run.map((file) => findIgnored(file, root)))
  const found = [...Map.groupBy(files, (file) => findIgnored(file, root))].flatMap(([path, group]) => {
    if (path === undefined) return []
    const isBuilt = built.has(path) || buildOutput.test(relative(path))
    // A directory inside build output, such as `dist/media`, is not data.
    const data = group.filter((file) => localData.test(isBuilt ? Path.extname(file) : relative(file)))
    return isBuilt ? data.map((path) => ({ path, isData: true })) : [{ path, isData: data.length > 0 }]
  })
  return [...Map.groupBy(found, ({ isData }) => isData)].map(([isData, group]) => {
    const paths = group.map(({ path }) => path)
    const what = isData
      ? `local data that Git ignores: ${listPaths(paths, 50)}. ` + (volumes === undefined
        ? "Each instance starts from this copy, and its changes are lost when it stops"
        : "A new volume starts from this copy")
      : `files that Git ignores: ${listPaths(paths, 50)}`
    const example = FileTree.relativeTo(cwd, paths[0] ?? cwd)
    return `the deploy includes ${what}. Exclude a path with "files": ["!${example}"] in function.json, ` +
      `or list it under "files" to silence this warning`
  })
}
