/** Recognizes the build output of web frameworks and static sites. The input path can be either the output directory or
 * the project directory. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as TextFile from "../os/text/TextFile.ts"
import * as CommandHint from "./CommandHint.ts"
import { displayPath, fileError, listPaths } from "./Diagnostic.ts"
import * as Entry from "./Entry.ts"
import { isDirectory, isFile, isInside, read, relativeTo } from "./FileTree.ts"
import * as GitIgnore from "./GitIgnore.ts"
import * as Packages from "./Packages.ts"
import * as ServerSource from "./site/ServerSource.ts"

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
  /** The build's main module, if the build needs the rest of the project and its dependencies. */
  readonly module?: string
  /** The directory of files that the app expects another server to serve. */
  readonly staticFiles?: string
  /** The directory that holds only files with hashed names, and the URL path at which it is served. */
  readonly assets?: readonly [directory: string, path: string]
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

/** Returns the variables without which a project's framework refuses to start. */
export const envOf = (project: string): Server["env"] =>
  dependsOn(project, "@adonisjs/core") ? { HOST: "127.0.0.1" } : undefined

const assetsIn = (output: string, client: string, path: string): Pick<Server, "assets"> =>
  has(output, client + path) ? { assets: [Path.join(output, client, path), path] } : {}

/** Locates the hashed assets of the Next.js app in a directory, if there is one. */
export const nextAssets = (folder: string): Server["assets"] => {
  const settings = Path.join(folder, ".next/required-server-files.json")
  if (!isFile(settings)) return undefined
  const base = /"basePath":\s*"([^"]*)"/.exec(read(settings).toString())?.[1] ?? ""
  return [Path.join(folder, ".next/static"), `${base}/_next/static`]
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
  const entry = Path.join(cwd, "server.js")
  const path = nextAssets(cwd)?.[1] ?? "/_next/static"
  const assets = [Path.join(cwd, ".next/static"), path] as const
  return { kind: "server", framework: "Next.js", output, project, cwd, entry, extras, assets }
}

const nitro = (output: string): Server | undefined => {
  if (!has(output, "nitro.json", "server/index.mjs")) return undefined
  const project = Path.basename(output) === ".output" ? Path.dirname(output) : output
  const framework = read(Path.join(output, "nitro.json")).includes(`"nuxt"`) ? "Nuxt" : "Nitro"
  const entry = Path.join(output, "server/index.mjs")
  return { kind: "server", framework, output, project, cwd: output, entry, ...assetsIn(output, "public", "/_nuxt") }
}

const svelteKit = (output: string): Server | undefined => {
  if (!has(output, "index.js", "handler.js", "client", "server")) return undefined
  const project = Packages.projectOf(output)
  const entry = Path.join(output, "index.js")
  if (!has(output, "client/_app") && !dependsOn(project, "@sveltejs/kit")) return undefined
  // Without this, SvelteKit assumes HTTPS and rejects forms that are posted over HTTP as cross-site.
  const env = { PROTOCOL_HEADER: "x-forwarded-proto" }
  const assets = assetsIn(output, "client", "/_app/immutable")
  return { kind: "server", framework: "SvelteKit", output, project, cwd: project, entry, module: entry, env, ...assets }
}

const isReactRouter = (output: string): boolean => {
  const build = Path.join(output, "server/index.js")
  return isFile(build) && has(output, "client") && read(build).includes("assetsBuildDirectory")
}

const reactRouter = (output: string): Server | undefined => {
  const build = Path.join(output, "server/index.js")
  if (!isReactRouter(output)) return undefined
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
    module: build,
    ...assetsIn(output, "client", "/assets")
  }
}

/** Frameworks that build a server module next to a directory of browser files. Each entry lists the package that
 * identifies the framework, the framework's name, the module, and the path of the hashed assets. */
const splitBuilds = [
  ["astro", "Astro", "server/entry.mjs", "/_astro"],
  ["@angular/ssr", "Angular", "server/server.mjs", undefined],
  ["@tanstack/react-start", "TanStack Start", "server/server.js", "/assets"],
  ["@tanstack/solid-start", "TanStack Start", "server/server.js", "/assets"]
] as const

const splitBuild = (output: string): Server | undefined => {
  const project = Packages.projectOf(output)
  const found = splitBuilds.find(([name, , module]) => has(output, module) && dependsOn(project, name))
  if (found === undefined || output === project) return undefined
  const [, framework, module, assets] = found
  const entry = Path.join(output, module)
  // TanStack Start exports a handler that renders pages, but serves no files.
  const isBare = framework === "TanStack Start" && has(output, "client")
  return {
    kind: "server",
    framework,
    output,
    project,
    cwd: project,
    entry,
    module: entry,
    ...isBare ? { staticFiles: Path.join(output, "client") } : {},
    ...assets === undefined ? {} : assetsIn(output, "client", assets)
  }
}

