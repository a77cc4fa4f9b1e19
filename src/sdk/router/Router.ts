/** Combines a project's routes into one fetch handler. */
import * as Cookies from "../../contract/Cookies.ts"
import { warningPrefix } from "../../contract/protocol/LogLines.ts"
import * as RouterLink from "../../contract/protocol/RouterLink.ts"
import * as ScheduledCall from "../../contract/protocol/ScheduledCall.ts"
import * as Adapter from "./Adapter.ts"
import type * as Pages from "./Pages.ts"
import * as RoutePath from "./RoutePath.ts"
import type * as RouteTable from "./RouteTable.ts"
import * as Servers from "./Servers.ts"

export interface Route extends Adapter.Route {
  /** Names the route and its type in errors. */
  readonly label: string
  readonly overridesFiles?: boolean
  /** Whether API Gateway would answer its preflight requests. */
  readonly leavesPreflight?: boolean
  /** Identifies the route across versions. Set only for independent routes. */
  readonly key?: string
  /** Why an independent route must load, as a clause that can follow "and". */
  readonly requirement?: string
  /** The private path that its scheduled runs call. */
  readonly runPath?: string
  /** Absent if the route is blocked. */
  readonly code?: { readonly adapter: Adapter.Adapter; readonly load: () => Promise<unknown> }
}

interface Loaded extends Route {
  readonly handler: Adapter.Handler
}

const text = (status: number, body: string, headers: Record<string, string> = {}): Response =>
  new Response(`${body}\n`, { status, headers: { ...headers, "content-type": "text/plain; charset=utf-8" } })

const blocked: Adapter.Handler = async () => text(403, "This route is blocked in function.json.")

const describeExports = (module: unknown): string => {
  const inner = Adapter.fieldOf(module, "default")
  const names = [module, typeof inner === "object" ? inner : undefined].flatMap((each) => Object.keys(each ?? {}))
  return [...new Set(names)].filter((name) => !/^(?:module\.exports|__esModule)$/.test(name)).slice(0, 10).join(", ")
}

const failed: Adapter.Handler = async () => text(500, "This route's handler failed to load. See the function's logs.")

const absent: Adapter.Handler = async () => text(404, "Not Found")

const loadHandler = async (
  route: Route,
  server: Adapter.Source["server"],
  hasJobs = false
): Promise<Adapter.Handler> => {
  if (route.code === undefined) return blocked
  const module = await route.code.load()
  const handler = await route.code.adapter({ server, route, module })
  if (handler !== undefined) return handler

  // The export may be a promise, or an Effect function, which starts when it is awaited.
  const name = route.export ?? "default"
  const started = await Adapter.exportOf(module, name)
  const late = Adapter.methodOf(started, "fetch") &&
    await route.code.adapter({ server, route, module: { [name]: started } })
  if (late !== undefined) return late
  if (hasJobs && route.export === undefined && route.path !== undefined) return absent

  const wanted = route.export === undefined ? "no such handler" : `no such handler named "${route.export}"`
  throw new Error(
    `${route.label}: ${route.file} has ${wanted}. It exports ${describeExports(module) || "nothing"}. ` +
      `Correct "export" or "type" in function.json`
  )
}

/** Loads the modules one at a time, so that each server belongs to the module that started it. */
const load = async (
  routes: ReadonlyArray<Route>,
  { hasJobs, isIndependent }: Options
): Promise<ReadonlyArray<Loaded>> => {
  const servers = new Map<string, Adapter.Source["server"]>()
  const loaded: Array<Loaded> = []
  const failures: Array<{ readonly route: Route; readonly error: unknown }> = []
  for (const route of routes) {
    const server = servers.get(route.file) ?? Servers.watch()
    if (route.code !== undefined) servers.set(route.file, server)
    const handler = await loadHandler(route, server, hasJobs).catch((error: unknown) => {
      failures.push({ route, error })
      if (isIndependent) return failed
      // The error itself keeps its source location.
      console.error(
        `${route.label} failed to load ${route.file}, and all routes start together. ` +
          `Fix it, or set "independent" in function.json to deploy the others`
      )
      throw error
    })
    loaded.push({ ...route, handler })
  }
  const [first] = failures
  if (first !== undefined && failures.length === routes.filter(({ code }) => code).length) throw first.error
  const required = failures.filter(({ route }) => route.requirement !== undefined)
  for (const { route: { file, label, requirement } } of required) {
    console.error(`${label} failed to load, and ${requirement}. Fix it, or deploy with --accept-route ${file}`)
  }
  if (required[0] !== undefined) throw required[0].error
  for (const { error, route } of failures) {
    const [cause] = String(error).split("\n")
    console.warn(`${warningPrefix}${route.label} answers 500, because ${route.file} failed to load: ${cause}`)
  }
  return loaded
}

