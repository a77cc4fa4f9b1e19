/** Keeps a function apart from the others in its project or workspace, so that it does not receive their variables. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as JsonText from "../os/text/JsonText.ts"
import * as TextFile from "../os/text/TextFile.ts"
import * as FileTree from "./FileTree.ts"

/** All paths are real. */
export interface Neighbors {
  /** The directory or file of each function in the project. */
  readonly functions: ReadonlyArray<string>
  /** The settings files, the env files, and the files that hold variables for other platforms. */
  readonly privateFiles: ReadonlyArray<string>
}

/** Lists a `function.json` or `shoal.json`, and the env files of all its environments. The file is not validated,
 * because one function's mistake must not stop another's deploy. */
export const privateFilesOf = (file: string): ReadonlyArray<string> => {
  if (!FileTree.isFile(file)) return []

  const text = TextFile.decodeLossy(FileTree.read(file))
  const names = [...text.matchAll(/"envFile"\s*:\s*("[^"]*"|\[(?:"[^"]*"|[^"\]])*\])/g)].flatMap(([, json = ""]) => {
    const parsed = JsonText.parse(json, { lenient: true })
    return "cause" in parsed ? [] : [parsed.value].flat().map(String)
  })
  return [file, ...names.map((name) => Path.resolve(file, "..", name))].filter(FileTree.isFile)
    .map((path) => Fs.realpathSync(path))
}

/** Lists the other functions that a site contains only because it is the project's root. */
export const below = (site: string, own: string, neighbors: Neighbors | undefined): ReadonlyArray<string> =>
  neighbors?.privateFiles.includes(Path.join(site, "shoal.json")) === true
    ? neighbors.functions.filter((path) =>
      path !== site && FileTree.isInside(site, path) && !FileTree.isInside(path, own)
    )
    : []
