/** Lists the files of a directory that may be public, according to `public` and `private` in `function.json`. */
import * as Path from "node:path"
import * as Publication from "../../contract/Publication.ts"
import type { Options } from "../Bundled.ts"
import * as FileTree from "../FileTree.ts"
import type { Decision } from "./Decisions.ts"
import * as Decisions from "./Decisions.ts"
import * as Visibility from "./Visibility.ts"

export interface PublicTree extends Pick<Visibility.Visibility, "isNamed" | "base"> {
  readonly tree: FileTree.FileTree
  /** The paths in the directory that the lists leave out. Server code among them still shows which files it uses. */
  readonly unlisted: ReadonlyArray<string>
  readonly omitted: ReadonlyArray<Decision>
  readonly record: (published: Iterable<string>, decisions?: ReadonlyArray<Decision>) => Publication.Publication
  readonly notices: ReadonlyArray<string>
}

/** Symlinks in `output` must stay inside `boundary`. Throws if a misspelled rule would leave a file public. */
export const make = (output: string, boundary: string, options: Options): PublicTree => {
  const { envFiles = [], excluded = [], neighbors } = options
  const lists = Visibility.make(output, options)
  const seen: Array<string> = []
  const skip = (source: string, isFile: boolean, target: string): boolean => {
    const path = FileTree.relativeTo(output, target)
    if (Visibility.isInternal(source)) return true
    seen.push(path)
    return lists.omits(path, !isFile && FileTree.isDirectory(source))
  }
  const makeTree = () =>
    new FileTree.FileTree({
      copiesLinks: true,
      excluded: [...excluded, ...envFiles],
      privateFiles: neighbors?.privateFiles
    })
  const tree = makeTree()
  tree.addAll(output, { boundary, skip })
  const rest = makeTree()
  const isForeign = (path: string): boolean => Visibility.isInternal(path) || FileTree.isThirdParty(path)
  // These files are not published, so their size and their symlinks must not fail the deploy.
  for (const path of lists.omitted.map((each) => Path.join(output, each.path))) {
    rest.attempt(() => rest.addAll(path, { boundary, skip: isForeign, skipsBadLinks: true }))
  }

  return {
    tree,
    unlisted: rest.list(output).map(({ path }) => path),
    isNamed: lists.isNamed,
    base: lists.base,
    omitted: [
      ...lists.omitted,
      ...tree.withheld.values().map((file): Decision => ({
        path: FileTree.relativeTo(output, file),
        rule: "credentials"
      }))
    ],
    record: (published, decisions = []) => {
      const visible = new Set([...published].flatMap(Publication.ancestorsOf))
      const withheld = seen.filter((path) => !visible.has(path) && !tree.directories.has(Path.join(output, path)))
      return { root: FileTree.relativeTo(boundary, output), withheld, ...Decisions.toRecord(decisions, lists.base) }
    },
    notices: lists.check(tree.list(output).map(({ path }) => path))
  }
}

/** Returns the source of each public file by its path in the published directory. */
export const sourcesOf = ({ tree }: PublicTree, output: string): Map<string, string> =>
  new Map(tree.list(output).flatMap((file) => "source" in file ? [[file.path, file.source]] : []))

/** Returns the path and the content of the record, for the function in `directory`. */
export const recordFile = (directory: string, record: Publication.Publication) =>
  [Path.join(directory, Publication.fileName), Buffer.from(JSON.stringify(record))] as const

/** Returns the files to add to the function in `directory`: a copy of each public file, and the record. */
export const copiesOf = (
  { record }: PublicTree,
  directory: string,
  sources: ReadonlyMap<string, string>,
  decisions: ReadonlyArray<Decision>
) =>
  new Map<string, string | Uint8Array>([
    ...sources.entries().map(([path, source]) => [Path.join(directory, Publication.directory, path), source] as const),
    recordFile(directory, record(sources.keys(), decisions))
  ])
