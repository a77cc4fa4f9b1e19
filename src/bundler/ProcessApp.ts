/** Packs a tree of files and its launch file for the process runtime. */
import * as Path from "node:path"
import * as Launch from "../contract/Launch.ts"
import * as AssetPack from "./AssetPack.ts"
import type { Compiler } from "./Compiler.ts"
import { type FileTree, relativeTo } from "./FileTree.ts"

export interface Options {
  readonly tree: FileTree
  readonly cwd: string
  /** `entry` and `path` hold local paths. */
  readonly start: Omit<Launch.Launch, "cwd" | "directories" | "links" | "modules" | "resolutions">
  readonly compiler?: Pick<Compiler, "modules" | "resolutions"> | undefined
  readonly platforms?: ReadonlyArray<string> | undefined
}

const compiledDirectory = ".shoal-compiled"

const textFile = (path: string, text: string): AssetPack.Input => ({
  path,
  bytes: Buffer.from(text),
  executable: false
})

export const pack = ({ compiler, cwd, platforms, start, tree }: Options): AssetPack.AssetPack => {
  const root = tree.rootWith(cwd)
  const relative = (path: string): string => relativeTo(root, path)
  const sorted = <A, B>(entries: Iterable<readonly [string, A]>, to: (value: A, key: string) => readonly [string, B]) =>
    Object.fromEntries([...entries].sort(([a], [b]) => a < b ? -1 : 1).map(([key, value]) => to(value, key)))
  const compiledPath = (module: string): string => Path.posix.join(compiledDirectory, relative(module))
  const modules = [...compiler?.modules ?? []]
  const { entry, path = [], ...rest } = start
  const launch: Launch.Launch = {
    ...rest,
    ...entry === undefined ? {} : { entry: relative(entry) },
    ...path.length === 0 ? {} : { path: path.map(relative) },
    cwd: relative(cwd),
    links: sorted(tree.links, (target, link) => [relative(link), relative(target)]),
    directories: [...tree.emptyDirectories].map(relative).sort(),
    modules: sorted(modules, ({ format }, module) => [relative(module), { file: compiledPath(module), format }]),
    resolutions: sorted(
      compiler?.resolutions ?? [],
      (targets, importer) => [relative(importer), sorted(targets, (target, specifier) => [specifier, relative(target)])]
    )
  }
  const files = [
    ...tree.list(root).filter(({ path }) => path !== Launch.fileName),
    ...modules.map(([module, { code }]) => textFile(compiledPath(module), code)),
    textFile(Launch.fileName, JSON.stringify(launch))
  ]
  return AssetPack.pack({ source: cwd, entry: Launch.fileName, files, platforms })
}
