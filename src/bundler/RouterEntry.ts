/** Generates the entry module of a project that declares its handlers, and the router that the module imports. */
import { hash } from "node:crypto"
import * as Fs from "node:fs"
import * as Path from "node:path"
import { ResolverFactory } from "rolldown/experimental"
import * as Publication from "../contract/Publication.ts"
import * as Declared from "../sdk/workflow/plain/Declared.ts"
import type { Generated, Options, Plan } from "./Bundled.ts"
import * as Code from "./Code.ts"
import { type BundleError, displayPath, fileError } from "./Diagnostic.ts"
import * as Entry from "./Entry.ts"
import * as FileTree from "./FileTree.ts"
import * as Packages from "./Packages.ts"
import * as ReleaseExport from "./ReleaseExport.ts"
import * as Routing from "./Routing.ts"
import * as ShippedCode from "./ShippedCode.ts"
import * as PublicDirectory from "./site/PublicDirectory.ts"
import * as WorkerBundle from "./WorkerBundle.ts"

export interface Project {
  readonly entry: string
  readonly generated: Generated
  readonly plan: Plan
  readonly hasRelease: boolean
  readonly notices: ReadonlyArray<string>
  /** The files and directories to watch, besides the code. */
  readonly inputs: ReadonlyArray<string>
}

interface Resolved extends Routing.Route {
  readonly type: Routing.HandlerType
  readonly label: string
  /** The real path of `file`. Absent if the route is blocked and has no file. */
  readonly source: string | undefined
}

const routerName = ".shoal-router.mjs"
const pagesName = ".shoal-pages.mjs"
const flowsName = ".shoal-flows.mjs"
const googleFramework = "@google-cloud/functions-framework"

/** The part of `cloudflare:workers` that needs none of Cloudflare's services. */
const workersModule = `import { workerEnv } from "./${routerName}"
export const env = workerEnv()
export const waitUntil = (work) => void Promise.resolve(work).catch(console.error)
export class WorkerEntrypoint {
  constructor(ctx, env) {
    Object.assign(this, { ctx, env })
  }
}
`

const routeError = (directory: string, at: number, route: Routing.Route, message: string): BundleError => {
  const trigger = (route.path ?? route.schedule) === undefined ? "" : ` (${Routing.triggerOf(route)})`
  return fileError(Path.join(directory, "function.json"), `has an invalid entry, routes[${at}]${trigger}: ${message}`)
}

const resolveRoutes = (directory: string, routing: Routing.Routing, routes: ReadonlyArray<Routing.Route>) => {
  const problem = Routing.check(routes)
  if (problem !== undefined) throw routeError(directory, problem.at, routes[problem.at] ?? {}, problem.message)
  const boundary = Packages.workspaceOf(directory) ?? directory
  return routes.map((route, at): Resolved => {
    const type = route.type ?? routing.type ?? "fetch"
    const name = route.export ?? routing.export
    const found = route.file === undefined ? undefined : Entry.resolveSource(Path.resolve(directory, route.file))
    const source = found && Fs.realpathSync(found)
    if (route.blocked === undefined && source === undefined) {
      throw routeError(directory, at, route, `${route.file} does not exist, or is not JavaScript or TypeScript`)
    }
    if (source !== undefined && routing.routes !== undefined && !FileTree.isInside(boundary, source)) {
      throw routeError(directory, at, route, `${route.file} is outside the project, ${displayPath(boundary)}`)
    }
    const label = `the ${type} route ${Routing.triggerOf(route)}`
    return { ...route, ...name !== undefined && { export: name }, type, label, source }
  })
}

