/** The routes that a project declares in `function.json`. PURE. */
import * as RouterLink from "../contract/protocol/RouterLink.ts"
import * as RoutePath from "../sdk/router/RoutePath.ts"
import * as Declared from "../sdk/workflow/plain/Declared.ts"

export const handlerTypes = [
  "fetch",
  "node",
  "vercel",
  "lambda",
  "lambda-rest",
  "netlify",
  "cloudflare",
  "google",
  "openfaas",
  "openfaas-classic"
] as const
export type HandlerType = typeof handlerTypes[number]

export const methods = RoutePath.methods

export interface Route {
  readonly method?: string | ReadonlyArray<string>
  readonly path?: string
  readonly schedule?: string
  readonly input?: unknown
  readonly file?: string
  readonly export?: string
  readonly type?: HandlerType
  readonly binaryTypes?: ReadonlyArray<string>
  readonly overridesFiles?: boolean
  readonly blocked?: string
}

/** Redirects and headers, in the formats of `_redirects` and `_headers`. */
export interface Rules {
  readonly redirects?: ReadonlyArray<string> | undefined
  readonly headers?: Readonly<Record<string, Readonly<Record<string, string>>>> | undefined
  /** The status of the redirects that name none. */
  readonly redirectStatus?: number | undefined
}

/** The independent routes that must load. */
export interface Guard {
  /** The keys of the routes that load in the live version, if it has told them. */
  readonly loaded: ReadonlyArray<string> | undefined
  /** The paths and files of the routes that may fail anyway. */
  readonly accepted: ReadonlyArray<string>
}

export interface Routing extends Rules, Declared.Declared {
  /** Without routes, the function's entry file handles every request. */
  readonly routes?: ReadonlyArray<Route> | undefined
  /** The defaults for the routes. */
  readonly type?: HandlerType | undefined
  readonly export?: string | undefined
  /** Whether the other routes run when a handler fails to load. */
  readonly independent?: boolean | undefined
  readonly guard?: Guard | undefined
  /** The variables that a Cloudflare handler gets parsed, and its global constants. */
  readonly jsonEnv?: ReadonlyArray<string> | undefined
  readonly define?: Readonly<Record<string, unknown>> | undefined
  /** Whether `headers` leaves the handlers' responses alone. */
  readonly headersForFiles?: boolean | undefined
  /** The stage of the `lambda-rest` routes. */
  readonly stage?: string | undefined
  readonly spa?: boolean | undefined
}

/** Whether the router calls the project's handlers. Otherwise, the executor detects the handler's type. */
export const isDeclared = (routing: Routing | undefined): routing is Routing =>
  (routing?.routes ?? routing?.type ?? routing?.export) !== undefined || Declared.isUsed(routing)

export const methodsOf = ({ method }: Route): ReadonlyArray<string> | undefined =>
  method === undefined ? undefined : [method].flat()

/** Describes what calls a route, as in `GET /users/:id`. */
export const triggerOf = (route: Route): string =>
  route.path === undefined ? `schedule ${route.schedule}` : `${methodsOf(route)?.join(",") ?? "ANY"} ${route.path}`

/** Returns the path that a route's scheduled runs call. It does not depend on the order of the routes, because the path
 * is part of a schedule's identity. `others` are the routes that precede it. */
const runPathOf = (route: Route, others: ReadonlyArray<Route>): string => {
  const twins = others.filter(({ export: name, file, path }) =>
    path === undefined && file === route.file && name === route.export
  )
  const name = [route.file, route.export, twins.length || undefined].filter((part) => part !== undefined).join("/")
  return RouterLink.schedulePrefix + name.replace(/[^\w/-]+/g, "-")
}

export const runPaths = (routes: ReadonlyArray<Route>): ReadonlyArray<string | undefined> =>
  routes.map((route, at) => route.schedule === undefined ? undefined : runPathOf(route, routes.slice(0, at)))

export const isRunPath = (path: string | undefined): boolean => path?.startsWith(RouterLink.schedulePrefix) === true

/** Returns the schedules of the routes that are not blocked. */
export const schedulesOf = (routes: ReadonlyArray<Route> = []): ReadonlyArray<{ cron: string; path: string }> =>
  runPaths(routes).flatMap((path, at) => {
    const { blocked, schedule: cron } = routes[at] ?? {}
    return path === undefined || cron === undefined || blocked !== undefined ? [] : { cron, path }
  })

/** Returns the keys that no two routes may share, or the reason why the route is invalid. */
export const claimsOf = (route: Route): ReadonlyArray<string> | string => {
  if ((route.path === undefined) === (route.schedule === undefined)) return `expected either "path" or "schedule"`
  if ((route.file ?? route.blocked) === undefined) return `expected a "file"`
  if (route.path === undefined) return route.method === undefined ? [] : `"method" needs a "path"`
  if (route.input !== undefined) return `"input" needs a "schedule"`
  const path = RoutePath.parse(route.path)
  return typeof path === "string"
    ? path
    : [...new Set(methodsOf(route) ?? ["ANY"])].map((each) => `${each} ${path.shape}`)
}

/** Finds the first route that is invalid, or that overlaps an earlier one. */
export const check = (routes: ReadonlyArray<Route>): { readonly at: number; readonly message: string } | undefined => {
  const owners = new Map<string, string>()
  for (const [at, route] of routes.entries()) {
    const claims = claimsOf(route)
    if (typeof claims === "string") return { at, message: claims }
    const rival = claims.map((claim) => owners.get(claim)).find((owner) => owner !== undefined)
    if (rival !== undefined) return { at, message: `it matches the same requests as ${rival}. Change or remove one` }
    for (const claim of claims) owners.set(claim, `routes[${at}] (${triggerOf(route)})`)
  }
  return undefined
}

/** Formats headers as the lines of a `_headers` file. */
export const headerLines = ({ headers = {} }: Rules): ReadonlyArray<string> =>
  Object.entries(headers).flatMap(([path, fields]) => [
    path,
    ...Object.entries(fields).map(([name, value]) => `${name}: ${value}`)
  ])
