/** Packs the files of each kind of function, once `Bundler` has chosen how it runs. */
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import type { Launch } from "../contract/Launch.ts"
import * as Publication from "../contract/Publication.ts"
import * as Scripts from "../contract/Scripts.ts"
import * as SiteIndex from "../contract/SiteIndex.ts"
import * as UnsavedData from "../contract/UnsavedData.ts"
import * as AssetPack from "./AssetPack.ts"
import type { Bundled, Generated, Options } from "./Bundled.ts"
import type { Compiler } from "./Compiler.ts"
import * as CopyFiles from "./CopyFiles.ts"
import { Dependencies } from "./Dependencies.ts"
import { type BundleError, displayPath, fileError, listPaths } from "./Diagnostic.ts"
import * as Entry from "./Entry.ts"
import * as FileTree from "./FileTree.ts"
import * as Frameworks from "./Frameworks.ts"
import * as IgnoredFiles from "./IgnoredFiles.ts"
import * as NativePackages from "./NativePackages.ts"
import * as Needs from "./Needs.ts"
import * as Packages from "./Packages.ts"
import * as ProcessApp from "./ProcessApp.ts"
import * as ProjectFiles from "./ProjectFiles.ts"
import * as Requirements from "./Requirements.ts"
import type { Decision } from "./site/Decisions.ts"
import * as GeneratedFiles from "./site/GeneratedFiles.ts"
import * as Guards from "./site/Guards.ts"
import * as IgnoreRules from "./site/IgnoreRules.ts"
import * as PublicTree from "./site/PublicTree.ts"
import * as ServerCheck from "./site/ServerCheck.ts"
import * as Site from "./site/Site.ts"
import * as VirtualEnv from "./VirtualEnv.ts"
import * as WorkerBundle from "./WorkerBundle.ts"

export const codeName = "shoal-function.mjs"
const privateDirectory = "relative paths refer to a private copy of the app, which is deleted when the instance " +
  "stops. Keep a directory with --volume, or use a database"
const database = /\.(?:db3?|sqlite3?)$|[\\/](?:db|database)\.json$/
const fixture = /(?:^|\/)(?:\.|(?:_*(?:test|spec|fixture|mock|example)s?_*)\/|Thumbs\.db$)/
const workerDirectory = ", or pass --runtime worker to use the node's working directory"

/** Creates a file tree that initially contains the files that the user listed. */
const makeTree = (
  { copy, excluded = [], files = [], neighbors }: Options,
  folder: string,
  copiesLinks = false
): FileTree.FileTree => {
  const classify = copy && CopyFiles.classify(copy)
  const tree = new FileTree.FileTree({ classify, copiesLinks, excluded, privateFiles: neighbors?.privateFiles })
  const boundary = Packages.projectOf(folder)
  for (const pattern of files) {
    const found = Fs.existsSync(pattern) ? [pattern] : Fs.globSync(pattern).map((path) => Path.resolve(path)).sort()
    if (found.length === 0) throw fileError(pattern, "is listed in the function's files but does not exist")
    const skip = (path: string): boolean => Path.basename(path) === "node_modules"
    for (const path of found) tree.addAll(path, { boundary, skip, keepsKeys: true })
  }
  return tree
}

const setsNodeOptions = (path: string): boolean =>
  Path.basename(path) === ".npmrc" && FileTree.isFile(path) &&
  /^\s*node-options\s*=/m.test(Fs.readFileSync(path, "utf8"))

