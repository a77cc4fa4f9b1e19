/** Chooses the runtime for a file or directory, and prepares the code and files to upload.
 *
 * Nothing is installed and no user code runs. */
import * as Effect from "effect/Effect"
import * as Fs from "node:fs"
import * as Path from "node:path"
import { compileFunction } from "node:vm"
import type { Launch } from "../functions/Launch.ts"
import { maxBundleBytes } from "../functions/Manifest.ts"
import * as AssetPack from "./AssetPack.ts"
import { type BundleError, displayPath, fileError, type Problem, toBundleError } from "./Diagnostic.ts"
import * as Entry from "./Entry.ts"
import * as FileTree from "./FileTree.ts"
import * as Frameworks from "./Frameworks.ts"
import * as Needs from "./Needs.ts"
import * as Packages from "./Packages.ts"
import * as ProcessApp from "./ProcessApp.ts"
import * as WorkerBundle from "./WorkerBundle.ts"

export const nameOf = Entry.nameOf

export interface Options {
  /** Overrides the choice of runtime. */
  readonly runtime?: "worker" | "process" | "static" | undefined
  readonly command?: Launch["command"]
  /** The directory that contains the function's `function.json`, if any. */
  readonly directory?: string | undefined
  /** Packages to deploy in full, instead of bundling them or including only the files that the function uses. */
  readonly external?: ReadonlyArray<string>
  /** Extra files, directories and globs to include. */
  readonly files?: ReadonlyArray<string>
  /** The env files that `function.json` names. They are never part of a static site. */
  readonly envFiles?: ReadonlyArray<string>
  /** Files, directories and globs to leave out. */
  readonly excluded?: ReadonlyArray<string>
}

export interface Bundled {
  readonly runtime: NonNullable<Options["runtime"]>
  /** Why the runtime was chosen, as a clause that can follow "because". */
  readonly reason: string
  /** Overrides the default function name, which is normally derived from the path. */
  readonly name?: string
  readonly entry: string
  /** The worker bundle. Empty for the other runtimes. */
  readonly code: Uint8Array
  /** The code and its supporting files, packed for upload. Absent if `code` is all there is to upload. */
  readonly parcel?: AssetPack.AssetPack
  /** True if the function requires `parcel`. False if it may work with `code` alone. */
  readonly isNeeded?: boolean
  /** Whether an app that was assigned to the process runtime would also run in a worker thread. */
  readonly worksInWorker?: boolean
  /** The kind of app, if it affects the defaults or the hints shown to the user. */
  readonly style?: "framework" | "server" | "lambda" | "spa" | undefined
  /** Environment variables that the framework needs. */
  readonly defaultEnv?: Readonly<Record<string, string>> | undefined
  /** Every file and directory that affects the output, including those in packages. */
  readonly inputs: ReadonlyArray<string>
  /** Unresolved imports that may be optional. */
  readonly warnings: ReadonlyArray<Problem>
  /** Other warnings, as complete sentences. */
  readonly notices?: ReadonlyArray<string>
}

const codeName = "shoal-function.mjs"
const temporaryFiles = "files written to relative paths are private to one instance and deleted when it stops. " +
  "Store persistent data in a database or at an absolute path"
const requested = "that runtime was requested"

/** Creates a file tree that initially contains the files that the user listed. */
const makeTree = ({ excluded = [], files = [] }: Options, folder: string, copiesLinks = false): FileTree.FileTree => {
  const tree = new FileTree.FileTree({ copiesLinks, excluded })
  const boundary = Packages.projectOf(folder)
  for (const pattern of files) {
    const found = Fs.existsSync(pattern) ? [pattern] : Fs.globSync(pattern).map((path) => Path.resolve(path)).sort()
    if (found.length === 0) throw fileError(pattern, "is listed in the function's files but does not exist")
    const skip = (path: string): boolean => Path.basename(path) === "node_modules"
    for (const path of found) tree.addAll(path, { boundary, skip, keepsKeys: true })
  }
  return tree
}