const importOf = (directory: string, file: string): string =>
  `import(${JSON.stringify(`./${FileTree.relativeTo(directory, file).replace(/[%?#]/g, encodeURIComponent)}`)})`

/** Whether a Google function's project neither has the framework nor asks for it. */
const lacksFramework = (source: string): boolean => {
  const { dependencies, devDependencies } = Packages.manifestOf(Packages.projectOf(Path.dirname(source)))
  return !(googleFramework in { ...dependencies, ...devDependencies }) &&
    Packages.locate(googleFramework, Path.dirname(source)) === undefined
}

const builtInNotice = `the project does not depend on ${googleFramework}, so req and res have only the common parts ` +
  "of Express: no nested fields, cookies, files, views or content negotiation. Install that package to get all of it"

/** Google's framework must be the project's own copy, because the handlers register with it. */
const googleAdapter = (directory: string, source: string): string => {
  if (lacksFramework(source)) return "Router.googleBuiltIn"
  const resolver = new ResolverFactory({ conditionNames: ["node", "require", "default"] })
  const resolve = (path: string): string | undefined => resolver.sync(Path.dirname(source), googleFramework + path).path
  // Versions before 2.1 have no `testing` module, and their main module is a program.
  const modules = resolve("/testing") === undefined
    ? [resolve("/build/src/server.js") ?? resolve("/build/src/invoker.js")]
    : [resolve("/testing"), resolve("")]
  const imports = modules.map((path) => {
    if (path !== undefined) return importOf(directory, path)
    const folder = displayPath(Packages.projectOf(Path.dirname(source)))
    throw fileError(source, `needs Google's framework: run \`npm install ${googleFramework}\` in ${folder}`)
  })
  return `Router.google(() => Promise.all([${imports.join(", ")}]))`
}

const adapterNames: Partial<Record<Routing.HandlerType, string>> = {
  "lambda-rest": "lambdaRest",
  openfaas: "openFaas",
  "openfaas-classic": "openFaasClassic"
}

const adapterOf = (directory: string, source: string, type: Routing.HandlerType): string =>
  type === "google"
    ? googleAdapter(directory, source)
    : `Router.${adapterNames[type] ?? type}`

/** A route's key is public, so it must not reveal its path. */
const guardOf = (route: Resolved, { guard, independent }: Routing.Routing): object => {
  if (independent !== true) return {}
  const key = hash("sha256", route.path === undefined ? `${route.file} ${route.export}` : Routing.triggerOf(route))
    .slice(0, 12)
  if (guard === undefined || guard.accepted.some((each) => each === route.file || each === route.path)) return { key }
  if (guard.loaded === undefined) return { key, requirement: "the live version does not say whether it loads there" }
  return guard.loaded.includes(key) ? { key, requirement: "it loads in the version that this one replaces" } : { key }
}

const workerListener = /\baddEventListener\(\s*["'`](?:fetch|scheduled)\b/

/** Also matches a listener whose event is computed, but not one for another event, such as `abort`. */
const possibleListener = /\baddEventListener\((?!\s*["'`](?!fetch|scheduled)\w)/

/** A package may add the listener, as Hono's `fire` does. */
const mayListen = ({ packages, text }: Code.Source): boolean => packages.length > 0 || possibleListener.test(text)

/** As for Wrangler, a Worker that exports no handler is in the service worker format. */
const hasServiceWorker = ({ blocked, export: name, source, type }: Resolved): boolean => {
  if (type !== "cloudflare" || source === undefined || (blocked ?? name) !== undefined) return false
  const { hasEsExports, names, text } = Code.read(source)
  // In a bundled script, `module.exports` belongs to the modules inside it.
  const isScript = !hasEsExports && text.includes("addEventListener(")
  if (isScript && Code.reachedFrom([source]).some(mayListen)) return true
  if (names.includes("default")) return false

  // Beside a listener, named exports are only helpers, such as a `handler` for the tests.
  const hasHandler = names.some((each) => ["*", "fetch", "handler", "scheduled"].includes(each))
  return !hasHandler || Code.reachedFrom([source]).some((module) => workerListener.test(module.text))
}

/** The globals must be ready before the module loads, so this reads its text, as Vercel does. */
const isEdgeFunction = ({ source, type }: Resolved): boolean =>
  type === "vercel" && source !== undefined &&
  /\bruntime["']?\s*(?::\s*\w+\s*)?[:=]\s*["'`](?:experimental-)?edge["'`]/.test(Code.read(source).text)

const modulesOf = (routes: ReadonlyArray<Resolved>): ReadonlyArray<string> => [
  ...new Set(routes.flatMap(({ blocked, source }) => blocked === undefined && source || []))
]

/** Exports a module's release step, with the `env` that its handler gets. */
const releaseCode = (directory: string, { source = "", type }: Resolved, routing: Routing.Routing): string => {
  const plain = Declared.isUsed(routing) ? "{ ...env, ...flows.bindings }" : "env"
  const env = type === "cloudflare" ? "Router.workerEnv()" : plain
  const run = `(module) => (module.release ?? module.default.release)(${env})`
  return `export const release = (env) => ${importOf(directory, source)}.then(${run})`
}

interface Parts {
  readonly routing: Routing.Routing
  readonly pages: object | undefined
  /** A route whose module exports the release step. */
  readonly release: Resolved | undefined
}

const entryCode = (
  directory: string,
  routes: ReadonlyArray<Resolved>,
  { pages, release, routing }: Parts
): string => {
  const { define, independent, jsonEnv, stage } = routing
  const options = JSON.stringify({
    isIndependent: independent === true,
    stage,
    hasJobs: Declared.hasJobs(routing) || undefined
  })
  const runPaths = Routing.runPaths(routes)
  const lines = routes.map((route, at) => {
    const { binaryTypes, blocked, export: name, file = "", input, label, overridesFiles, path, source, type } = route
    const data = { label, methods: Routing.methodsOf(route), path, runPath: runPaths[at], file, export: name, input }
    const code = blocked !== undefined || source === undefined
      ? ""
      : `, code: { adapter: ${adapterOf(directory, source, type)}, load: () => ${importOf(directory, source)} }`
    const leavesPreflight = type.startsWith("lambda") && data.methods?.includes("OPTIONS") !== true
    const more = { binaryTypes, overridesFiles, ...leavesPreflight && { leavesPreflight }, ...guardOf(route, routing) }
    return `  { ...${JSON.stringify({ ...data, ...more })}${code} }`
  })
  const uses = (...types: ReadonlyArray<Routing.HandlerType>): boolean =>
    routes.some(({ type }) => types.includes(type))
  // A Worker needs no patches to the classes of Node.js.
  const isWorker = routes.every(({ type }) => type === "cloudflare")
  const isServiceWorker = routes.some(hasServiceWorker)
  const location = `new URL("./${Publication.directory}/", import.meta.url)`
  const needsTable = routes.some(({ method, path = "/*" }) => path !== "/*" || method !== undefined)
  const router = `await Router.make([\n${lines.join(",\n")}\n], { pages, ${
    needsTable ? "makeTable: Router.makeTable, " : ""
  }...${options} })`
  const hasFlows = Declared.isUsed(routing)
  const modules = modulesOf(routes).map((source) => importOf(directory, source))
  return [
    `import * as Router from "./${routerName}"`,
    pages !== undefined && `import * as Pages from "./${pagesName}"`,
    hasFlows && `import * as Flows from "./${flowsName}"`,
    hasFlows &&
    `const flows = Flows.prepare(${JSON.stringify({ queues: routing.queues, workflows: routing.workflows })})`,
    hasFlows && uses("cloudflare") && "Router.addBindings(flows.bindings)",
    uses("cloudflare") &&
    `Router.prepareCloudflare(${JSON.stringify({ jsonEnv, define, isServiceWorker })})`,
    !uses("cloudflare") && routes.some(isEdgeFunction) && "Router.prepareEdge()",
    uses("netlify") && "Router.prepareNetlify()",
    !isWorker && routes.some(({ type }) => type !== "fetch" && type !== "node") && "Router.restore()",
    isWorker ? "Router.restoreExports()" : "Router.intercept()",
    `const pages = ${pages && `Pages.make({ ...${JSON.stringify(pages)}, directory: ${location} })`}`,
    release !== undefined && releaseCode(directory, release, routing),
    hasFlows
      ? `export default await flows.wrap(${router}, [${modules.join(", ")}], ${
        uses("cloudflare") ? "Router.workerEnv" : ""
      })\n`
      : `export default ${router}\n`
  ].filter((line) => line !== false).join("\n")
}

/** Lists the modules that a function can import without installing them. */
const provide = async (directory: string, routing: Routing.Routing, routes: ReadonlyArray<Resolved>) => {
  const workers = {
    names: ["cloudflare:workers"],
    path: Path.join(directory, ".shoal-workers.mjs"),
    code: workersModule
  }
  const isWorker = routes.some(({ type }) => type === "cloudflare")
  if (!Declared.isUsed(routing)) return isWorker ? [workers] : []

  const flows = {
    names: ["shoal/workflows", "cloudflare:workflows", ...isWorker ? [] : workers.names],
    path: Path.join(directory, flowsName),
    code: await ShippedCode.of(new URL("../sdk/workflow/plain/PlainMain.ts", import.meta.url))
  }
  return isWorker
    ? [flows, { ...workers, code: `${workersModule}export { WorkflowEntrypoint } from "./${flowsName}"\n` }]
    : [flows]
}

/** `path` is the project's directory, or its entry file if it has no routes. */
export const make = async (path: string, routing: Routing.Routing, options: Options): Promise<Project> => {
  const main = routing.routes === undefined ? Fs.realpathSync(Entry.entryOf(path)) : undefined
  const directory = options.directory ?? (FileTree.isDirectory(path) ? path : Path.dirname(main ?? path))
  const declared = routing.routes ?? [{ path: "/*", file: FileTree.relativeTo(directory, main ?? path) }]
  const routes = resolveRoutes(directory, routing, declared)
  const entry = Path.join(directory, ".shoal-routes.mjs")
  const code = await ShippedCode.of(new URL("../sdk/router/RouterMain.ts", import.meta.url))
  const modules = modulesOf(routes)
  const provided = await provide(directory, routing, routes)
  // An export that a route calls is a handler.
  const handlers = routes.flatMap(({ export: name, source }) => name === "release" && source || [])
  const found = ReleaseExport.find(modules.filter((module) => !handlers.includes(module)))
  const release = routes.find(({ source }) => source !== undefined && source === found.module)
  const generate = (pages?: object): Generated => ({
    modules,
    aliases: new Map(provided.flatMap(({ names, path }) => names.map((name) => [name, path] as const))),
    code: new Map([
      [entry, entryCode(directory, routes, { pages, release, routing })],
      [Path.join(directory, routerName), code],
      ...pages === undefined ? [] : [[Path.join(directory, pagesName), pagesCode] as const],
      ...provided.map(({ code, path }) => [path, code] as const)
    ])
  })
  const site = await PublicDirectory.make({
    directory,
    routes,
    routing,
    options,
    // The process runtime can run code that does not bundle, and its imports must stay private too.
    findCode: () =>
      WorkerBundle.make(entry, { ...options, generated: generate() }).then(
        ({ inputs }) => inputs,
        () => Code.reachedFrom(modules).flatMap(({ data, file }) => [file, ...data])
      )
  })
  const pagesCode = site.pages === undefined
    ? ""
    : await ShippedCode.of(new URL("../sdk/router/Pages.ts", import.meta.url))
  const isBuiltIn = routes.some(({ source, type }) => type === "google" && source && lacksFramework(source))
  return {
    entry,
    generated: { ...generate(site.pages), ...site.files },
    hasRelease: release !== undefined,
    notices: [...site.notices, ...found.notices, ...isBuiltIn ? [builtInNotice] : []],
    inputs: site.inputs,
    plan: {
      ...site.plan,
      routes: routes.map(({ blocked, export: name, file, type, ...route }) => ({
        trigger: Routing.triggerOf(route),
        type,
        file,
        export: name,
        blocked
      }))
    }
  }
}
