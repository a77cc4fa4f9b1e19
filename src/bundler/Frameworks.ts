/** Recognizes the build output of web frameworks and static sites. The input path can be either the output directory or
 * the project directory. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import { fileError } from "./Diagnostic.ts"
import * as Entry from "./Entry.ts"
import { isDirectory, isFile, isInside, read, relativeTo } from "./FileTree.ts"
import * as Packages from "./Packages.ts"

export interface Server {
  readonly kind: "server"
  readonly framework: string
  /** The build output, which is deployed in full. */
  readonly output: string
  readonly project: string
  readonly cwd: string
  readonly entry: string
  /** The command-line arguments for `entry`. */
  readonly args?: ReadonlyArray<string>
  /** Modules whose dependencies must be traced, because the build output does not include them. */
  readonly traced?: ReadonlyArray<string>
  /** Directories to add, as pairs of source and destination. */
  readonly extras?: ReadonlyArray<readonly [string, string]>
  readonly env?: Readonly<Record<string, string>>
}

export interface Site {
  readonly kind: "site"
  readonly output: string
  readonly project: string
  readonly isSpa: boolean
}

export type Build = Server | Site

const has = (folder: string, ...paths: ReadonlyArray<string>): boolean =>
  paths.every((path) => Fs.existsSync(Path.join(folder, path)))

const dependsOn = (project: string, name: string): boolean => {
  const { dependencies, devDependencies } = Packages.manifestOf(project)
  return name in { ...dependencies, ...devDependencies }
}

const next = (output: string): Server | undefined => {
  const isApp = (folder: string): boolean => has(folder, "server.js", ".next/required-server-files.json")
  const isInProject = Path.basename(Path.dirname(output)) === ".next"
  const project = isInProject ? Path.resolve(output, "../..") : output
  // In a monorepo, the output mirrors the app's path within the repository.
  const nested = isInProject ? Packages.ancestors(project).map((root) => Path.relative(root, project)) : [""]
  const cwd = nested.map((path) => Path.join(output, path)).find(isApp)
  if (cwd === undefined) return undefined
  const extras = [".next/static", "public"].map((path) => [Path.join(project, path), Path.join(cwd, path)] as const)
    .filter(([from]) => isInProject && isDirectory(from))
  return { kind: "server", framework: "Next.js", output, project, cwd, entry: Path.join(cwd, "server.js"), extras }
}

const nitro = (output: string): Server | undefined => {
  if (!has(output, "nitro.json", "server/index.mjs")) return undefined
  const project = Path.basename(output) === ".output" ? Path.dirname(output) : output
  const framework = read(Path.join(output, "nitro.json")).includes(`"nuxt"`) ? "Nuxt" : "Nitro"
  return { kind: "server", framework, output, project, cwd: output, entry: Path.join(output, "server/index.mjs") }
}

const svelteKit = (output: string): Server | undefined => {
  if (!has(output, "index.js", "handler.js", "client", "server")) return undefined
  const [project, entry] = [Packages.projectOf(output), Path.join(output, "index.js")]
  if (!has(output, "client/_app") && !dependsOn(project, "@sveltejs/kit")) return undefined
  // Without this, SvelteKit assumes HTTPS and rejects forms that are posted over HTTP as cross-site.
  const env = { PROTOCOL_HEADER: "x-forwarded-proto" }
  return { kind: "server", framework: "SvelteKit", output, project, cwd: project, entry, traced: [entry], env }
}

const reactRouter = (output: string): Server | undefined => {
  const build = Path.join(output, "server/index.js")
  if (!isFile(build) || !has(output, "client") || !read(build).includes("assetsBuildDirectory")) return undefined
  const project = Packages.projectOf(output)
  const folder = Packages.locate("@react-router/serve", project) ?? Packages.locate("@remix-run/serve", project)
  const { bin = {} } = folder === undefined ? {} : Packages.manifestOf(folder)
  const [script] = typeof bin === "string" ? [bin] : Object.values(bin)
  if (folder === undefined || script === undefined) {
    throw fileError(output, "is a React Router build, but it has no server: run `npm install @react-router/serve`")
  }
  const entry = Fs.realpathSync(Path.join(folder, script))
  const args = [relativeTo(project, build)]
  return {
    kind: "server",
    framework: "React Router",
    output,
    project,
    cwd: project,
    entry,
    args,
    traced: [entry, build]
  }
}

const serverIn = (output: string): Server | undefined =>
  next(output) ?? nitro(output) ?? svelteKit(output) ?? reactRouter(output)