const listPaths = (paths: ReadonlyArray<string>): string =>
  paths.slice(0, 5).map(displayPath).join(", ") + (paths.length > 5 ? ` and ${paths.length - 5} more` : "")

/** Describes the result of packing a tree, and reports the credentials that were left out or included. */
const describeTree = (tree: FileTree.FileTree, parcel: AssetPack.AssetPack) => {
  const withheld = [...tree.withheld].filter((path) => !tree.has(path)).sort()
  const included = tree.sources.filter((file) =>
    !Packages.isInstalled(file) && (FileTree.isCredentials(Path.basename(file)) || FileTree.isPrivateKey(file))
  ).sort()
  const notices = [
    withheld.length > 0 &&
    `excluded files that may contain credentials: ${listPaths(withheld)}. ` +
      `Pass variables with --env-file or --secret, or list the files under "files" in function.json`,
    included.length > 0 &&
    `the deploy includes files that may contain credentials and will be stored unencrypted: ${listPaths(included)}`
  ].filter((notice) => notice !== false)
  const inputs = [...tree.sources, ...tree.directories]
  return { code: new Uint8Array(0), parcel, isNeeded: true, inputs, warnings: [], notices }
}

const packSite = ({ isSpa, output, project }: Frameworks.Site, { envFiles = [], excluded = [] }: Options): Bundled => {
  const tree = new FileTree.FileTree({ copiesLinks: true, excluded: [...excluded, ...envFiles.map(realPath)] })
  const skip = (path: string): boolean =>
    /^(?:\.(?!well-known$)|node_modules$|function\.json$)/.test(Path.basename(path))
  tree.addAll(output, { boundary: project, skip })
  const entry = Path.join(output, "index.html")
  const described = describeTree(
    tree,
    AssetPack.pack({ source: output, entry: "index.html", files: tree.list(output) })
  )
  const programs = tree.sources.filter((file) => Path.dirname(file) === output && /\.(?:py|go|rb|php)$/.test(file))
  if (programs.length > 0) {
    described.notices.push(
      `${listPaths(programs)} will be served as static content, not executed. ` +
        `To run a server instead, set "command" in function.json`
    )
  }
  return {
    ...described,
    runtime: "static",
    reason: `${displayPath(output)} has an index.html and no server`,
    name: Entry.nameOf(project),
    style: isSpa ? "spa" : undefined,
    entry
  }
}

const packCommand = (cwd: string, command: NonNullable<Launch["command"]>, options: Options): Bundled => {
  const tree = makeTree(options, cwd)
  // A Python virtual environment links to the local interpreter, so it would not work on a node.
  const skip = (path: string): boolean =>
    /^(?:__pycache__|function\.json)$/.test(Path.basename(path)) || FileTree.isFile(Path.join(path, "pyvenv.cfg"))
  tree.addAll(cwd, { boundary: cwd, skip })
  const described = describeTree(tree, ProcessApp.pack({ tree, cwd, start: { command } }))
  return { ...described, runtime: "process", reason: "it has a command", entry: Path.join(cwd, "function.json") }
}

const trace = async (tree: FileTree.FileTree, cwd: string, entry: string, modules: ReadonlyArray<string>) => {
  const tracer = new (await import("./Tracer.ts")).Tracer({ tree, cwd, entry })
  await tracer.trace(modules)
  return tracer
}

/** Generates a main module that runs `entry` with command-line arguments. */
const addStarter = (tree: FileTree.FileTree, { args = [], cwd, entry }: Frameworks.Server): string => {
  if (args.length === 0) return entry
  const path = Path.join(cwd, ".shoal-start.mjs")
  const specifier = JSON.stringify(`./${encodeURI(FileTree.relativeTo(cwd, entry))}`)
  tree.add(path, Buffer.from(`process.argv.push(...${JSON.stringify(args)})\nawait import(${specifier})\n`))
  return path
}

