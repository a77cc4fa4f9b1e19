/** Lists the files of a directory that may be public, according to `function.json` and the project's ignore files. */
import * as Path from "node:path"
import * as Publication from "../../contract/Publication.ts"
import * as TextFile from "../../os/text/TextFile.ts"
import * as FileTree from "../FileTree.ts"
import type { Decision } from "./Decisions.ts"
import * as ServerSource from "./ServerSource.ts"
import type * as SiteLinks from "./SiteLinks.ts"
import * as Visibility from "./Visibility.ts"

export interface PublicTree extends Omit<Visibility.Visibility, "omits" | "rules"> {
  readonly output: string
  readonly tree: FileTree.FileTree
  /** The paths in the directory that the lists leave out. Server code among them may still use the other files. */
  readonly unlisted: ReadonlyArray<string>
  /** The scripts among them that belong to the project's other functions. */
  readonly neighbors: ReadonlyArray<string>
  /** `guards` are any other rules that keep files from visitors. */
  readonly record: (published: Iterable<string>, guards?: ReadonlyArray<string>) => Publication.Publication
}

/** Symlinks in `output` must stay inside `boundary`. */
export const make = (output: string, boundary: string, options: Visibility.Options): PublicTree => {
  const { envFiles = [], excluded = [], neighbors } = options
  const { omits, rules, ...lists } = Visibility.make(output, options)
  const makeTree = () =>
    new FileTree.FileTree({
      copiesLinks: true,
      excluded: [...excluded, ...envFiles],
      privateFiles: neighbors?.privateFiles
    })
  const tree = makeTree()
  const seen: Array<string> = []
  const skip = (source: string, isFile: boolean, target: string): boolean => {
    const path = FileTree.relativeTo(output, target)
    if (Visibility.isInternal(source)) return true
    seen.push(path)
    return tree.isExcluded(source) || omits(path, !isFile && FileTree.isDirectory(source))
  }
  tree.addAll(output, { boundary, skip })

  const rest = makeTree()
  const isForeign = (path: string): boolean => Visibility.isInternal(path) || FileTree.isThirdParty(path)
  // These files are not published, so their size and their symlinks must not fail the deploy.
  for (const { path } of lists.omitted.filter(({ rule }) => rule !== "ignored")) {
    rest.attempt(() => rest.addAll(Path.join(output, path), { boundary, skip: isForeign, skipsBadLinks: true }))
  }
  const unlisted = rest.list(output).map(({ path }) => path)
  const functions = new Set(lists.omitted.filter(({ rule }) => rule === "server").map(({ path }) => path))

  return {
    ...lists,
    output,
    tree,
    unlisted,
    neighbors: unlisted.filter(ServerSource.isScript)
      .filter((path) => Publication.ancestorsOf(path).some((each) => functions.has(each))),
    omitted: [
      ...lists.omitted,
      ...tree.withheld.values().map((file): Decision => ({
        path: FileTree.relativeTo(output, file),
        rule: "credentials"
      }))
    ],
    record: (published, guards = []) => {
      const visible = new Set([...published].flatMap(Publication.ancestorsOf))
      const withheld = seen.filter((path) => !visible.has(path) && !tree.directories.has(Path.join(output, path)))
      const all = [...rules, ...guards]
      return { root: FileTree.relativeTo(boundary, output), withheld, ...all.length > 0 && { rules: all } }
    }
  }
}

export const filesOf = (output: string, paths: ReadonlyArray<string>): SiteLinks.Files => ({
  paths: new Set(paths),
  read: (path) => TextFile.decodeLossy(FileTree.read(Path.join(output, path)))
})

/** Returns the source of each public file by its path in the published directory. */
export const sourcesOf = ({ output, tree }: PublicTree): Map<string, string> =>
  new Map(tree.list(output).flatMap((file) => "source" in file ? [[file.path, file.source]] : []))

/** Returns the path and the content of the record in `directory`. */
export const recordFile = (directory: string, record: Publication.Publication) =>
  [Path.join(directory, Publication.fileName), Buffer.from(JSON.stringify(record))] as const

/** Returns the files to add to the function in `directory`: a copy of each public file, and the record. That is among
 * them, because the gateway extracts nothing else, and it serves no dotfile. */
export const copiesOf = (directory: string, sources: ReadonlyMap<string, string>, record: Publication.Publication) =>
  new Map<string, string | Uint8Array>([
    ...sources.entries().map(([path, source]) => [Path.join(directory, Publication.directory, path), source] as const),
    recordFile(Path.join(directory, Publication.directory), record)
  ])
