/** Chooses the runtime for a file or directory, and prepares the code and files to upload.
 *
 * Nothing is installed and no user code runs. */
import * as Effect from "effect/Effect"
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import { compileFunction } from "node:vm"
import type { Launch } from "../functions/Launch.ts"
import { maxBundleBytes } from "../functions/Manifest.ts"
import * as Scripts from "../functions/Scripts.ts"
import * as AssetPack from "./AssetPack.ts"
import { Compiler } from "./Compiler.ts"
import { Dependencies } from "./Dependencies.ts"
import { type BundleError, displayPath, fileError, listPaths, type Problem, toBundleError } from "./Diagnostic.ts"
import * as Entry from "./Entry.ts"
import * as FileTree from "./FileTree.ts"
import * as Frameworks from "./Frameworks.ts"
import * as Needs from "./Needs.ts"
import * as Packages from "./Packages.ts"
import * as ProcessApp from "./ProcessApp.ts"
import type { Procfile } from "./Procfile.ts"
import * as ProjectFiles from "./ProjectFiles.ts"
import * as Requirements from "./Requirements.ts"
import * as Start from "./Start.ts"
import * as VirtualEnv from "./VirtualEnv.ts"
import * as WorkerBundle from "./WorkerBundle.ts"

export const nameOf = Entry.nameOf

export interface Options {
  /** Overrides the choice of runtime. */
  readonly runtime?: "worker" | "process" | "static" | undefined
  readonly command?: Launch["command"]
  readonly procfile?: Procfile | undefined
  /** The shell lines of the release command and the background processes. Set if the function has either. */
  readonly tasks?: ReadonlyArray<string> | undefined
  /** Whether the function may consist of background processes alone. */
  readonly hasProcesses?: boolean
  /** The directory that contains the function's `function.json`, if any. */
  readonly directory?: string | undefined
  /** Packages to deploy in full instead of bundling them, even if they are not production dependencies. */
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
  /** The command that starts a process. Null if the function has only background processes. */
  readonly command?: string | null
  /** Whether only nodes that run start scripts can start the function. */
  readonly needsScripts?: boolean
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
  /** The files and directories to watch for changes. */
  readonly inputs: ReadonlyArray<string>
  /** Unresolved imports that may be optional. */
  readonly warnings: ReadonlyArray<Problem>
  /** Other warnings, as complete sentences. */
  readonly notices?: ReadonlyArray<string>
}

const codeName = "shoal-function.mjs"
const privateDirectory = "relative paths refer to a private copy of the app, which is deleted when the instance " +
  "stops. Store persistent data in a database or at an absolute path"
const workerDirectory = ", or pass --runtime worker to use the node's working directory"
const requested = "that runtime was requested"
const hasTasks = "it has a release command or background processes"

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

/** Describes the result of packing a tree, and reports the credentials that were left out or included. */
const describeTree = (tree: FileTree.FileTree, parcel: AssetPack.AssetPack) => {
  const withheld = [...tree.withheld].filter((path) => !tree.has(path)).sort()
  const own = tree.sources.filter((file) => !FileTree.isThirdParty(file))
  const included = own.filter((file) => (FileTree.isCredentials(Path.basename(file)) || FileTree.isPrivateKey(file)))
    .sort()
  const notices = [
    withheld.length > 0 &&
    `excluded files that may contain credentials: ${listPaths(withheld)}. ` +
      `Pass variables with --env-file or --secret, or list the files under "files" in function.json`,
    included.length > 0 &&
    `the deploy includes files that may contain credentials and will be stored unencrypted: ${listPaths(included)}`,
    tree.unshipped.size > 0 &&
    `excluded ${listPaths([...tree.unshipped])}: too large, or a symlink that is broken or points outside the project`
  ].filter((notice) => notice !== false)
  const inputs = [...own, ...[...tree.directories].filter((folder) => !FileTree.isThirdParty(folder))]
  return { code: new Uint8Array(0), parcel, isNeeded: true, inputs, warnings: [], notices }
}