const serverIn = (output: string): Server | undefined =>
  next(output) ?? nitro(output) ?? svelteKit(output) ?? reactRouter(output) ?? splitBuild(output)

const isNextBuild = (output: string): boolean => has(output, "required-server-files.json", "server")

/** Whether a directory is a server's build, even one that only the project's own command can start. */
const isServerOutput = (output: string): boolean =>
  isNextBuild(output) || isReactRouter(output) || serverIn(output) !== undefined

/** Selects the server's files among the `paths` in a published directory. A build may have inlined secrets in them. */
export const serverFilesIn = (output: string, paths: ReadonlyArray<string>): ReadonlyArray<string> => {
  if (isNextBuild(output)) return paths.filter((path) => !path.startsWith("static/"))
  return has(output, "server") && isServerOutput(output) ? paths.filter((path) => path.startsWith("server/")) : []
}

const serverOutputs = [".next/standalone", "standalone", ".output", "build", "dist", "dist/*"]
const siteOutputs = [".output/public", "build/client", "dist", "build", "out", "_site"]
/** Directories that hold a site's build in some projects, but sources or a server's files in others. */
const otherSiteOutputs = ["dist/*/browser", "dist/*", "public", "site", "www", "{.,docs}/.vitepress/dist"]
const generatorConfigs = "{hugo.*,config.toml,config/_default,_config.yml,mkdocs.yml,angular.json,gatsby-config.*}"

/** Frameworks that need a build step. Each entry lists the package that identifies the framework, the framework's name,
 * and any setup needed before building. */
const buildHints: ReadonlyArray<readonly [dependency: string, framework: string, hint: string]> = [
  ["next", "Next.js", `set output: "standalone" in next.config, then `],
  ["nuxt", "Nuxt", ""],
  ["@sveltejs/kit", "SvelteKit", "use @sveltejs/adapter-node or adapter-static, then "],
  ["@react-router/dev", "React Router", ""],
  ["nitropack", "Nitro", ""],
  ["nitro", "Nitro", ""],
  ["astro", "Astro", ""],
  ["@angular/cli", "Angular", ""],
  ["@tanstack/react-start", "TanStack Start", ""],
  ["vite", "Vite", ""]
]

export const siteIn = (output: string, owner?: string): Site | undefined => {
  if (!isFile(Path.join(output, "index.html"))) return undefined
  const parent = Packages.findUp(output, "package.json")
  const isBuilt = parent !== undefined && siteOutputs.includes(relativeTo(parent, output))
  const page = read(Path.join(output, "index.html")).toString()
  const isApp = (isBuilt && dependsOn(parent, "vite") && !dependsOn(parent, "astro")) ||
    (parent !== undefined && dependsOn(parent, "@angular/cli")) || /<script type="module" crossorigin src=/.test(page)
  const isSpa = isApp && Fs.globSync("**/*.html", { cwd: output }).length === 1
  const project = isBuilt ? parent : siteOutputs.includes(Path.basename(output)) ? Path.dirname(output) : output
  return { kind: "site", output, project: owner ?? project, isSpa }
}

/** Returns the directory that has the settings for a site's host. They lie beside a directory named `public`. */
export const ownerOf = ({ output, project }: Pick<Site, "output" | "project">): string =>
  output === project && Path.basename(output) === "public" ? Path.dirname(output) : project

/** Whether a file is the source of an HTTP server or handler, which must not be published. */
export const isServerSource = (file: string): boolean =>
  /\.(?:[mc]?[jt]s|py|go|rb|php)$/.test(file) && ServerSource.resemblesServer(TextFile.readSync(file) ?? "")

/** Finds a server's main file among a directory's own files. */
const serverSourceIn = (folder: string): string | undefined =>
  Fs.globSync("{,src/}{app,application,main,server,index,wsgi,asgi,manage}.*", { cwd: folder }).sort()
    .map((name) => Path.join(folder, name)).find(isServerSource)

