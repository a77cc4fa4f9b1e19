/** Selects the files of a Worker's site from Miniflare's index of it. */
import { hash } from "node:crypto"
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as Publication from "../../contract/Publication.ts"
import type * as Bundled from "../Bundled.ts"
import * as Code from "../Code.ts"
import { displayPath, listPaths } from "../Diagnostic.ts"
import * as FileTree from "../FileTree.ts"
import * as Frameworks from "../Frameworks.ts"
import * as Packages from "../Packages.ts"
import type { Decision } from "../site/Decisions.ts"
import * as GeneratedFiles from "../site/GeneratedFiles.ts"
import * as PublicTree from "../site/PublicTree.ts"
import * as ServerSource from "../site/ServerSource.ts"
import * as SiteLinks from "../site/SiteLinks.ts"
import * as Visibility from "../site/Visibility.ts"

/** The layout of the manifest. An entry has a hash of the file's path, and then the key of its content. */
const headerBytes = 20
const entryBytes = 40
const keyStart = 16
const keyEnd = 32

export interface Index {
  readonly manifest: Buffer
  /** The files by key. */
  readonly files: Readonly<Record<string, { readonly filePath: string }>>
}

export interface Options extends Pick<Bundled.Options, "envFiles" | "files" | "neighbors" | "visibility"> {
  readonly site: string
  readonly project: string
  /** The Worker's entry file, unless it is a Pages project. */
  readonly main?: string | undefined
  /** The modules in its bundle. */
  readonly modules: ReadonlyArray<string>
}

export interface Selection extends Index {
  readonly plan: NonNullable<Bundled.Plan["public"]>
  readonly record: Publication.Publication
  readonly notices: ReadonlyArray<string>
}

const isPrivate = (path: string, { envFiles = [], neighbors, project, site }: Options): boolean => {
  const file = Path.join(site, path)
  const real = Fs.realpathSync(file)
  const isSettings = /^(?:function\.json|\.function\.json\.\d+|wrangler\.(?:toml|jsonc?))$/.test(
    Path.relative(project, real)
  )
  return isSettings || envFiles.includes(real) || neighbors?.privateFiles.includes(real) === true ||
    FileTree.isPrivateKey(real) ||
    [...path.split("/"), ...Path.relative(Fs.realpathSync(site), real).split(Path.sep)].some((name) =>
      /^\.(?:dev\.vars.*|git|wrangler)$/.test(name) || FileTree.isCredentials(name)
    )
}

const checkLink = (file: string, { project, site }: Options): void => {
  const real = Fs.realpathSync(file)
  if ([project, site].some((folder) => FileTree.isInside(Fs.realpathSync(folder), real))) return
  throw new Error(
    `a symlink leads from ${file} to ${real}, which is outside the project: replace the link with a copy of its ` +
      "target, or list it in .assetsignore"
  )
}

/** A key is also the file's ETag, so it is derived from the content, where Miniflare uses the modification time. */
const restrict = (index: Index, published: ReadonlySet<string>, site: string): Index => {
  const entries = [index.manifest.subarray(0, headerBytes)]
  const files: Record<string, Index["files"][string]> = {}
  for (let at = headerBytes; at < index.manifest.length; at += entryBytes) {
    const entry = Buffer.from(index.manifest.subarray(at, at + entryBytes))
    const file = index.files[entry.toString("hex", keyStart, keyEnd)]
    if (file === undefined) throw new Error("Miniflare's asset manifest has an unknown format")
    if (!published.has(file.filePath)) continue

    const source = Path.join(site, file.filePath)
    hash("sha256", hash("sha256", FileTree.read(source)) + file.filePath, "buffer").copy(
      entry,
      keyStart,
      0,
      keyEnd - keyStart
    )
    files[entry.toString("hex", keyStart, keyEnd)] = file
    entries.push(entry)
  }
  return { manifest: Buffer.concat(entries), files }
}

