/** Compiles a project with Wrangler. That takes seconds, so the last result is reused until one of its inputs changes. */
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import process from "node:process"
import { fileURLToPath } from "node:url"
import * as Code from "../Code.ts"
import * as Entry from "../Entry.ts"
import * as FileTree from "../FileTree.ts"
import type { Config } from "./Config.ts"
import { outputs, type Project, type Request } from "./Project.ts"
import * as Toolchain from "./Toolchain.ts"

export interface Compilation {
  readonly project: Project
  readonly form: Buffer<ArrayBuffer>
  readonly recorded: Config
  /** The modules in the bundle. */
  readonly modules: ReadonlyArray<string>
  /** The files and directories that the result depends on. */
  readonly inputs: ReadonlyArray<string>
  /** Further inputs: the modules of packages, and imported files such as WebAssembly. */
  readonly imported: ReadonlyArray<string>
  readonly hasUnknownInputs: boolean
}

const maxInputs = 20_000

const listTree = (root: string): ReadonlyArray<string> => {
  const exclude = (path: string): boolean => Path.basename(path) === "node_modules"
  return [root, ...Fs.globSync("**", { cwd: root, exclude }).map((path) => Path.join(root, path))]
}

const watchedBy = ({ build }: Project["config"]): ReadonlyArray<string> =>
  build.command === undefined ? [] : [build.watch_dir ?? []].flat()

/** Returns the directory that the bundler's paths start in. */
const baseOf = (directory: string, { config, routes }: Project): string =>
  routes === undefined
    ? Path.resolve(directory, Path.dirname(config.configPath ?? ""))
    : Path.join(directory, "functions")

const inputsOf = (directory: string, { config, routes, site }: Project, sources: ReadonlyArray<string>) => {
  const base = Path.join(directory, "functions")
  const built = watchedBy(config)
  const trees = [site ?? [], routes === undefined ? built : base].flat().map((path) => Path.resolve(directory, path))
  const paths = [
    ...[config.configPath, config.userConfigPath, config.main].flatMap((path) => path ?? []),
    ...sources,
    ...trees.flatMap(listTree)
  ]
  return [...new Set(paths)].filter((path) => !FileTree.isThirdParty(path) && Fs.existsSync(path)).slice(0, maxInputs)
}

/** The settings that make Wrangler read files without reporting them. */
const untracedSettings = ["wasm_modules", "text_blobs", "data_blobs", "base_dir"]

const traceImports = (
  { inputs, modules, project: { config, site } }: Pick<Compilation, "inputs" | "modules" | "project">,
  wrangler: string
): Pick<Compilation, "hasUnknownInputs" | "imported"> => {
  const tools = Fs.realpathSync(Path.dirname(wrangler))
  const files = modules.filter((file) => !FileTree.isInside(tools, file) && FileTree.isFile(file))
  const own = files.filter((file) => !FileTree.isThirdParty(file) && Entry.sources.includes(Path.extname(file)))
  // Wrangler does not list the modules of a `_worker.js`, so its packages are unknown.
  const unlisted = site === undefined
    ? []
    : ["_worker.js", "_worker.js/index.js"].map((name) => Path.join(site, name)).filter(FileTree.isFile)
  const sources = Code.reachedFrom([...own, ...unlisted])
  const usesPackages = sources.flatMap(({ packages }) => packages).some((name) => !/^(?:node|cloudflare):/.test(name))

  return {
    imported: [...files.filter(FileTree.isThirdParty), ...sources.flatMap(({ data, file }) => [file, ...data])].filter(
      FileTree.isFile
    ),
    hasUnknownInputs: config.build.command !== undefined ||
      untracedSettings.some((name) => config[name] !== undefined) ||
      (unlisted.length > 0 && usesPackages) || inputs.length >= maxInputs || sources.length >= Code.maxModules
  }
}

/** Wrangler names its temporary files at random. Those names, and the path to Wrangler itself, end up in comments,
 * identifiers and module names. */
const withoutLocalNames = (form: Buffer): Buffer<ArrayBuffer> => {
  const text = form.toString("latin1")
    .replace(/(\.wrangler\/tmp\/[a-z]+)-\w{6}\b/g, "$1")
    .replace(/(functionsRoutes|functionsWorker|bundledWorker)[-_]\d[._]\d+(?:e[-_]\d+)?/g, "$1")
    .replace(/^(\s{0,2}(?:\/\/ |"))[^\n"]{0,1024}\/shoal\/tools\/(?=wrangler-[\d.]+\/node_modules\/)/gm, "$1")
  return Buffer.from(text, "latin1")
}

const changedAt = (path: string): number => Fs.statSync(path, { throwIfNoEntry: false })?.ctimeMs ?? Infinity

const latest = new Map<
  string,
  Compilation & { readonly key: string; readonly validAt: number; readonly isStale: boolean }
>()

export const run = async (directory: string, request: Omit<Request, "output">): Promise<Compilation> => {
  const key = JSON.stringify(request)
  const known = latest.get(directory)
  if (
    known?.key === key && !known.isStale &&
    [...known.inputs, ...known.imported].every((path) => changedAt(path) < known.validAt)
  ) {
    return known
  }
  const output = Fs.mkdtempSync(Path.join(Os.tmpdir(), "shoal-workerd-"))
  const startedAt = changedAt(output)
  const read = (name: string): Buffer<ArrayBuffer> => Fs.readFileSync(Path.join(output, name))
  try {
    const main = fileURLToPath(new URL("./CompileMain.ts", import.meta.url))
    await Toolchain.run(process.execPath, [main, JSON.stringify({ ...request, output })], directory)
    const project: Project = JSON.parse(read(outputs.project).toString())
    const isBundled = Fs.existsSync(Path.join(output, outputs.sources))
    const sources = isBundled ? Object.keys(JSON.parse(read(outputs.sources).toString()).inputs) : []
    const recorded: Config = JSON.parse(read(outputs.services).toString())
    const modules = sources.map((path) => Path.resolve(baseOf(directory, project), path))
    const inputs = inputsOf(directory, project, modules)
    const traced = traceImports({ project, modules, inputs }, request.wrangler)
    const compilation = { ...traced, project, form: withoutLocalNames(read(outputs.form)), recorded, modules, inputs }
    // A build command changes the inputs itself.
    const validAt = project.config.build.command === undefined ? startedAt : changedAt(output)
    // So may the user during the build. Only one more build follows, in case the command writes among its sources.
    const isStale = known?.isStale !== true &&
      watchedBy(project.config).flatMap((path) => listTree(Path.resolve(directory, path)))
        .some((path) => Fs.existsSync(path) && changedAt(path) >= startedAt)
    latest.set(directory, { ...compilation, key, validAt, isStale })
    return compilation
  } finally {
    Fs.rmSync(output, { recursive: true, force: true })
  }
}
