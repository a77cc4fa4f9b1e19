/** Translates Lambda handlers behind API Gateway, for both SAM and the Serverless Framework. */
import * as Path from "node:path"
import * as Routing from "../../platform/bundler/Routing.ts"
import * as Config from "./Config.ts"
import * as Cron from "./Cron.ts"
import type { Draft } from "./Draft.ts"

export interface Handler {
  readonly file: string
  readonly export: string
}

/** Finds the module and the export in a setting such as `src/users.list`. `others` are further modules to try. */
export const findHandler = (
  draft: Draft,
  source: string,
  { folder = ".", handler, others = [], runtime = "nodejs" }: {
    readonly handler: string | undefined
    readonly runtime: string | undefined
    readonly folder?: string | undefined
    readonly others?: ReadonlyArray<string>
  }
): Handler | undefined => {
  if (!runtime.startsWith("nodejs")) return draft.note(source, `is left out, because it runs on ${runtime}`)
  const [, module, name] = /^(.+)\.([\w$]+)$/.exec(handler ?? "") ?? []
  const twins = others.filter((other) => Path.parse(other).name === Path.basename(module ?? ""))
  const file = module &&
    ([module, ...twins].map((each) => draft.findModule(folder, each)).find(Boolean) ??
      draft.findSource(source, folder, module))
  if (file && name !== undefined) {
    draft.roots.add(folder)
    return { file, export: name }
  }
  const wanted = handler === undefined ? "it names no handler" : `the project has no module for ${handler} in ${folder}`
  return draft.note(
    source,
    `is left out, because ${wanted}. If it is built, build it and run \`shoal init\` again`
  )
}

/** Converts a path such as `users/{id}` or `/{proxy+}`. */
export const pathOf = (path: string): string =>
  path === "*" || path === "$default"
    ? "/*"
    : `/${path.replace(/^\/+|\/+$/g, "")}`.replace(/\{([\w-]+)(\+?)\}/g, ":$1$2")

export interface HttpEvent {
  readonly method: string | undefined
  readonly path: string | undefined
  readonly type: "lambda" | "lambda-rest"
  /** Why not everyone may call it. */
  readonly blocked: string | undefined
  /** The binary media types of a REST API. */
  readonly binaryTypes?: unknown
}

export const addHttp = (draft: Draft, source: string, handler: Handler, event: HttpEvent): void => {
  const { blocked, path = "*", type } = event
  const method = event.method?.toUpperCase() ?? "ANY"
  const isAny = method === "ANY" || method === "*"
  if (!isAny && !Routing.methods.some((each) => each === method)) {
    return draft.note(source, `${method} ${path} is left out, because the method is not supported`)
  }
  // CloudFormation writes a slash as `~1`.
  const binaryTypes = Config.texts(event.binaryTypes).map((each) => each.replaceAll("~1", "/"))
  const options = { ...binaryTypes.length > 0 && { binaryTypes }, ...blocked && { blocked } }
  draft.route(source, { ...!isAny && { method }, path: pathOf(path), ...handler, type, ...options })
}

export const addSchedule = (draft: Draft, source: string, handler: Handler, expression: string, input: unknown) => {
  const route = { schedule: Cron.fromAws(expression), ...handler, type: "lambda" } as const
  try {
    const event: unknown = typeof input === "string" ? JSON.parse(input) : input
    draft.route(source, event === undefined ? route : { ...route, input: event })
  } catch {
    draft.note(source, "the schedule does not run, because its input is not JSON")
  }
}

export interface Cors {
  readonly origins: unknown
  readonly headers: unknown
  readonly methods: unknown
  readonly credentials: unknown
}

/** Adds the headers that API Gateway would. The router answers the preflight request. */
export const addCors = (draft: Draft, source: string, path: string, cors: Cors): void => {
  // SAM's values for a REST API are quoted twice.
  const join = (value: unknown): string => Config.texts(value).map((each) => each.replace(/^'(.*)'$/, "$1")).join(",")
  const origin = join(cors.origins)
  if (!/^(?:\*|https?:\/\/[\w.:-]+)$/.test(origin)) {
    return draft.note(
      source,
      "CORS is not applied, because it needs a single fixed origin. Set the headers in the handler"
    )
  }
  const fields = {
    Origin: origin,
    Headers: join(cors.headers),
    Methods: join(cors.methods) || Routing.methods.join(","),
    Credentials: cors.credentials === true ? "true" : ""
  }
  const pattern = pathOf(path).replace(/:[\w-]+\+$/, "*").replace(
    /(?<=\/:)[\w-]+/g,
    (name) => name.replace(/[-_]/g, "")
  )
  for (const [name, value] of Object.entries(fields)) {
    if (value !== "") draft.header(source, pattern, `Access-Control-Allow-${name}`, value)
  }
}

/** Lists the resources that only AWS provides. */
export const noteResources = (draft: Draft, file: string, resources: ReadonlyArray<readonly [string, unknown]>) => {
  const names = resources.map(([name, each]) => `${name} (${Config.text(Config.at(each, "Type")) ?? "unknown type"})`)
  if (names.length > 0) {
    draft.note(
      file,
      `Shoal does not create ${names.join(", ")}. To keep using AWS's services, set credentials as secrets`
    )
  }
}
