/** Compiles a project with Wrangler. That takes seconds, so the last result is reused until one of its inputs changes. */
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import process from "node:process"
import { fileURLToPath } from "node:url"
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

const changedAt = (path: string): number => Fs.statSync(path, { throwIfNoEntry: false })?.ctimeMs ?? Infinity

const latest = new Map<
  string,
  Compilation & { readonly key: string; readonly validAt: number; readonly isStale: boolean }
>()

export const run = async (directory: string, request: Omit<Request, "output">): Promise<Compilation> => {
  const key = JSON.stringify(request)
  const known = latest.get(directory)
  if (known?.key === key && !known.isStale && known.inputs.every((path) => changedAt(path) < known.validAt)) {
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
    const compilation = { project, form: read(outputs.form), recorded, modules, inputs }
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