/** Whether a directory's index.html loads `entry` as browser code. */
const isBrowserScript = (folder: string, entry: string): boolean => {
  const page = Path.join(folder, "index.html")
  const scripts = isFile(page) ? read(page).toString().matchAll(/<script\b[^>]*\bsrc=["']?([^"'\s>?#]+)/gi) : []
  return [...scripts].some(([, source = ""]) => Path.join(folder, source) === entry) &&
    !ServerSource.startsServer(TextFile.readSync(entry) ?? "")
}

const firstIn = <A>(folder: string, globs: ReadonlyArray<string>, find: (output: string) => A | undefined) =>
  globs.values().flatMap((glob) => /[*{]/.test(glob) ? Fs.globSync(glob, { cwd: folder }).sort() : [glob])
    .map((path) => Path.join(folder, path)).filter(isDirectory).map((output) => find(output))
    .find((found) => found !== undefined)

/** Finds the server build that an entry file belongs to. */
export const serverOf = (entry: string): Server | undefined => {
  const server = firstIn(entry, ["..", "../.."], serverIn)
  return server?.entry === entry || server?.module === entry ? server : undefined
}

export const findServer = (folder: string): Server | undefined => firstIn(folder, serverOutputs, serverIn)

/** Finds a site that a build wrote. Any generator's output qualifies if Git ignores it. */
const builtSiteIn = (folder: string): Site | undefined => {
  const isGenerated = Fs.globSync(generatorConfigs, { cwd: folder }).length > 0
  const usual = isGenerated || has(folder, "package.json") ? firstIn(folder, siteOutputs, siteIn) : undefined
  if (usual !== undefined || serverSourceIn(folder) !== undefined || has(folder, "dist/server")) return usual
  const outputs = [...siteOutputs, ...otherSiteOutputs]
  return firstIn(
    folder,
    outputs,
    (output) => isGenerated || GitIgnore.isIgnored(output) ? siteIn(output, folder) : undefined
  )
}

/** Finds the static site in a directory or in its build output. Throws if the directory is an unbuilt project. */
export const findSite = (folder: string): Site | undefined => {
  const [, framework, hint] = buildHints.find(([dependency]) => dependsOn(folder, dependency)) ?? []
  const page = Path.join(folder, "index.html")
  const text = isFile(page) ? read(page).toString() : ""
  const isSource = /<script\b[^>]*\bsrc=["'][^"']+\.(?:tsx?|jsx)["']/.test(text)
  // A page with front matter is a generator's template.
  const own = text.startsWith("---") ? builtSiteIn(folder) ?? siteIn(folder) : siteIn(folder)
  if (framework === undefined && !isSource) return own ?? builtSiteIn(folder)
  const site = firstIn(folder, siteOutputs, siteIn) ?? builtSiteIn(folder)
  if (site !== undefined) return site
  throw fileError(
    folder,
    `is ${/^[AEIOU]/.test(framework ?? "") ? "an" : "a"} ${framework ?? "web"} project with no build to deploy: ` +
      `${hint ?? ""}run \`npm run build\` and deploy again`
  )
}

export const suggestCommand = (folder: string): string => CommandHint.describe(folder, serverSourceIn(folder))

/** Suggests what to deploy when a directory has nothing that Shoal recognizes. */
export const advise = (folder: string): string | undefined => {
  const server = serverSourceIn(folder) ?? CommandHint.findMain(folder)
  // Hugo uses go.mod for its themes.
  if (has(folder, "go.mod") && Fs.globSync(generatorConfigs, { cwd: folder }).length === 0) {
    return `to run this Go project, ${CommandHint.describe(folder, server)}. The program must listen on $PORT`
  }
  if (server !== undefined) return `to run ${displayPath(server)}, ${CommandHint.describe(folder, server)}`
  const apps = Packages.membersOf(folder).filter((member) => Entry.startScriptOf(member) ?? has(member, "index.html"))
  if (apps.length > 0) return `it is a workspace, so deploy each app by its directory: ${listPaths(apps.sort())}`
  const exclude = (path: string): boolean => /(?:^|[\\/])(?:node_modules|src|templates|layouts|themes)$/.test(path)
  const [page] = Fs.globSync("{*,*/*,*/*/*}/index.html", { cwd: folder, exclude }).sort((a, b) => a.length - b.length)
  if (page === undefined && has(folder, "_redirects")) return "to serve its _redirects file, pass --runtime static"
  return page && `to publish the static site in it, deploy ${displayPath(Path.join(folder, page, ".."))}. ` +
      `To run a server, add a start script or a Procfile`
}

/** Detects the build at `path`. Symlinks in `path` must already be resolved. Returns undefined for an ordinary
 * function. A project with a custom server entry point counts as an ordinary function. */
export const detect = (path: string): Build | undefined => {
  if (!isDirectory(path)) return serverOf(path)
  const own = serverIn(path)
  if (own !== undefined) return own
  const entry = Entry.findIn(path)
  if (entry !== undefined && !isBrowserScript(path, entry)) return isInside(path, entry) ? serverOf(entry) : undefined
  const built = findServer(path)
  if (built !== undefined) return built
  if (buildHints.some(([name]) => name !== "vite" && dependsOn(path, name))) return findSite(path)
  // Treating a server project as a site would publish its source code.
  if (/\b(?:node|tsx|ts-node|nodemon|nest)\s/.test(Entry.startScriptOf(path) ?? "")) return undefined
  const nested = entry ?? Entry.findNested(path)
  const hasPage = [".", ...siteOutputs].some((output) => isFile(Path.join(path, output, "index.html")))
  if (nested !== undefined && (!hasPage || Path.parse(nested).name === "server")) return undefined
  const site = findSite(path)
  const source = site?.output === path ? serverSourceIn(path) : undefined
  const isApp = source !== undefined && /\.[mc]?[jt]s$/.test(source) && !isBrowserScript(path, source)
  return isApp ? undefined : site
}