const packServer = async (server: Frameworks.Server, path: string, options: Options): Promise<Bundled> => {
  const { cwd, entry, extras = [], framework, output, project, traced = [] } = server
  const tree = makeTree(options, project)
  for (const [from, as] of extras) tree.addAll(from, { boundary: project, as })
  const skip = (one: string): boolean => extras.some(([, as]) => as === one)
  tree.addAll(output, { boundary: project, skip })
  for (const name of options.external ?? []) tree.addPackage(Packages.nameOf(name), project)
  const tracer = traced.length === 0 ? undefined : await trace(tree, cwd, entry, traced)
  const parcel = ProcessApp.pack({ tree, cwd, compiler: tracer?.compiler, start: { entry: addStarter(tree, server) } })
  // Earlier releases derived the function name from these paths. Keep that name for backward compatibility.
  const keepsName = framework !== "Next.js" && (path === entry || (path === output && framework === "SvelteKit"))
  return {
    ...describeTree(tree, parcel),
    runtime: "process",
    reason: `${displayPath(output)} is a ${framework} build`,
    ...(keepsName ? {} : { name: Entry.nameOf(project) }),
    style: "framework",
    defaultEnv: server.env,
    entry
  }
}

/** Traces and packs a function's files. For the worker runtime, they are packed alongside the bundle. */
const packFiles = async (entry: string, bundle: WorkerBundle.WorkerBundle | undefined, options: Options) => {
  const folder = Path.dirname(entry)
  const cwd = options.directory ?? Packages.projectOf(folder)
  const isWorker = options.runtime === "worker"
  const platforms = bundle && WorkerBundle.platformsOf(bundle)
  if (platforms?.length === 0) {
    throw fileError(
      entry,
      "uses native packages built for different platforms: reinstall them for the same OS and CPU"
    )
  }
  const tree = makeTree(options, folder, isWorker)
  for (const name of options.external ?? []) tree.addPackage(Packages.nameOf(name), folder)
  for (const { from, name } of bundle?.unbundled ?? []) if (!Path.isAbsolute(name)) tree.addPackage(name, from)
  const listed = tree.sources.filter((file) =>
    Entry.sources.includes(Path.extname(file)) && !Packages.isInstalled(file)
  )
  const { compiler, unshipped } = await trace(tree, cwd, entry, [entry, ...listed])
  if (isWorker) {
    tree.add(Path.join(folder, codeName), (await WorkerBundle.make(entry, { ...options, keepsLocations: true })).code)
  }
  const root = tree.rootWith(folder)
  const main = FileTree.relativeTo(root, Path.join(folder, codeName))
  const parcel = isWorker
    ? AssetPack.pack({ source: entry, entry: main, files: tree.list(root), platforms })
    : ProcessApp.pack({ tree, cwd, compiler, platforms, start: { entry } })
  const { inputs, notices, ...described } = describeTree(tree, parcel)
  if (unshipped.size > 0) {
    notices.push(
      `excluded ${listPaths([...unshipped])}: too large, or contains a symlink that points outside the project`
    )
  }
  return { ...described, notices, inputs: [...inputs, ...bundle?.inputs ?? []], warnings: bundle?.warnings ?? [] }
}

