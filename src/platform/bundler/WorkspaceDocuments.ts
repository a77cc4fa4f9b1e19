/** Leaves a workspace's README and similar files out of a member's version, so that editing them restarts nothing. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as FileTree from "./FileTree.ts"

const documents = /^(?:README|CHANGELOG|CONTRIBUTING)(?:\.md)?$/i
/** These mention paths without using them, or are not text. */
const inert = /(?:[.-]lock(?:\.json|\.yaml|b)?|\.(?:md|map|png|jpe?g|gif|webp|avif|woff2?|mp4|pdf))$/i
const maxScannedBytes = 32 * 2 ** 20

export const list = (workspace: string): ReadonlyArray<string> =>
  Fs.readdirSync(workspace, { withFileTypes: true })
    .filter((entry) => entry.isFile() ? documents.test(entry.name) : entry.name === ".github")
    .map(({ name }) => Path.join(workspace, name))

/** Selects the documents that an app's files, commands or variables mention. It can compute a path, so the name or the
 * extension alone counts. */
export const selectMentioned = (
  paths: ReadonlyArray<string>,
  { files, texts }: Readonly<Record<"files" | "texts", ReadonlyArray<string>>>
): ReadonlyArray<string> => {
  if (paths.length === 0) return []
  const scanned = files.filter((file) => !inert.test(file) && FileTree.isFile(file))
  if (scanned.reduce((sum, file) => sum + Fs.statSync(file).size, 0) > maxScannedBytes) return paths

  const all = [...texts, ...scanned.map((file) => FileTree.read(file).toString())]
  return paths.filter((path) => {
    const { ext, name } = Path.parse(path)
    return all.some((text) => text.includes(name) || (ext !== "" && /(?<!-)\bmdx?\b(?![:-])/.test(text)))
  })
}