/** Describes the result of packing a tree, and reports the credentials that were left out or included. */
const describeTree = (tree: FileTree.FileTree, assets: AssetPack.AssetPack) => {
  const withheld = [...tree.withheld].filter((path) => !tree.has(path) && !tree.foreign.has(path)).sort()
  const own = tree.sources.filter((file) => !FileTree.isThirdParty(file))
  const included = own.filter((file) => (FileTree.isCredentials(Path.basename(file)) || FileTree.isPrivateKey(file)))
    .sort()
  const notices = [
    withheld.some(setsNodeOptions) &&
    "node-options in .npmrc is not applied; pass the same options with --env NODE_OPTIONS=...",
    withheld.length > 0 &&
    `excluded files that may contain credentials: ${listPaths(withheld)}. ` +
      `Pass variables with --env-file or --secret, or list the files under "files" in function.json`,
    tree.foreign.size > 0 &&
    `withheld files that may hold production's credentials: ${
      listPaths([...tree.foreign].sort())
    }. ${CopyFiles.remedy}`,
    included.length > 0 &&
    `the deploy includes files that may contain credentials and will be stored unencrypted: ${listPaths(included)}`,
    tree.unshipped.size > 0 &&
    `excluded ${listPaths([...tree.unshipped])}: too large, or a symlink that is broken or points outside the project`
  ].filter((notice) => notice !== false)
  const inputs = [...own, ...[...tree.directories].filter((folder) => !FileTree.isThirdParty(folder))]
  return { code: new Uint8Array(0), assets, inputs, warnings: [], notices }
}

export const packSite = ({ isSpa, output, project }: Frameworks.Site, options: Options): Bundled => {
  const owner = Frameworks.ownerOf({ output, project })
  const candidates = PublicTree.make(output, project, { ...options, owner })
  const { tree } = candidates
  const paths = tree.list(output).map(({ path }) => path)
  const notices = candidates.check(paths)
  Guards.check(candidates, { project: owner, paths })
  const advice = "A static site runs none of that code. To run handlers beside it, declare their routes, as " +
    `\`shoal init\` does. To run a server, ${Frameworks.suggestCommand(output)}`
  const code = ServerCheck.check(candidates, { paths, isBuilt: output !== project }, advice)
  for (const { path } of code) tree.remove(Path.join(output, path))

  const declared = { directory: options.directory ?? project, rules: options.routing ?? {} }
  const site = Site.pack(output, tree.list(output), declared, candidates.record)
  const files = site.assets.listing.map(({ path }) => path)
  GeneratedFiles.check(candidates, { paths: files, hasCode: false })

  const described = describeTree(tree, site.assets)
  described.notices.push(...site.notices, ...notices, ...ServerCheck.describe(output, code))
  const programs = tree.sources.filter((file) => Path.dirname(file) === output && /\.(?:py|go|rb|php)$/.test(file))
  if (programs.length > 0) {
    described.notices.push(
      `${listPaths(programs)} will be served as static content, not executed. ` +
        `To run a server instead, set "command" in function.json`
    )
  }

  const hidden = [...site.hidden].map((path): Decision => ({ path, rule: "protected" }))
  return {
    ...described,
    runtime: "static",
    reason: `${displayPath(output)} has an index.html and no server`,
    name: Entry.nameOf(project),
    plan: { public: { directory: displayPath(output), files, decisions: [...candidates.omitted, ...code, ...hidden] } },
    style: isSpa ? "spa" : undefined,
    entry: Path.join(output, "index.html")
  }
}

/** Lists the deployed files that look like a database, except for fixtures and the files that the user listed. */
const findDatabases = (
  tree: FileTree.FileTree,
  cwd: string,
  listed: ReadonlyArray<string>,
  { disposable = [] }: Options
): ReadonlyArray<string> =>
  [...new Set(tree.sources).difference(new Set(listed))]
    .filter((file) => database.test(file) && FileTree.isInside(cwd, file) && !FileTree.isThirdParty(file))
    .map((file) => FileTree.relativeTo(cwd, file)).filter((path) =>
      !fixture.test(path) && !UnsavedData.isDisposable(disposable, path)
    ).sort().slice(0, 5)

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

/** Adds the directory of static files, and returns the options that tell the gateway where to find the files that it
 * serves. Call it once everything else is in the tree, which determines the root. */
const addServed = (
  tree: FileTree.FileTree,
  cwd: string,
  options: Options,
  assets?: Frameworks.Server["assets"]
): Required<Pick<Bundled, "notices" | "options">> & Pick<Bundled, "plan"> => {
  const { notices = [], plan, served } = options.staticDirectory === undefined
    ? {}
    : addStatic(tree, options.staticDirectory, { ...options, cwd })
  const relative = (path: string): string => FileTree.relativeTo(tree.rootWith(cwd), path)
  return {
    notices,
    ...plan && { plan },
    options: {
      ...served === undefined ? {} : { staticDirectory: relative(served) },
      ...assets === undefined ? {} : { hashedAssets: { directory: relative(assets[0]), path: assets[1] } }
    }
  }
}