export interface Options {
  readonly pages?: Pages.Pages | undefined
  /** Whether the other routes run when a handler fails to load. */
  readonly isIndependent: boolean
  readonly stage?: string
  /** Whether the function runs workflows or consumes queues, so that a module needs no handler. */
  readonly hasJobs?: boolean
  /** Omit it for a single catch-all route. */
  readonly makeTable?: typeof RouteTable.make
}

const catchAll: typeof RouteTable.make = (routes) => {
  const route = routes.find(({ path }) => path !== undefined)
  const pattern = RoutePath.parse("/*")
  return (_, path) =>
    route === undefined || typeof pattern === "string"
      ? undefined
      : { route, rawParams: RoutePath.capture(pattern, path) }
}

/** Removes a REST API's stage from the start of a path, unless a route spells that segment out. */
const withoutStage = (url: URL, stage: string | undefined, routes: ReadonlyArray<Route>): URL => {
  const hasStage = (path = ""): boolean => stage !== undefined && `${path}/`.startsWith(`/${stage}/`)
  const rest = url.pathname.slice(`/${stage}`.length) || "/"
  if (!hasStage(url.pathname) || (!hasStage(rest) && routes.some(({ path }) => hasStage(path)))) return url
  return Object.assign(new URL(url), { pathname: rest })
}

export const make = async (routes: ReadonlyArray<Route>, options: Options) => {
  const { pages, stage: stageName } = options
  const loaded = await load(routes, options)
  const isGuarded = routes.some(({ key }) => key !== undefined)
  let about: RouterLink.About | undefined
  const table = (options.makeTable ?? catchAll)(loaded)
  const fetch = async (request: Request, env: Adapter.Environment, context: Adapter.Context): Promise<unknown> => {
    const { base } = context
    const sent = new URL(request.url)
    if (isGuarded && request.method === "OPTIONS" && sent.pathname === RouterLink.loadedPath) {
      const keys = loaded.filter(({ code, handler }) => code !== undefined && handler !== failed).map(({ key }) => key)
      return Response.json(keys, { headers: { [RouterLink.loadedHeader]: "1" } })
    }
    const url = withoutStage(sent, stageName, routes)
    const stage = stageName === undefined ? undefined : { name: stageName, isInPath: url !== sent }
    const [cron, time] = [ScheduledCall.cronHeader, ScheduledCall.timeHeader].map((name) => request.headers.get(name))
    const run = typeof cron === "string" && typeof time === "string" ? { cron, time } : undefined
    const serveFile = async (request: Request): Promise<Response> => {
      const target = new URL(request.url)
      const isForwarded = target.pathname === url.pathname
      const response = await pages?.({ request, url: target, base, find: () => undefined, isForwarded })
      return response instanceof Response ? response : text(404, "Not Found")
    }
    const call = async ({ handler, label }: Loaded, rawParams: Adapter.Call["rawParams"], addedQuery: string) => {
      const params = Object.fromEntries(Object.entries(rawParams).map(([name, raw]) => [name, Cookies.decode(raw)]))
      const response = await handler({
        request,
        url,
        env,
        context,
        params,
        rawParams,
        addedQuery,
        run,
        about,
        stage,
        serveFile
      })
      if (response !== undefined && response !== null) return response
      throw new Error(`${label} returned no response: is a \`return\` missing?`)
    }
    const scheduled = run && loaded.find(({ runPath }) => runPath === url.pathname)
    if (scheduled !== undefined) return call(scheduled, {}, "")
    const find: Pages.Visit["find"] = (target) => {
      const [path = "", query = ""] = target.split(/\?(.*)/s)
      const match = table(request.method, path)
      const allow = match === undefined ? RoutePath.methods.filter((each) => table(each, path)).join(", ") : ""
      if (match === undefined && allow === "") return undefined
      const refuse = async (): Promise<Response> =>
        request.method === "OPTIONS"
          ? new Response(null, { status: 204, headers: { allow } })
          : text(405, "Method Not Allowed", { allow })
      return match === undefined
        ? { path: "*", run: refuse }
        : { ...match.route, run: () => call(match.route, match.rawParams, query) }
    }
    return await (pages?.({ request, url, base, find }) ?? find(url.pathname)?.run()) ?? text(404, "Not Found")
  }
  const onStart = (given: RouterLink.About): RouterLink.Traits => {
    about = given
    return { isSerial: loaded.some(({ handler }) => handler.isSerial === true) }
  }
  return { fetch, [RouterLink.onStart]: onStart }
}
