/** Selects the files of an app that runs as a process.
 *
 * A project is deployed whole, with its production dependencies. A single file has no project of its own, so it gets
 * only its modules, the packages that they import and the paths that they name. */
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import { Compiler } from "./Compiler.ts"
import { Dependencies } from "./Dependencies.ts"
import { listPaths } from "./Diagnostic.ts"
import * as Entry from "./Entry.ts"
import * as FileTree from "./FileTree.ts"
import * as IgnoredFiles from "./IgnoredFiles.ts"
import { ModuleGraph } from "./ModuleGraph.ts"
import * as Neighbors from "./Neighbors.ts"
import * as Packages from "./Packages.ts"
import type { Requirements } from "./Requirements.ts"
import * as Usage from "./Usage.ts"
import * as VariableFiles from "./VariableFiles.ts"
import * as VirtualEnv from "./VirtualEnv.ts"
import type { WorkerBundle } from "./WorkerBundle.ts"
import * as WorkspaceDocuments from "./WorkspaceDocuments.ts"

export interface Options {
  readonly tree: FileTree.FileTree
  /** The app's working directory. */
  readonly cwd: string
  /** Whether to deploy all of `cwd`. */
  readonly isProject: boolean
  /** The modules that the app starts from. */
  readonly modules: ReadonlyArray<string>
  /** Packages to deploy even if nothing declares or imports them. */
  readonly external: ReadonlyArray<string>
  /** The requirements of the app's shell commands, if any. */
  readonly commands?: Requirements | undefined
  readonly bundle?: WorkerBundle | undefined
  readonly isHandler?: boolean
  readonly inspectPort?: number | undefined
  readonly aliases?: ReadonlyMap<string, string> | undefined
  readonly volumes?: ReadonlyArray<string> | undefined
  /** The app's own env files. */
  readonly envFiles?: ReadonlyArray<string> | undefined
  /** The commands and variables that may mention one of the workspace's documents. */
  readonly texts?: ReadonlyArray<string>
  /** The files that the user listed. */
  readonly listed: ReadonlyArray<string>
}

export interface Selection {
  readonly compiler: Compiler
  readonly graph: ModuleGraph
  /** Directories to add to `PATH`. */
  readonly path: ReadonlyArray<string>
  readonly notices: ReadonlyArray<string>
}

const caches = new RegExp(
  "[\\\\/](?:__pycache__|function\\.json|\\.DS_Store|nohup\\.out|[^\\\\/]+\\.(?:log|swp)|\\.(?:next|yarn)[\\\\/](?:cache|dev)|" +
    "\\.(?:\\w+_cache|(?:parcel-)?cache|angular|idea|nx|pnpm-store|svelte-kit|terraform|tox|turbo|vercel|vscode|wrangler))$"
)

/** Adds everything under `root` but caches, logs and installed packages. Packages that a build has copied into a hidden
 * output directory, such as `.output`, are part of that build. */
const addProject = (tree: FileTree.FileTree, root: string, omitted: ReadonlySet<string>, start = root): void => {
  const isInstall = (path: string): boolean =>
    Path.basename(path) === "node_modules" && !/(?:^|[\\/])\./.test(Path.relative(root, path)) &&
    (Path.dirname(path) === root || FileTree.isFile(Path.join(path, "../package.json")))
  const skip = (path: string, isFile: boolean): boolean =>
    omitted.has(path) || caches.test(path) || (!isFile && (isInstall(path) || VirtualEnv.isVirtualEnv(path)))
  tree.addAll(start, { boundary: root, skip, skipsBadLinks: true })
}

/** Adds the paths that a module names, and returns them. Naming a credential file is also how code opts in to it. */
const addNamed = (module: string, usage: Usage.Usage, { cwd, modules, tree }: Options): ReadonlyArray<string> => {
  const folder = Path.dirname(module)
  const project = Packages.projectOf(Path.dirname(module))
  // Let `new URL("../shared/page.html", import.meta.url)` reach outside the project.
  const depth = Math.max(0, ...[...usage.paths].map((text) => text.split("/").filter((name) => name === "..").length))
  const above = usage.location === undefined ? project : Packages.ancestors(folder)[depth] ?? folder
  const boundary = FileTree.isInside(project, above) || FileTree.isInside(above, Os.homedir()) ? project : above
  const options = { boundary, keepsKeys: true, skip: (path: string) => Path.basename(path) === "node_modules" }
  if (usage.usesOwnDirectory === true) tree.attempt(() => tree.addAll(folder, { ...options, keepsKeys: false }))
  const workingDirectories = [cwd, Path.dirname(modules[0] ?? module), Packages.projectOf(cwd)]
  const bases = [...workingDirectories, ...Packages.ancestors(folder).filter((at) => FileTree.isInside(boundary, at))]
  const paths = usage.paths.union(usage.fragments)
  for (const path of [...new Set(bases)].flatMap((base) => [...paths].map((text) => Path.resolve(base, text)))) {
    if (FileTree.isInside(boundary, path)) tree.probes.add(path)
    else if (tree.withheld.has(path) && tree.privateFiles.has(path) && !FileTree.isCredentials(Path.basename(path))) {
      // Several members of a workspace may read one settings file.
      tree.add(path)
    }
  }

  const named = Usage.referencedPaths({ ...usage, paths }, { module, project: boundary, bases })
  for (const { base, isCertain, path } of named) {
    if (isCertain) tree.addAll(path, options)
    else if (!tree.attempt(() => tree.addAll(path, options))) tree.unshipped.add(path)
    if (isCertain || tree.unshipped.has(path) || !workingDirectories.includes(base)) continue
    // The code may expect a different working directory than it gets. Add a symlink so that the path still resolves.
    const [name = ".."] = Path.relative(base, path).split(Path.sep)
    const alias = Path.join(cwd, name)
    if (!Fs.existsSync(alias) && !tree.links.has(alias)) tree.links.set(alias, Path.join(base, name))
  }
  return [...named.map(({ path }) => path), ...usage.usesOwnDirectory === true ? [folder] : []]
}

