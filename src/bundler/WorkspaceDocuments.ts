/** Leaves a workspace's README and similar files out of a member's version, so that editing them restarts nothing. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as Documents from "../contract/Documents.ts"
import * as FileTree from "./FileTree.ts"

/** These mention paths without using them, or are not text. */
const inert = /(?:[.-]lock(?:\.json|\.yaml|b)?|\.(?:md|map|png|jpe?g|gif|webp|avif|woff2?|mp4|pdf))$/i
const maxScannedBytes = 32 * 2 ** 20

export const list = (workspace: string): ReadonlyArray<string> =>
  Fs.readdirSync(workspace, { withFileTypes: true })
    .filter((entry) => entry.isFile() ? Documents.isFile(entry.name) : entry.name === Documents.directory)
    .map(({ name }) => Path.join(workspace, name))

/** Matches a path to a parent directory, such as `"../.."`, optionally followed by a variable. */
const parentPath = /(?<![\w.)\]])\.\.[\\/]*\.?(?![\w.\\/@-])/
const parentCall =
  /\bdirname\(\s*(?:__dirname|import\.meta\.dirname|process\.cwd|[\w.]{0,20}dirname\()|\.parent\.parent\b|\.parents\[/
const rootVariable = /\b(?:INIT_CWD|PROJECT_CWD|npm_config_local_prefix)\b|(?:workspace|repo)[_-]?root/i

/** Whether a text refers to a directory above its own, from which a server can read any file that a request names. */
const climbs = (text: string): boolean =>
  // The segments in `join("..", "public")` are one path.
  parentPath.test(text.replace(/(?<=\.\.)["'`]\s*,\s*["'`](?!\$)/g, "/")) || parentCall.test(text) ||
  rootVariable.test(text)

/** An app can compute a path, so the name or the extension alone counts. `#readme` ends most packages' `homepage`. */
const mentions = (text: string, path: string): boolean => {
  const { ext, name } = Path.parse(path)
  return text.replaceAll("#readme", "").toLowerCase().includes(name.toLowerCase()) ||
    (ext !== "" && /(?<!-)\bmdx?\b(?![:-])/.test(text))
}

/** Whether a variable's value may lead to a document. No other value can change what is deployed. */
export const mayRefer = (value: string): boolean =>
  !URL.canParse(value) &&
  (climbs(value) || [...Documents.files, Documents.directory].some((name) => mentions(value, name)))

/** Selects the documents that an app's files, commands or variables mention, or all of them if they may serve the
 * workspace's root. */
export const selectMentioned = (
  paths: ReadonlyArray<string>,
  { files, texts }: Readonly<Record<"files" | "texts", ReadonlyArray<string>>>
): ReadonlyArray<string> => {
  if (paths.length === 0) return []
  const scanned = files.filter((file) => !inert.test(file) && FileTree.isFile(file))
  if (scanned.reduce((sum, file) => sum + Fs.statSync(file).size, 0) > maxScannedBytes) return paths

  const all = [...texts, ...scanned.map((file) => FileTree.read(file).toString())]
  return all.some(climbs) ? paths : paths.filter((path) => all.some((text) => mentions(text, path)))
}