const serverOutputs = [".next/standalone", "standalone", ".output", "build"]
const siteOutputs = [".output/public", "build/client", "dist", "build", "out", "_site"]

/** Frameworks that need a build step. Each entry lists the package that identifies the framework, the framework's name,
 * and any setup needed before building. */
const buildHints: ReadonlyArray<readonly [dependency: string, framework: string, hint: string]> = [
  ["next", "Next.js", `set output: "standalone" in next.config, then `],
  ["nuxt", "Nuxt", ""],
  ["@sveltejs/kit", "SvelteKit", "use @sveltejs/adapter-node or adapter-static, then "],
  ["@react-router/dev", "React Router", ""],
  ["nitropack", "Nitro", ""],
  ["nitro", "Nitro", ""],
  ["vite", "Vite", ""]
]

const siteIn = (output: string): Site | undefined => {
  if (!isFile(Path.join(output, "index.html"))) return undefined
  const parent = Packages.findUp(output, "package.json")
  const isBuilt = parent !== undefined && siteOutputs.includes(relativeTo(parent, output))
  const page = read(Path.join(output, "index.html")).toString()
  const isApp = (isBuilt && dependsOn(parent, "vite")) || /<script type="module" crossorigin src=/.test(page)
  const isSpa = isApp && Fs.globSync("**/*.html", { cwd: output }).length === 1
  const project = isBuilt ? parent : siteOutputs.includes(Path.basename(output)) ? Path.dirname(output) : output
  return { kind: "site", output, project, isSpa }
}

/** Whether a directory's index.html loads `entry`, which means that `entry` is browser code. */
const isBrowserScript = (folder: string, entry: string): boolean => {
  const page = Path.join(folder, "index.html")
  const scripts = isFile(page) ? read(page).toString().matchAll(/<script\b[^>]*\bsrc=["']?([^"'\s>?#]+)/gi) : []
  return [...scripts].some(([, source = ""]) => Path.join(folder, source) === entry)
}

const firstIn = <A>(folder: string, paths: ReadonlyArray<string>, find: (output: string) => A | undefined) =>
  paths.values().map((path) => find(Path.join(folder, path))).find((found) => found !== undefined)

/** Finds the server build that an entry file belongs to. */
const serverOf = (entry: string): Server | undefined => {
  const server = firstIn(entry, ["..", "../.."], (output) => isDirectory(output) ? serverIn(output) : undefined)
  return server?.entry === entry || server?.traced?.includes(entry) === true ? server : undefined
}

/** Finds the static site in a directory or in its build output. Throws if the directory is an unbuilt project. */
export const findSite = (folder: string): Site | undefined => {
  const [, framework, hint] = buildHints.find(([dependency]) => dependsOn(folder, dependency)) ?? []
  const page = Path.join(folder, "index.html")
  const isSource = isFile(page) && /<script\b[^>]*\bsrc=["'][^"']+\.(?:tsx?|jsx)["']/.test(read(page).toString())
  if (framework === undefined && !isSource) {
    return siteIn(folder) ?? (has(folder, "package.json") ? firstIn(folder, siteOutputs, siteIn) : undefined)
  }
  const site = firstIn(folder, siteOutputs, siteIn)
  if (site !== undefined) return site
  throw fileError(
    folder,
    `is a ${framework ?? "web"} project with no build to deploy: ${hint ?? ""}run \`npm run build\` and deploy again`
  )
}

/** Detects the build at `path`. Symlinks in `path` must already be resolved. Returns undefined for an ordinary
 * function. A project with a custom server entry point counts as an ordinary function. */
export const detect = async (path: string): Promise<Build | undefined> => {
  if (!isDirectory(path)) return serverOf(path)
  const own = serverIn(path)
  if (own !== undefined) return own
  const entry = await Entry.findIn(path)
  if (entry !== undefined && !isBrowserScript(path, entry)) return isInside(path, entry) ? serverOf(entry) : undefined
  const built = firstIn(path, serverOutputs, serverIn)
  if (built !== undefined) return built
  if (buildHints.some(([name]) => name !== "vite" && dependsOn(path, name))) return findSite(path)
  // Treating a server project as a site would publish its source code.
  if (/\b(?:node|tsx|ts-node|nodemon|nest)\s/.test(Packages.manifestOf(path).scripts?.["start"] ?? "")) return undefined
  const nested = await Entry.entryOf(path).catch(() => undefined)
  const hasPage = [".", ...siteOutputs].some((output) => isFile(Path.join(path, output, "index.html")))
  return nested !== undefined && (!hasPage || Path.parse(nested).name === "server") ? undefined : findSite(path)
}
