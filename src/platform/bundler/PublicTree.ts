/** Lists the files of a directory that may be public, according to `public` and `private` in `function.json`. */
import ignore from "ignore"
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as Publication from "../functions/Publication.ts"
import type { Options } from "./Bundled.ts"
import { fileError, listPaths } from "./Diagnostic.ts"
import * as FileTree from "./FileTree.ts"

export interface PublicTree {
  readonly tree: FileTree.FileTree
  /** The paths in the directory that the lists leave out. Server code among them still shows which files it uses. */
  readonly unlisted: ReadonlyArray<string>
  /** Whether `public` has the exact name of a path in the directory, which overrides the detection of server code. */
  readonly isNamed: (path: string) => boolean
  readonly record: (published: Iterable<string>) => Publication.Publication
  readonly notices: ReadonlyArray<string>
}

const isInternal = (path: string): boolean =>
  /^(?:\.(?!well-known$)|node_modules$|function\.json$)/.test(Path.basename(path))

/** Wildcards do not match a leading dot. */
const undotted = (path: string): string => path.replaceAll(".well-known", "\u00b7well-known")

const matches = (glob: string, path: string): boolean => {
  const start = glob.replace(/[*?[{(!+@].*/s, "")
  return path.endsWith("/")
    ? start.startsWith(path) || (start !== glob && path.startsWith(start))
    : path === glob || (path.startsWith(start) && Path.posix.matchesGlob(undotted(path), undotted(glob)))
}

/** Lists the rules that match nothing as lines of `.gitignore`, but would match a public file as a shell's glob, as a
 * Windows path, or from the published directory. */
const findMisspelled = (
  rules: ReadonlyArray<string>,
  { directory, paths, root }: {
    readonly directory: string
    readonly root: string
    readonly paths: ReadonlyArray<string>
  }
): ReadonlyArray<string> => {
  const visible = new Set(paths.flatMap(Publication.ancestorsOf).map((path) => Path.join(root, path)))
  return rules.filter((rule) => /^(?![!#]).*(?:[{\\]|\/.)/.test(rule)).filter((rule) => {
    const path = rule.trim().replaceAll("\\", "/")
    const glob = Path.posix.join(/\/./.test(path) ? "." : "**", path)
    const found = [...new Set([directory, root])].flatMap((cwd) =>
      Fs.globSync(glob, { cwd, exclude: isInternal }).map((each) => Path.join(cwd, each))
    )
    const strict = ignore({ allowRelativePaths: true }).add(rule)
    return found.some((each) => visible.has(each)) &&
      !found.some((each) =>
        strict.ignores(FileTree.relativeTo(directory, each) + (FileTree.isDirectory(each) ? "/" : ""))
      )
  })
}

/** Symlinks in `output` must stay inside `boundary`. Throws if a misspelled rule would leave a file public. */
export const make = (output: string, boundary: string, options: Options): PublicTree => {
  const { directory = output, envFiles = [], excluded = [], visibility } = options
  const globs = visibility?.public?.map((glob) => Path.posix.join(".", glob).normalize())
  const lines = visibility?.private?.map((line) => line.normalize().replace(/^\.\//, "/")) ?? []
  const rules = ignore().add(lines)
  // The lists spell the directory as `function.json` does, even if it is a symlink.
  const declared = Path.resolve(directory, visibility?.root ?? ".")
  const root = Path.join(declared, Path.relative(Fs.realpathSync(declared), output))
  const nameOf = (path: string): string => FileTree.relativeTo(directory, Path.join(root, path)).normalize()
  const testRules = (file: string) => {
    const name = nameOf(FileTree.relativeTo(output, file)) + (FileTree.isDirectory(file) ? "/" : "")
    const inner = name.replace(/^(?:\.{0,2}\/)+/, "")
    return inner === "" ? { ignored: false, unignored: false } : rules.test(inner)
  }
  /** A symlink or a compressed copy is as private as its original, unless a rule makes an exception for it. */
  const isPrivate = (file: string): boolean => {
    const { ignored, unignored } = testRules(file)
    if (ignored || unignored) return ignored
    return [...new Set([file, file.replace(/(?<=\w)\.(?:gz|br|zst)$/, "")])].filter((each) => Fs.existsSync(each))
      .map((each) => Fs.realpathSync.native(each))
      .some((real) => real !== file && FileTree.isInside(output, real) && testRules(real).ignored)
  }
  const seen: Array<string> = []
  const omitted = { public: new Array<string>(), private: new Array<string>() }
  const skip = (source: string, isFile: boolean, target: string): boolean => {
    const path = FileTree.relativeTo(output, target)
    if (isInternal(source)) return true
    seen.push(path)
    if (visibility === undefined) return false
    const name = nameOf(path) + (!isFile && FileTree.isDirectory(source) ? "/" : "")
    const isListed = /^_(?:redirects|headers)$/.test(path) || globs?.some((glob) => matches(glob, name)) !== false
    if (isListed && !isPrivate(target)) return false
    omitted[isListed ? "private" : "public"].push(target)
    return true
  }
  const makeTree = () => new FileTree.FileTree({ copiesLinks: true, excluded: [...excluded, ...envFiles] })
  const tree = makeTree()
  tree.addAll(output, { boundary, skip })
  const rest = makeTree()
  const isForeign = (path: string): boolean => isInternal(path) || FileTree.isThirdParty(path)
  // These files are not published, so their size and their symlinks must not fail the deploy.
  for (const path of Object.values(omitted).flat()) {
    rest.attempt(() => rest.addAll(path, { boundary, skip: isForeign, skipsBadLinks: true }))
  }
  const files = tree.list(output)
  const unused = globs?.filter((glob) => !files.some(({ path }) => matches(glob, nameOf(path)))) ?? []
  const misspelled = findMisspelled(lines, { directory, root, paths: files.map(({ path }) => path) })
  if (misspelled.length > 0) {
    throw fileError(
      Path.join(directory, "function.json"),
      `has rules under "private" that match nothing, so their files would be public: ${misspelled.join(", ")}. ` +
        `Write each path relative to function.json, with forward slashes and without braces, or remove the rule`
    )
  }
  const notices = [
    omitted.public.length > 0 &&
    `these files are not public: ${listPaths(omitted.public, Publication.maxListed)}. ` +
      `To publish one, add it to "public" in function.json`,
    omitted.private.length > 0 &&
    `these files are not public: ${listPaths(omitted.private, Publication.maxListed)}. ` +
      `To publish one, remove its rule from "private" in function.json`,
    unused.length > 0 &&
    `no public file matches ${unused.join(", ")} under "public". ` +
      `Write each path relative to function.json, and a directory as DIRECTORY/**`
  ]
  return {
    tree,
    unlisted: rest.list(output).map(({ path }) => path),
    isNamed: (path) => globs?.includes(nameOf(path)) === true,
    record: (published) => {
      const visible = new Set([...published].flatMap(Publication.ancestorsOf))
      const withheld = seen.filter((path) => !visible.has(path) && !tree.directories.has(Path.join(output, path)))
      return { root: FileTree.relativeTo(boundary, output), withheld }
    },
    notices: notices.filter((notice) => notice !== false)
  }
}

/** Returns the source of each public file by its path in the published directory. */
export const sourcesOf = ({ tree }: PublicTree, output: string): Map<string, string> =>
  new Map(tree.list(output).flatMap((file) => "source" in file ? [[file.path, file.source]] : []))

/** Returns the path and the content of the record, for the function in `directory`. */
export const recordFile = (directory: string, record: Publication.Publication) =>
  [Path.join(directory, Publication.fileName), Buffer.from(JSON.stringify(record))] as const

/** Returns the files to add to the function in `directory`: a copy of each public file, and the record. */
export const copiesOf = ({ record }: PublicTree, directory: string, sources: ReadonlyMap<string, string>) =>
  new Map<string, string | Uint8Array>([
    ...sources.entries().map(([path, source]) => [Path.join(directory, Publication.directory, path), source] as const),
    recordFile(directory, record(sources.keys()))
  ])