/** Bounds the time spent on a project's modules that nothing imports by name. Most need no compiling. */
const maxUnimported = 2000

/** Adds the app's modules, then any modules in the paths that they name, which the app may load at runtime. */
const addModules = async (graph: ModuleGraph, dependencies: Dependencies, options: Options): Promise<void> => {
  const { cwd, isProject, modules, tree } = options
  const done = new Set<string>()
  for (let next = modules; next.length > 0;) {
    await graph.add(next)
    const named = new Set<string>()
    const loaded = new Set<string>()
    for (const [module, usage] of graph.usage) {
      if (usage === undefined || done.has(module)) continue
      done.add(module)
      for (const name of usage.packages) if (!name.startsWith(".")) dependencies.add(name, Path.dirname(module))
      if (usage.computedImport === "any") dependencies.addDeclared(Packages.projectOf(cwd))
      for (const path of addNamed(module, usage, options)) {
        named.add(path)
        if (!isProject || usage.computedImport !== undefined || FileTree.isFile(path)) loaded.add(path)
      }
    }
    next = named.size === 0 ? [] : tree.sources.filter((file) => {
      if (!Entry.sources.includes(Path.extname(file)) || graph.usage.has(file)) return false
      const roots = Compiler.isNeededFor(file) ? named : loaded
      return roots.size > 0 && Packages.ancestors(file).some((path) => roots.has(path))
    }).filter((file, at) => at < maxUnimported || Compiler.isNeededFor(file))
  }
}

/** Matches a relative import without an extension, which only a bundler resolves. */
const bundlerImport = /\b(?:from|import)\s*["']\.[^"'\n]*(?<!\.[mc]?js|\.json)["']/

/** Adds the packages that the bundler reached, declared or not, and prepares their modules that need a bundler. */
const addBundled = async (graph: ModuleGraph, dependencies: Dependencies, { bundle, tree }: Options) => {
  for (const { from, name } of bundle?.unbundled ?? []) if (!Path.isAbsolute(name)) dependencies.add(name, from)
  const installed = (bundle?.inputs ?? []).filter((file) =>
    Packages.isInstalled(file) && FileTree.isFile(file) && !graph.isKvClient(file)
  )
  for (const file of installed) {
    tree.add(file)
    dependencies.addFolder(Packages.rootOf(file) ?? file)
  }
  await graph.add(
    installed.filter((file) => Compiler.isNeededFor(file) || bundlerImport.test(FileTree.read(file).toString()))
  )
}

/** A function among the files that a server publishes, or among its examples, is only a sample. */
const contentDirectories = /^(?:node_modules|public|static|assets|www|docs|(?:example|sample|template|fixture|demo)s?)$/

/** Withholds the variables of a workspace's other members, which need not belong to a project. Returns the
 * files from which those read variables, but which are in no function's directory, so that the app may need them too. */
const protectMembers = (
  workspace: string,
  { commands, cwd, envFiles = [], modules, tree }: Options
): ReadonlyArray<string> => {
  const members = Packages.membersOf(workspace)
  if (members.length === 0) return []

  // A function needs no package.json.
  const exclude = (path: string): boolean => contentDirectories.test(Path.basename(path))
  const unlisted = Fs.globSync(`{*,*/*}/${VariableFiles.markers}`, { cwd: workspace, exclude })
    .map((file) => Path.join(workspace, file, ".."))
    .filter((directory) => cwd === workspace || !FileTree.isInside(cwd, directory))
  // A server at the root may be one of the members, started from there.
  const started = cwd === workspace
    ? [...modules.map((module) => Packages.projectOf(Path.dirname(module))), ...commands?.projects ?? []]
    : []
  const own = new Set([cwd, ...started])
  const used = new Set([...own].flatMap((project) => Object.keys(Packages.manifestOf(project).dependencies ?? {})))
  const isLibrary = (member: string): boolean =>
    used.has(String(Packages.manifestOf(member).name)) && VariableFiles.isLibrary(member)
  const others = new Set([workspace, ...members.filter((member) => !isLibrary(member)), ...unlisted]).difference(own)

  const mine = new Set([...envFiles, ...[...own].flatMap(VariableFiles.list)])
  const evident = [...others].flatMap((directory) => [
    ...Neighbors.privateFilesOf(Path.join(directory, "function.json")),
    ...VariableFiles.listEvident(directory)
  ])
  const all = new Set([...evident, ...[...others].flatMap(VariableFiles.list)]).difference(mine)
  const isOwned = (file: string): boolean =>
    evident.includes(file) || [...others].some((each) => each !== workspace && FileTree.isInside(each, file))

  for (const file of all) {
    if (isOwned(file)) tree.privateFiles.add(file)
    else tree.privateFiles.delete(file)
  }
  return [...all].filter((file) => !isOwned(file))
}