const packSite = ({ isSpa, output, project }: Frameworks.Site, options: Options): Bundled => {
  const { envFiles = [], excluded = [], runtime } = options
  const tree = new FileTree.FileTree({ copiesLinks: true, excluded: [...excluded, ...envFiles.map(realPath)] })
  // A site that was not built may be mixed with the source of a server, such as one for local development.
  const servers = output !== project || runtime === "static"
    ? []
    : Fs.readdirSync(output).map((name) => Path.join(output, name)).filter(Frameworks.isServerSource)
  const skip = (path: string): boolean =>
    /^(?:\.(?!well-known$)|node_modules$|function\.json$)/.test(Path.basename(path)) || servers.includes(path)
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
  if (servers.length > 0) {
    described.notices.push(
      `${listPaths(servers)} is the source of a server, so it was not published. ` +
        "To run it, add a start script or a Procfile. To publish it, pass --runtime static"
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

type Launcher = ProcessApp.Options["start"]

/** Formats the command that a launch runs. */
const commandOf = ({ command, entry, label, script }: Launcher, cwd: string): string | null =>
  label ?? script ?? (typeof command === "object" ? command.map(Scripts.quote).join(" ") : command) ??
    (entry === undefined ? null : `node ${Scripts.quote(FileTree.relativeTo(cwd, entry))}`)

/** Returns the platforms that the native packages among the app's own imports all support. */
const platformsOf = (packages: ReadonlySet<string>): ReadonlyArray<string> | undefined => {
  const [first, ...rest] = [...packages].map(Packages.platformsOf).filter((platforms) => platforms.length > 0)
  const shared = first?.filter((platform) => rest.every((others) => others.includes(platform)))
  return shared?.length === 0 ? undefined : shared
}

type App = Pick<ProjectFiles.Options, "bundle" | "cwd" | "isHandler" | "isProject" | "modules"> & {
  readonly start: Launcher
  /** A framework's build to include. */
  readonly server?: Frameworks.Server
}

/** Selects and packs the files of an app for the process runtime. */
const packApp = async ({ server, start, ...app }: App, options: Options) => {
  const { bundle, cwd } = app
  const tree = makeTree(options, server?.project ?? cwd)
  const listed = tree.sources
  const main = server === undefined ? {} : addBuild(tree, server)
  const { external = [], tasks } = options
  const lines = [...start.entry === undefined && start.script !== undefined ? [start.script] : [], ...tasks ?? []]
  const commands = lines.length === 0 && start.entry !== undefined ? undefined : Requirements.of(lines, cwd)
  const modules = [...app.modules, ...commands?.modules ?? []]
  const isProject = app.isProject || (tasks !== undefined && app.modules.length > 0)
  const selection = await ProjectFiles.select({ ...app, tree, isProject, modules, external, commands, listed })
  const { compiler, graph: { readsPort, required, writesFiles }, path } = selection
  const platforms = bundle === undefined ? platformsOf(required) : checkPlatforms(bundle, start.entry ?? cwd)
  const launcher = {
    ...start,
    ...start.entry === undefined ? {} : main,
    path,
    ...modules.length === 0 ? {} : { readsPort }
  }
  const described = describeTree(tree, ProcessApp.pack({ tree, cwd, compiler, platforms, start: launcher }))
  const mayBeWorker = bundle !== undefined && options.runtime === undefined
  const directories = [cwd, ...modules.map((module) => Path.dirname(module))]
  if ((writesFiles && server === undefined) || (mayBeWorker && Needs.readsMissingFile(bundle, directories))) {
    described.notices.push(privateDirectory + (mayBeWorker ? workerDirectory : ""))
  }
  return {
    ...described,
    runtime: "process" as const,
    entry: start.entry ?? modules.at(-1) ?? Path.join(cwd, "package.json"),
    command: commandOf(start, cwd),
    needsScripts: start.script !== undefined && start.entry === undefined,
    notices: [...described.notices, ...selection.notices],
    inputs: [...described.inputs, ...bundle?.inputs ?? []],
    warnings: bundle?.warnings ?? []
  }
}

const checkPlatforms = (bundle: WorkerBundle.WorkerBundle, entry: string): ReadonlyArray<string> | undefined => {
  const platforms = WorkerBundle.platformsOf(bundle)
  if (platforms?.length !== 0) return platforms
  throw fileError(entry, "uses native packages built for different platforms: reinstall them for the same OS and CPU")
}

/** Packs a directory as it is, including every installed package. */
const packCommand = (cwd: string, command: NonNullable<Launch["command"]>, options: Options): Bundled => {
  const tree = makeTree(options, cwd)
  const skip = (path: string, isFile: boolean): boolean =>
    /[\\/](?:__pycache__|function\.json)$/.test(path) || (!isFile && VirtualEnv.isVirtualEnv(path))
  const listed = tree.sources
  tree.addAll(cwd, { boundary: cwd, skip })
  const local = ProjectFiles.describeLocalData(tree, cwd, listed)
  // In a workspace, the packages are outside the directory.
  const dependencies = new Dependencies(tree)
  dependencies.addDeclared(cwd)
  dependencies.commit({ isComplete: true })
  const start = { command, path: VirtualEnv.add(tree, cwd) }
  const { notices, ...described } = describeTree(tree, ProcessApp.pack({ tree, cwd, start }))
  return {
    ...described,
    notices: [...notices, ...local],
    runtime: "process",
    reason: "it has a command",
    command: commandOf(start, cwd),
    entry: Path.join(cwd, "function.json")
  }
}

/** Adds a framework's build to the tree, and returns the module that starts it. */
const addBuild = (tree: FileTree.FileTree, server: Frameworks.Server): { readonly entry: string } => {
  const { args = [], cwd, entry, extras = [], output, project } = server
  for (const [from, as] of extras) tree.addAll(from, { boundary: project, as })
  tree.addAll(output, { boundary: project, skip: (path) => extras.some(([, as]) => as === path) })
  if (args.length === 0) return { entry }
  const path = Path.join(cwd, ".shoal-start.mjs")
  const specifier = JSON.stringify(`./${encodeURI(FileTree.relativeTo(cwd, entry))}`)
  tree.add(path, Buffer.from(`process.argv.push(...${JSON.stringify(args)})\nawait import(${specifier})\n`))
  return { entry: path }
}

/** Packs a framework's build. If `script` is set, it starts the build. */
const packServer = async (server: Frameworks.Server, path: string, options: Options, script?: Launcher) => {
  const { entry, framework, module, output, project } = server
  const hasCommands = script !== undefined || options.tasks !== undefined
  const cwd = hasCommands ? project : server.cwd
  const start = script ?? { entry }
  const external = [
    ...options.external ?? [],
    ...server.args === undefined ? [] : [Packages.nameAt(Packages.rootOf(entry) ?? "")]
  ]
  const app = {
    server,
    cwd,
    start,
    isProject: hasCommands || module !== undefined,
    modules: module === undefined ? [] : [module]
  }
  const packed = await packApp(app, { ...options, external })
  // Earlier releases derived the function name from these paths. Keep that name for backward compatibility.
  const keepsName = framework !== "Next.js" && (path === entry || (path === output && framework === "SvelteKit"))
  return {
    ...packed,
    command: script?.label ?? [commandOf({ entry }, cwd), ...server.args ?? []].join(" "),
    reason: `${displayPath(output)} is ${framework.startsWith("A") ? "an" : "a"} ${framework} build`,
    ...(keepsName ? {} : { name: Entry.nameOf(project) }),
    style: "framework" as const,
    defaultEnv: server.env,
    entry
  }
}

/** Packs a worker's bundle together with the files that it uses. */
const packWorkerFiles = async (entry: string, bundle: WorkerBundle.WorkerBundle, options: Options) => {
  const folder = Path.dirname(entry)
  const [tree, cwd] = [makeTree(options, folder, true), options.directory ?? Packages.projectOf(folder)]
  const { external = [] } = options
  const selection = await ProjectFiles.select({
    tree,
    cwd,
    bundle,
    external,
    listed: tree.sources,
    isProject: false,
    modules: [entry]
  })
  tree.add(Path.join(folder, codeName), (await WorkerBundle.make(entry, { ...options, keepsLocations: true })).code)
  const root = tree.rootWith(folder)
  const [main, platforms] = [FileTree.relativeTo(root, Path.join(folder, codeName)), checkPlatforms(bundle, entry)]
  const parcel = AssetPack.pack({ source: entry, entry: main, files: tree.list(root), platforms })
  const { inputs, notices } = describeTree(tree, parcel)
  return { parcel, inputs: [...inputs, ...bundle.inputs], notices: [...notices, ...selection.notices] }
}

/** Packs a module for the process runtime. A server belongs to its project, but a handler file stands alone. */
const packModule = (
  entry: string,
  bundle: WorkerBundle.WorkerBundle | undefined,
  options: Options
) => {
  const cwd = options.directory ?? Packages.projectOf(Path.dirname(entry))
  const isHandler = bundle !== undefined && Needs.exportsHandler(entry, bundle)
  const isProject = options.directory !== undefined ||
    (!isHandler && FileTree.isFile(Path.join(cwd, "package.json")) && ![Os.homedir(), Os.tmpdir()].includes(cwd))
  // A handler that only needs a process for its files behaves as it would in a worker.
  const isImported = isHandler && options.runtime === undefined && !Needs.startsServer(bundle)
  const start = { entry, ...isImported ? { imports: true as const } : {} }
  return packApp({ cwd, isProject, isHandler, bundle, modules: [entry], start }, options)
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
  const isRequested = options.runtime === "process" || (options.runtime === undefined && options.tasks !== undefined)
  const bundle = await WorkerBundle.make(entry, options).catch((cause: unknown) => {
    const isProcess = isRequested ||
      (options.runtime === undefined && toBundleError(entry, cause).problems.every(isValidScript))
    return isProcess ? undefined : Promise.reject(cause)
  })
  if (isRequested || bundle === undefined) {
    const reason = options.runtime === undefined ? isRequested ? hasTasks : "it cannot be bundled" : requested
    return { ...await packModule(entry, bundle, options), reason, style: bundle && styleOf(entry, bundle) }
  }
  const { code, inputs, warnings } = bundle
  const needs = Needs.of(entry, bundle, options)
  const common = { entry, style: styleOf(entry, bundle) }
  const [first] = needs
  if (first !== undefined && options.runtime === undefined) {
    const worksInWorker = needs.every(({ worker }) => worker !== "none")
    const packed = await packModule(entry, bundle, options)
    return { ...packed, ...common, reason: first.reason, worksInWorker }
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
  const packed = await packWorkerFiles(entry, bundle, options)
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

/** Whether a module that a project starts is a server, as opposed to a handler that only Shoal can serve. */
const isServer = (entry: string): boolean => {
  const source = FileTree.read(entry).toString()
  return !Entry.sources.includes(Path.extname(entry)) || /\.listen\(|\bserve\(/.test(source) ||
    !/\bexports?\b/.test(source)
}

/** Packs a project that declares how it starts. Returns undefined if the command is only for development. */
const packDeclared = async (start: Start.Start, path: string, options: Options): Promise<Bundled | undefined> => {
  const { cwd, entry, script, source, text, yieldsTo } = start
  const declared = { reason: `${source} says how to start it`, style: "server" as const }
  const launcher = script === undefined ? {} : { script, label: text }
  if (entry !== undefined) {
    const server = Frameworks.serverOf(entry)
    if (server !== undefined) return packServer(server, path, options)
    if (!isServer(entry)) return packFunction(entry, options)
    // TypeScript may import packages that were written for a bundler, and bundling finds those.
    const bundle = Compiler.isNeededFor(entry)
      ? await WorkerBundle.make(entry, options).catch(() => undefined)
      : undefined
    const packed = await packApp(
      { cwd, bundle, isProject: true, modules: [entry], start: { ...launcher, entry } },
      options
    )
    return { ...packed, ...declared }
  }
  if (script === undefined || (yieldsTo === "site" && Frameworks.detect(path)?.kind === "site")) return undefined
  const server = Frameworks.findServer(cwd)
  if (server !== undefined && yieldsTo === "server") return packServer(server, path, options)
  const packed = server === undefined
    ? await packApp({ cwd, isProject: true, modules: [], start: launcher }, options)
    : await packServer(server, path, options, launcher)
  return { ...packed, ...declared }
}

/** Packs a project that declares no command, or a single file. */
const packInferred = async (given: string, path: string, options: Options, problem?: string): Promise<Bundled> => {
  const { hasProcesses = false, procfile = new Map(), runtime } = options
  const build = runtime === "worker" ? undefined : Frameworks.detect(path)
  if (build?.kind === "server") return packServer(build, path, options)
  if (build !== undefined && runtime === undefined && options.tasks === undefined) return packSite(build, options)
  const isEmpty = FileTree.isDirectory(path) && (Entry.findIn(path) ?? Entry.findNested(path)) === undefined
  const hasWorkers = procfile.keys().some((type) => type !== "web" && type !== "release")
  // A Procfile with workers but no `web` line declares that there is no server.
  if (hasProcesses && (isEmpty || (hasWorkers && !procfile.has("web") && !hasHandler(path)))) {
    return { ...await packApp({ cwd: path, isProject: true, modules: [], start: {} }, options), reason: hasTasks }
  }
  const advice = hasWorkers ? "to run the Procfile's background processes, deploy with --procfile" : undefined
  return packFunction(
    Fs.realpathSync(Entry.entryOf(given, isEmpty ? problem ?? advice ?? Frameworks.advise(path) : undefined)),
    options
  )
}

/** Whether a directory's entry file may serve requests. */
const hasHandler = (path: string): boolean =>
  /\.listen\(|\bexport default\b|\bmodule\.exports\b/.test(FileTree.read(Entry.entryOf(path)).toString())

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
    if (!FileTree.isDirectory(path)) throw fileError(given, "is not a static site: expected a directory")
    const site = Frameworks.findSite(path) ?? { kind: "site", output: path, project: path, isSpa: false }
    return { ...packSite(site, options), reason: requested }
  }
  const isDeclared = FileTree.isDirectory(path) && runtime !== "worker"
  const start = isDeclared ? Start.of(path, options.procfile?.get("web")) : undefined
  const bundled = (start && await packDeclared(start, path, options)) ??
    await packInferred(given, path, options, start?.notice)
  return start?.notice === undefined ? bundled : { ...bundled, notices: [start.notice, ...bundled.notices ?? []] }
}

/** Prepares the file or directory at `path` for deployment. */
export const bundle = Effect.fn("Bundler.bundle")((
  path: string,
  options: Options = {}
): Effect.Effect<Bundled, BundleError> =>
  Effect.tryPromise({ try: () => make(path, options), catch: (cause) => toBundleError(path, cause) })
)