/** Adds a server's static files. If only some are public, the gateway serves a directory of copies. */
const addStatic = (tree: FileTree.FileTree, files: string, { cwd, ...options }: Options & { readonly cwd: string }) => {
  const boundary = Packages.workspaceOf(cwd) ?? Packages.findUp(Path.dirname(files), "package.json", ".git") ?? cwd
  if (!FileTree.isDirectory(files)) throw fileError(files, `is the "static" directory, but does not exist`)
  const holdsApp = FileTree.isInside(files, cwd)
  if (!FileTree.isInside(boundary, files) || (holdsApp && options.visibility?.public === undefined)) {
    throw fileError(files, `cannot be the "static" directory: choose a subdirectory that holds only public files`)
  }
  if (!holdsApp) tree.addAll(files, { boundary })
  const hasRules = options.visibility !== undefined ||
    options.excluded?.some((path) => FileTree.isInside(files, path)) === true
  if (!hasRules && !withholdsAny(tree, files)) {
    tree.add(...PublicTree.recordFile(cwd, { root: FileTree.relativeTo(boundary, files), withheld: [] }))
    return { served: files }
  }

  const visibility = { root: files, ...options.visibility }
  const candidates = PublicTree.make(files, boundary, { ...options, directory: options.directory ?? cwd, visibility })
  const sources = PublicTree.sourcesOf(candidates)
  const paths = [...sources.keys()]
  const notices = candidates.check(paths)
  const code = holdsApp ? ServerCheck.check(candidates, { paths, isBuilt: false }) : []
  for (const { path } of code) sources.delete(path)
  const published = [...sources.keys()]
  GeneratedFiles.check(candidates, { paths: published, hasCode: true })
  for (const [path, source] of PublicTree.copiesOf(cwd, sources, candidates.record(published))) tree.add(path, source)

  return {
    served: sources.size > 0 ? Path.join(cwd, Publication.directory) : undefined,
    notices: [...notices, ...ServerCheck.describe(files, code)],
    plan: { public: { directory: displayPath(files), files: published, decisions: [...candidates.omitted, ...code] } }
  }
}

/** Whether the deploy excludes a file that the gateway would serve from a directory, or Git or a platform ignores one. */
const withholdsAny = (tree: FileTree.FileTree, directory: string): boolean => {
  const findIgnored = IgnoreRules.make(directory)
  return Fs.readdirSync(directory, { recursive: true, encoding: "utf8" })
    .filter((path) => SiteIndex.isPublic(`/${path}`) && !path.includes("node_modules"))
    .some((path) => tree.isExcluded(Path.join(directory, path)) || findIgnored(path) !== undefined)
}

/** Like `addServed`, for a project that declares its handlers. */
const addGenerated = (tree: FileTree.FileTree, cwd: string, { code, copies = new Map(), served }: Generated) => {
  for (const [path, text] of code) tree.add(path, Buffer.from(text))
  for (const [path, source] of copies) tree.add(path, source)
  const options = served === undefined ? {} : { staticDirectory: FileTree.relativeTo(tree.rootWith(cwd), served) }
  return { options, notices: [] }
}

export interface Attempt {
  readonly bundle?: WorkerBundle.WorkerBundle | undefined
  /** Why there is no bundle, unless the code is merely a script. */
  readonly failure?: BundleError | undefined
}

/** Reports the bundler's error if Node.js would fail too, with a less useful one. It is only a warning if the function
 * may still start: its routes are independent, or a task, a volume or a loader may supply what is missing. */
const checkLoading = (
  compiler: Compiler,
  { failure, modules, start }: App,
  options: Options
): ReadonlyArray<string> => {
  if (failure === undefined || !compiler.cannotLoad(modules)) return []
  const mayStart = options.routing?.independent === true ||
    (start.script ?? options.tasks ?? options.volumes ?? options.runtime) !== undefined
  if (!mayStart) throw failure
  return [`the code may fail to load: ${failure.message.replaceAll("\n", "; ")}`]
}