/** Adds the workspace's documents that the app may read. Call it once the app's modules and packages are in the tree. */
const addMentioned = (root: string, optional: ReadonlySet<string>, graph: ModuleGraph, options: Options): void => {
  const { cwd, texts = [], tree } = options
  const isSettings = (file: string): boolean =>
    Path.dirname(file) === root && !/^(?:package\.json$|\.)/.test(Path.basename(file))
  const files = tree.sources.filter((file) =>
    !FileTree.isThirdParty(file) && (FileTree.isInside(cwd, file) || graph.usage.has(file) || isSettings(file))
  )
  const isLinked = [...tree.links].some(([link, target]) => target === root && !FileTree.isThirdParty(link))
  for (const path of isLinked ? optional : WorkspaceDocuments.selectMentioned([...optional], { files, texts })) {
    if (!tree.attempt(() => addProject(tree, root, optional, path))) tree.unshipped.add(path)
  }
}

export const select = async (options: Options): Promise<Selection> => {
  const { commands, cwd, external, isHandler = false, isProject, listed, tree } = options
  const dependencies = new Dependencies(tree)
  const compiler = new Compiler(cwd, { isHandler, inspectPort: options.inspectPort, aliases: options.aliases })
  const graph = new ModuleGraph({ tree, dependencies, compiler })
  const notices: Array<string> = []
  // An app in a workspace may use the files of the other members, such as a front end's build.
  const workspace = isProject && !isHandler ? Packages.workspaceOf(cwd) ?? cwd : cwd
  const shared = isProject && !isHandler ? protectMembers(workspace, options) : []
  const optional = new Set(workspace === cwd ? [] : WorkspaceDocuments.list(workspace))
  const roots = isProject ? new Set([workspace, cwd]) : []
  const root = [...roots].find((one) => tree.attempt(() => addProject(tree, one, optional)))
  if (isProject && root === undefined) {
    if (options.modules.length === 0) addProject(tree, cwd, optional) // throws the error that names the limit
    notices.push(`${listPaths([cwd])} is too large to deploy whole, so only the files that its code names are deployed`)
  }
  for (const file of commands?.files ?? []) tree.add(file)
  const extra = listed.filter((file) => Entry.sources.includes(Path.extname(file)) && !Packages.isInstalled(file))
  await addModules(graph, dependencies, { ...options, modules: [...options.modules, ...extra] })
  await addBundled(graph, dependencies, options)
  for (const name of [...external, ...commands?.packages ?? []]) dependencies.add(Packages.nameOf(name), cwd)
  const withDevelopment = commands?.developmentTool !== undefined
  const owners = options.modules.map((module) => Packages.projectOf(Path.dirname(module)))
    .filter((project) => FileTree.isInside(cwd, project))
  const projects = isProject ? new Set([cwd, ...owners, ...commands?.projects ?? []]) : []
  const missing = [...projects].flatMap((project) => dependencies.addDeclared(project, { withDevelopment }))
  dependencies.commit({ isComplete: commands !== undefined || external.length > 0 })
  if (root === workspace) addMentioned(root, optional, graph, options)
  notices.push(
    ...IgnoredFiles.describe(tree, root ?? cwd, {
      listed,
      run: [...graph.usage.keys(), ...commands?.files ?? []],
      cwd,
      volumes: options.volumes
    })
  )
  const exposed = shared.filter((file) => tree.has(file))
  if (exposed.length > 0) {
    notices.push(
      `the deploy includes files from which another function reads its variables: ${listPaths(exposed)}. ` +
        `Unless this one needs them, move them into that function's directory, or exclude them with "files"`
    )
  }
  const python = commands === undefined ? undefined : VirtualEnv.add(tree, cwd)
  notices.push(...python?.notices ?? [])
  if (missing.length > 0) {
    notices.push(
      `these dependencies are not installed in node_modules and were not deployed: ${listPaths(missing)}. ` +
        "Run `npm install`; with Yarn, set `nodeLinker: node-modules`"
    )
  }
  if (withDevelopment) {
    notices.push(
      `${commands.developmentTool} is a development dependency, so all development dependencies are deployed. ` +
        `Move it to "dependencies" to deploy fewer files`
    )
  }
  return { compiler, graph, notices, path: [...python?.path ?? [], ...commands?.path ?? []] }
}