const styleOf = (entry: string, bundle: WorkerBundle.WorkerBundle): Bundled["style"] => {
  const code = bundle.modules.get(entry) ?? ""
  if (/\.listen\(|\bcreateServer\b|express\S*\(/.test(code) || !Needs.exportsHandler(entry, bundle)) return "server"
  const isNamed = bundle.exports.includes("handler") || /\bexports\.handler\b/.test(code)
  const isLambda = isNamed
    ? !bundle.exports.includes("dispose")
    : /\(\s*_?event\b/.test(code) && /\bstatusCode\b/.test(code)
  return isLambda && !/\(\s*req\w*,\s*res/.test(code) ? "lambda" : undefined
}

/** Whether a file that failed to bundle is still a valid script. This can happen if it uses sloppy mode syntax. */
const isValidScript = ({ file, line, message }: Problem): boolean => {
  try {
    compileFunction(FileTree.read(file).toString())
    return line > 0 && !message.startsWith("Could not resolve")
  } catch {
    return false
  }
}

const packFunction = async (entry: string, options: Options): Promise<Bundled> => {
  const isRequested = options.runtime === "process"
  const bundle = await WorkerBundle.make(entry, options).catch((cause: unknown) => {
    const isProcess = isRequested ||
      (options.runtime === undefined && toBundleError(entry, cause).problems.every(isValidScript))
    return isProcess ? undefined : Promise.reject(cause)
  })
  if (isRequested || bundle === undefined) {
    const [reason, style] = [isRequested ? requested : "it cannot be bundled", bundle && styleOf(entry, bundle)]
    return { ...await packFiles(entry, bundle, options), runtime: "process", reason, entry, style }
  }
  const { code, inputs, warnings } = bundle
  const needs = Needs.of(entry, bundle, options)
  const common = { entry, style: styleOf(entry, bundle) }
  const [first] = needs
  if (first !== undefined && options.runtime === undefined) {
    const worksInWorker = needs.every(({ worker }) => worker !== "none")
    const packed = await packFiles(entry, bundle, options)
    if (Needs.writesRelativePath(bundle)) packed.notices.push(temporaryFiles)
    return { ...packed, ...common, runtime: "process", reason: first.reason, worksInWorker }
  }
  const reason = options.runtime === undefined ? "it is a self-contained handler" : requested
  const worker = { ...common, runtime: "worker", reason, code, inputs, warnings } as const
  const isLarge = code.length > maxBundleBytes
  if (needs.every(({ worker }) => worker === "bundle")) {
    const files = [{ path: codeName, bytes: code, executable: false }]
    return isLarge
      ? { ...worker, isNeeded: true, parcel: AssetPack.pack({ source: entry, entry: codeName, files }) }
      : worker
  }
  const packed = await packFiles(entry, bundle, options)
  const problems = needs.filter(({ worker }) => worker === "none")
    .map(({ reason }) => `${reason}, which may not work in the worker runtime`)
  const isNeeded = isLarge || needs.some(({ worker }) => worker === "files" || worker === "none")
  return {
    ...worker,
    parcel: packed.parcel,
    inputs: packed.inputs,
    isNeeded,
    notices: [...packed.notices, ...problems]
  }
}

/** Resolves symlinks in the longest existing prefix of a path or glob. */
const realPath = (path: string): string =>
  Fs.existsSync(path)
    ? Fs.realpathSync(path)
    : Path.join(realPath(Path.dirname(Path.resolve(path))), Path.basename(path))

const make = async (given: string, settings: Options): Promise<Bundled> => {
  const path = realPath(given)
  const inRealDirectory = (file: string): string => Path.join(realPath(Path.dirname(file)), Path.basename(file))
  const folder = settings.directory ?? (FileTree.isDirectory(path) ? path : undefined)
  const options: Options = {
    ...settings,
    directory: folder === undefined ? undefined : realPath(folder),
    files: settings.files?.map(inRealDirectory) ?? [],
    excluded: settings.excluded?.map(inRealDirectory) ?? []
  }
  const { command, runtime } = options
  if (command !== undefined) {
    if (runtime === undefined || runtime === "process") return packCommand(options.directory ?? path, command, options)
    throw fileError(given, `specifies a command, which the ${runtime} runtime does not support`)
  }
  if (runtime === "static") {
    const site = FileTree.isDirectory(path) ? Frameworks.findSite(path) : undefined
    if (site === undefined) throw fileError(given, "is not a static site: expected a directory containing index.html")
    return { ...packSite(site, options), reason: requested }
  }
  const build = runtime === "worker" ? undefined : await Frameworks.detect(path)
  if (build?.kind === "server") return packServer(build, path, options)
  if (build !== undefined && runtime === undefined) return packSite(build, options)
  return packFunction(Fs.realpathSync(await Entry.entryOf(given)), options)
}

/** Prepares the file or directory at `path` for deployment. */
export const bundle = Effect.fn("Bundler.bundle")((
  path: string,
  options: Options = {}
): Effect.Effect<Bundled, BundleError> =>
  Effect.tryPromise({ try: () => make(path, options), catch: (cause) => toBundleError(path, cause) })
)