type App = Attempt & Pick<ProjectFiles.Options, "cwd" | "isHandler" | "isProject" | "modules"> & {
  readonly start: Launcher
  /** A framework's build to include. */
  readonly server?: Frameworks.Server
}

/** Selects and packs the files of an app for the process runtime. */
export const packApp = async (app: App, options: Options) => {
  const { bundle, cwd, server, start } = app
  const tree = makeTree(options, server?.project ?? cwd)
  const listed = tree.sources
  const main = server === undefined ? {} : addBuild(tree, server)
  const { external = [], tasks } = options
  const lines = [...start.entry === undefined && start.script !== undefined ? [start.script] : [], ...tasks ?? []]
  const commands = lines.length === 0 && start.entry !== undefined ? undefined : Requirements.of(lines, cwd)
  const modules = [...app.modules, ...commands?.modules ?? []]
  const isProject = app.isProject || (tasks !== undefined && app.modules.length > 0)
  const selection = await ProjectFiles.select({
    ...app,
    tree,
    isProject,
    modules,
    external,
    commands,
    listed,
    envFiles: options.envFiles,
    texts: [...lines, start.script ?? "", ...options.pathVariables ?? []],
    volumes: options.volumes,
    inspectPort: options.inspectPort,
    aliases: options.generated?.aliases
  })
  const { compiler, graph: { readsPort, required, writesFiles }, path } = selection
  const loading = checkLoading(compiler, app, options)
  const platforms = bundle === undefined ? platformsOf(required) : checkPlatforms(bundle, start.entry ?? cwd)
  const port = server !== undefined ? { readsPort: true } : modules.length === 0 ? {} : { readsPort }
  const launcher = {
    ...start,
    ...start.entry === undefined ? {} : main,
    ...port,
    ...start.script !== undefined && start.entry === undefined && commands ? { variables: commands.variables } : {},
    ...options.disposable && { disposable: options.disposable },
    path
  }
  const served = options.generated !== undefined ? addGenerated(tree, cwd, options.generated) : addServed(
    tree,
    cwd,
    { ...options, staticDirectory: options.staticDirectory ?? server?.staticFiles },
    server?.assets ?? Frameworks.nextAssets(cwd)
  )
  const described = describeTree(tree, ProcessApp.pack({ tree, cwd, compiler, platforms, start: launcher }))
  const mayBeWorker = bundle !== undefined && options.runtime === undefined
  const directories = [cwd, ...modules.map((module) => Path.dirname(module))]
  if (
    (writesFiles && server === undefined && options.volumes === undefined) ||
    (mayBeWorker && Needs.readsMissingFile(bundle, directories))
  ) {
    described.notices.push(privateDirectory + (mayBeWorker ? workerDirectory : ""))
  }
  return {
    ...described,
    runtime: "process" as const,
    ...advisor(bundle, required),
    probes: [...tree.probes],
    isDebuggable: options.inspectPort !== undefined && compiler.modules.size > 0,
    ...served,
    databases: findDatabases(tree, cwd, listed, options),
    entry: start.entry ?? modules.at(-1) ?? Path.join(cwd, "package.json"),
    command: commandOf(start, cwd),
    needsScripts: start.script !== undefined && start.entry === undefined,
    notices: [...loading, ...described.notices, ...selection.notices, ...served.notices],
    inputs: [...described.inputs, ...bundle?.inputs ?? []],
    warnings: bundle?.warnings ?? []
  }
}

const advisor = (bundle: WorkerBundle.WorkerBundle | undefined, required: Iterable<string> = []) => {
  const folders = bundle?.unbundled.filter(({ isOptional }) => !isOptional)
    .flatMap(({ from, name }) =>
      Path.isAbsolute(name) ? Packages.rootOf(name) ?? [] : Packages.locate(name, from) ?? []
    )
  return NativePackages.advisor([...folders ?? required])
}

const checkPlatforms = (bundle: WorkerBundle.WorkerBundle, entry: string): ReadonlyArray<string> | undefined => {
  const platforms = WorkerBundle.platformsOf(bundle)
  if (platforms?.length !== 0) return platforms
  throw fileError(entry, "uses native packages built for different platforms: reinstall them for the same OS and CPU")
}

