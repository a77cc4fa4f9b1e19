/** Keeps a function apart from the others in its project or workspace, so that it neither receives their variables nor
 * changes when they do. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as JsonText from "../../os/JsonText.ts"
import * as TextFile from "../../os/TextFile.ts"
import * as FileTree from "./FileTree.ts"
import * as Packages from "./Packages.ts"

/** All paths are real. */
export interface Neighbors {
  /** The directory or file of each function in the project. */
  readonly functions: ReadonlyArray<string>
  /** The settings files and env files. */
  readonly privateFiles: ReadonlyArray<string>
}

const documents = /^(?:\.github|(?:README|CHANGELOG|CONTRIBUTING)(?:\.md)?)$/i
/** These mention paths without using them, or are not text. */
const inert = /(?:[.-]lock(?:\.json|\.yaml|b)?|\.(?:md|map|png|jpe?g|gif|webp|avif|woff2?|mp4|pdf))$/i
const maxScannedBytes = 32 * 2 ** 20

/** Lists a `function.json` or `shoal.json`, and the env files of all its environments. The file is not validated,
 * because one function's mistake must not stop another's deploy. */
export const privateFilesOf = (file: string): ReadonlyArray<string> => {
  if (!FileTree.isFile(file)) return []

  const text = TextFile.decode(FileTree.read(file)) ?? ""
  const names = [...text.matchAll(/"envFile"\s*:\s*("[^"]*"|\[(?:"[^"]*"|[^"\]])*\])/g)].flatMap(([, json = ""]) => {
    const parsed = JsonText.parse(json, { lenient: true })
    return "cause" in parsed ? [] : [parsed.value].flat().map(String)
  })
  return [file, ...names.map((name) => Path.resolve(file, "..", name))].filter(FileTree.isFile)
    .map((path) => Fs.realpathSync(path))
}

/** Lists the functions below `root`, except for those that contain `own`. */
export const below = (root: string, own: string, neighbors: Neighbors | undefined): ReadonlyArray<string> =>
  neighbors?.functions.filter((path) =>
    path !== root && FileTree.isInside(root, path) && !FileTree.isInside(path, own)
  ) ?? []

const hasPages = (path: string): boolean =>
  FileTree.isDirectory(path) &&
  Fs.globSync("**/*.html", { cwd: path, exclude: (each) => Path.basename(each) === "node_modules" }).length > 0

/** Lists the paths under `root` that the app in `cwd` gets only if it refers to them. A front end is never among them,
 * because a variable that is set later may point the app at it. */
export const findOptional = (root: string, cwd: string, neighbors: Neighbors | undefined): ReadonlyArray<string> => [
  ...below(root, cwd, neighbors).filter((path) => !hasPages(path)),
  ...root === cwd
    ? []
    : Fs.readdirSync(root).filter((name) => documents.test(name)).map((name) => Path.join(root, name))
]

export interface Evidence {
  readonly root: string
  /** The paths that the app is known to use. */
  readonly used: ReadonlyArray<string>
  /** The app's own files. */
  readonly files: ReadonlyArray<string>
  /** Its commands and variables. */
  readonly texts: ReadonlyArray<string>
}

/** Selects the optional paths that an app may read. It can compute a path, so any segment of one counts as a mention. */
export const selectMentioned = (
  optional: ReadonlyArray<string>,
  { files, root, texts, used }: Evidence
): ReadonlyArray<string> => {
  if (optional.length === 0) return []
  const scanned = files.filter((file) => !inert.test(file) && FileTree.isFile(file))
  if (scanned.reduce((sum, file) => sum + Fs.statSync(file).size, 0) > maxScannedBytes) return optional

  const wordsOf = (text: string): ReadonlyArray<string> => text.match(/[\w-]+/g) ?? []
  const words = new Set([...texts, ...scanned.map((file) => FileTree.read(file).toString())].flatMap(wordsOf))
  const entered = new Set(used.flatMap(Packages.ancestors))
  const isMentioned = (name: string): boolean =>
    wordsOf(Path.parse(name).name).every((word) => words.has(word)) || (name.endsWith(".md") && words.has("md"))
  return optional.filter((path) => entered.has(path) || FileTree.relativeTo(root, path).split("/").some(isMentioned))
}