/** Lists the outermost paths that are not `visible`. Wrangler's scratch directory comes and goes. */
const listOthers = (output: string, visible: ReadonlySet<string>, parent = ""): ReadonlyArray<string> =>
  Fs.readdirSync(Path.join(output, parent)).filter((name) => name !== ".wrangler").sort().flatMap((name) => {
    const path = parent + name
    if (!visible.has(path)) return path
    return FileTree.isDirectory(Path.join(output, path)) ? listOthers(output, visible, `${path}/`) : []
  })

/** A Worker cannot open files, so its bundle shows exactly which ones it uses. A page may load some of them too. */
const findCode = (output: string, paths: ReadonlyArray<string>, options: Options): ReadonlyArray<Decision> => {
  const { main, modules, project, site } = options
  // Wrangler does not list the modules of a `_worker.js`.
  const entries = ["_worker.js", "_worker.js/index.js"].map((path) => Path.join(output, path)).filter(FileTree.isFile)
  // A Worker may import a page or a data file from a directory that is meant to be public.
  const holdsEntry = FileTree.isInside(site, main ?? "") || entries.length > 0
  if (!FileTree.isInside(output, project) && !holdsEntry) return []

  const files = PublicTree.filesOf(output, paths)
  const bundled = new Set(
    [...modules, ...Code.reachedFrom(entries).flatMap(({ data, file }) => [file, ...data])]
      .filter((file) => FileTree.isInside(output, file) && FileTree.isFile(file))
      .map((file) => FileTree.relativeTo(output, file))
  )
  const rendered = [...bundled].filter(ServerSource.isScript).map(files.read)
  const { named } = SiteLinks.find(files, { isServer: (path) => bundled.has(path), rendered })
  return paths.filter((path) => bundled.has(path) && !named.has(path) && !SiteLinks.isWebAsset(path))
    .map((path) => ({ path, rule: Path.join(site, path) === main ? "server" : "imported" }))
}

/** Withholds credentials, the Worker's own code, and the files that `public` and `private` leave out. */
export const select = (index: Index, options: Options): Selection => {
  const { project, site, visibility } = options
  const output = Fs.realpathSync(site)
  const lists = Visibility.make(output, { ...options, directory: project, visibility: { ...visibility, root: site } })
  const all = Object.values(index.files).map(({ filePath }) => filePath).sort()
  const credentials = new Set(all.filter((path) => isPrivate(path, options)))
  const listed = all.filter((path) => !credentials.has(path) && !lists.omits(path, false))
  for (const path of listed) checkLink(Path.join(site, path), options)

  const built = Frameworks.serverFilesIn(output, listed).map((path): Decision => ({ path, rule: "server" }))
  const inferred = [
    ...new Map([...findCode(output, listed, options), ...built].map((each) => [each.path, each])).values()
  ]
    .filter(({ path }) => !lists.isNamed(path))
  const code = new Set(inferred.map(({ path }) => path))
  const files = listed.filter((path) => !code.has(path))
  GeneratedFiles.check({ ...lists, output }, { paths: files, hasCode: true })
  const decisions = [...credentials].map((path): Decision => ({ path, rule: "credentials" })).concat(
    lists.omitted,
    inferred
  )

  const names = (paths: ReadonlySet<string>, most?: number): string =>
    listPaths([...paths].map((path) => Path.join(site, path)), most)
  const notices = [
    credentials.size > 0 &&
    `these assets are not deployed, because they may contain credentials: ${names(credentials)}`,
    code.size > 0 &&
    `these files are not public, because they are part of the Worker: ${names(code, Publication.maxListed)}. ` +
      `To publish one, add its exact path to "public" in function.json`,
    ...lists.check(listed)
  ]
  return {
    ...restrict(index, new Set(files), site),
    plan: { directory: displayPath(site), files, decisions },
    record: {
      root: FileTree.relativeTo(Packages.workspaceOf(project) ?? project, output),
      // Wrangler's index lacks the files in `.assetsignore`.
      withheld: listOthers(output, new Set(files.flatMap(Publication.ancestorsOf))),
      base: lists.base,
      isListed: visibility?.public !== undefined
    },
    notices: notices.filter((notice) => notice !== false)
  }
}