/** Packs a directory as it is, including every installed package. */
export const packCommand = (cwd: string, command: NonNullable<Launch["command"]>, options: Options): Bundled => {
  const tree = makeTree(options, cwd)
  const skip = (path: string, isFile: boolean): boolean =>
    /[\\/](?:__pycache__|function\.json)$/.test(path) || (!isFile && VirtualEnv.isVirtualEnv(path))
  const listed = tree.sources
  tree.addAll(cwd, { boundary: cwd, skip })
  const run = [command].flat().flatMap((word) => word.split(" ")).map((word) => Path.resolve(cwd, word))
  const local = IgnoredFiles.describe(tree, cwd, { listed, run, volumes: options.volumes })
  // In a workspace, the packages are outside the directory.
  const dependencies = new Dependencies(tree)
  dependencies.addDeclared(cwd)
  dependencies.commit({ isComplete: true })
  const python = VirtualEnv.add(tree, cwd)
  const start = { command, path: python.path, ...options.disposable && { disposable: options.disposable } }
  const served = addServed(tree, cwd, options)
  const { notices, ...described } = describeTree(tree, ProcessApp.pack({ tree, cwd, start }))
  return {
    ...described,
    ...served,
    databases: findDatabases(tree, cwd, listed, options),
    notices: [...notices, ...local, ...python.notices, ...served.notices],
    runtime: "process",
    reason: "it has a command",
    isStarted: true,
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
export const packServer = async (server: Frameworks.Server, path: string, options: Options, script?: Launcher) => {
  const { entry, framework, module, output, project } = server
  const hasCommands = script !== undefined || options.tasks !== undefined
  const cwd = hasCommands ? project : server.cwd
  const modules = module === undefined ? [] : [module, entry]
  const isProject = hasCommands || module !== undefined
  const packed = await packApp({ server, cwd, isProject, modules, start: script ?? { entry } }, options)
  // A path that the user gave names the function, as for any other file or directory.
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
export const packWorkerFiles = async (entry: string, bundle: WorkerBundle.WorkerBundle, options: Options) => {
  const folder = Path.dirname(entry)
  const tree = makeTree(options, folder, true)
  const cwd = options.directory ?? Packages.projectOf(folder)
  const { external = [] } = options
  const selection = await ProjectFiles.select({
    tree,
    cwd,
    bundle,
    external,
    listed: tree.sources,
    isProject: false,
    modules: options.generated?.modules ?? [entry]
  })
  tree.add(Path.join(folder, codeName), (await WorkerBundle.make(entry, { ...options, keepsLocations: true })).code)
  const root = tree.rootWith(folder)
  const main = FileTree.relativeTo(root, Path.join(folder, codeName))
  const platforms = checkPlatforms(bundle, entry)
  const assets = AssetPack.pack({ source: entry, entry: main, files: tree.list(root), platforms })
  const { inputs, notices } = describeTree(tree, assets)
  return {
    assets,
    ...advisor(bundle),
    probes: [...tree.probes],
    inputs: [...inputs, ...bundle.inputs],
    notices: [...notices, ...selection.notices]
  }
}

/** Packs a module for the process runtime. A server belongs to its project, but a handler file stands alone. */
export const packModule = (entry: string, { bundle, failure }: Attempt, options: Options) => {
  const cwd = options.directory ?? Packages.projectOf(Path.dirname(entry))
  if (options.generated !== undefined) {
    const app = { cwd, bundle, failure, modules: options.generated.modules, start: { entry, imports: true as const } }
    return packApp({ ...app, isProject: options.directory !== undefined, isHandler: true }, options)
  }
  const isHandler = bundle !== undefined && Needs.exportsHandler(entry, bundle)
  const isProject = options.directory !== undefined ||
    (!isHandler && FileTree.isFile(Path.join(cwd, "package.json")) && ![Os.homedir(), Os.tmpdir()].includes(cwd))
  // A handler that only needs a process for its files behaves as it would in a worker.
  const isImported = isHandler && options.runtime === undefined && !Needs.startsServer(bundle)
  const start = { entry, ...isImported ? { imports: true as const } : {} }
  return packApp({ cwd, isProject, isHandler, bundle, failure, modules: [entry], start }, options)
}
