/** Translates Lambda handlers behind API Gateway, for both SAM and the Serverless Framework. */
import * as Path from "node:path"
import * as Routing from "../../bundler/Routing.ts"
import * as Access from "./Access.ts"
import * as Config from "./Config.ts"
import * as Cron from "./Cron.ts"
import type { Draft } from "./Draft.ts"
import { asServer } from "./Notes.ts"
import type { Setting } from "./Setting.ts"
import type { Owner } from "./Variables.ts"

export interface Handler {
  readonly owner: Owner
  readonly export: string
}

interface Declared {
  readonly name: string
  /** A setting such as `src/users.list`. */
  readonly handler: string | undefined
  readonly runtime: string | undefined
  readonly folder?: string | undefined
  /** Further modules to try. */
  readonly others?: ReadonlyArray<string>
}

/** Finds a function's module and export, or leaves the function out. */
export const findHandler = (draft: Draft, source: Setting, declared: Declared): Handler | undefined => {
  const { folder = ".", handler, others = [], runtime = "nodejs" } = declared
  if (!runtime.startsWith("nodejs")) {
    return draft.drop(source, `is left out, because it runs on ${runtime}. ${asServer}`)
  }
  const [, module, name] = /^(.+)\.([\w$]+)$/.exec(handler ?? "") ?? []
  const twins = others.filter((other) => Path.parse(other).name === Path.basename(module ?? ""))
  const file = module &&
    ([module, ...twins].map((each) => draft.findModule(folder, each)).find(Boolean) ??
      draft.findSource(source, folder, module))
  if (file && name !== undefined) {
    draft.roots.add(folder)
    return { owner: { name: declared.name, file }, export: name }
  }
  const wanted = handler === undefined ? "it names no handler" : `the project has no module for ${handler} in ${folder}`
  return draft.drop(source, `is left out, because ${wanted}. If it is built, build it and run \`shoal init --force\``)
}

const fieldsOf = (draft: Draft, { export: name, owner }: Handler) => {
  draft.variables.owners.add(owner)
  return { file: owner.file, export: name }
}

/** Converts a path such as `users/{id}` or `/{proxy+}`. */
const pathOf = (path: string): string =>
  path === "*" || path === "$default"
    ? "/*"
    : `/${path.replace(/^\/+|\/+$/g, "")}`.replace(/\{([\w-]+)(\+?)\}/g, ":$1$2")

export interface HttpEvent {
  readonly method: string | undefined
  readonly path: string | undefined
  readonly type: "lambda" | "lambda-rest"
  /** Why not everyone may call it. */
  readonly blocked: string | undefined
  /** The binary media types and the stage of a REST API. */
  readonly binaryTypes?: ReadonlyArray<string>
  readonly stage?: string | undefined
}

export const addHttp = (draft: Draft, source: Setting, handler: Handler, event: HttpEvent): void => {
  const { blocked, path = "*", stage, type } = event
  const method = event.method?.toUpperCase() ?? "ANY"
  const isAny = method === "ANY" || method === "*"
  if (!isAny && !Routing.methods.some((each) => each === method)) {
    return draft.note("broken", source, `${method} ${path} is left out, because the method is not supported`)
  }
  if (stage !== undefined && /^[\w-]{1,128}$/.test(stage)) draft.fields.stage ??= stage
  if (stage !== undefined && stage !== draft.fields.stage) {
    draft.note("changed", source, `its stage is ${draft.fields.stage ?? "$default"} instead of ${stage}`)
  }
  // CloudFormation writes a slash as `~1`.
  const binaryTypes = (event.binaryTypes ?? []).map((each) => each.replaceAll("~1", "/"))
  const options = { ...binaryTypes.length > 0 && { binaryTypes }, ...blocked && { blocked } }
  draft.route(source, { ...!isAny && { method }, path: pathOf(path), ...fieldsOf(draft, handler), type, ...options })
}

export const addSchedule = (draft: Draft, source: Setting, handler: Handler, expression: string, input: unknown) => {
  if (/\$\{|"(?:Ref|Fn::\w+)"/.test(JSON.stringify(input ?? ""))) {
    return draft.note("broken", source, "the schedule does not run, because its input cannot be resolved")
  }
  if (Cron.fromAws(expression).startsWith("rate(")) {
    return draft.note("broken", source, `the schedule does not run, because no cron expression equals ${expression}`)
  }
  // Lambda retries an asynchronous call twice.
  draft.attempts = 3
  const route = { schedule: Cron.fromAws(expression), ...fieldsOf(draft, handler), type: "lambda" } as const
  try {
    const event: unknown = typeof input === "string" ? JSON.parse(input) : input
    draft.route(source, event === undefined ? route : { ...route, input: event })
  } catch {
    draft.note("broken", source, "the schedule does not run, because its input is not JSON")
  }
}

/** Leaves out a schedule that is disabled, or for which that is unknown. */
export const dropSchedule = (draft: Draft, schedule: Setting, isEnabled: false | undefined): undefined =>
  isEnabled === false
    ? draft.drop(schedule, "the schedule is disabled, so it is left out", "changed")
    : draft.drop(schedule, `the schedule stays off, because it cannot be resolved. To run it, add it to "routes"`)

/** Leaves out a function whose reserved concurrency is zero, which is how operators turn one off. */
export const dropThrottled = (draft: Draft, source: Setting): undefined =>
  draft.drop(source, "is left out, because its reserved concurrency is 0 or cannot be resolved")

export const zoneNote = (zone: unknown): string =>
  `the schedule runs in UTC instead of ${Config.text(zone) ?? "its time zone"}. Set "timezone"`

export const addRegion = (draft: Draft, source: Setting, region: string | undefined): void => {
  source.use()
  if (region !== undefined) return draft.variables.add(source.source, "AWS_REGION", region)
  draft.defaultRegion = undefined
  draft.note("todo", source, `cannot be resolved. If the handlers need it, add AWS_REGION to "env"`)
}

export interface Cors {
  readonly origins: ReadonlyArray<string>
  readonly headers: ReadonlyArray<string>
  readonly methods: ReadonlyArray<string>
  readonly exposed: ReadonlyArray<string>
  readonly maxAge: string | undefined
  readonly credentials: boolean
}

/** Adds the headers that API Gateway would. The router answers the preflight request. */
export const addCors = (draft: Draft, source: Setting, path: string, cors: Cors): void => {
  // SAM's values for a REST API are quoted twice.
  const join = (values: ReadonlyArray<string>): string => values.map((each) => each.replace(/^'(.*)'$/, "$1")).join(",")
  const origins = join(cors.origins)
  if (!origins.split(/\s*,\s*/).every((origin) => /^(?:\*|https?:\/\/[\w.:-]+)$/.test(origin))) {
    return draft.note(
      "broken",
      source,
      "CORS is not applied, because it needs fixed origins. Set the headers in the handler"
    )
  }
  const fields = {
    "Allow-Origin": origins,
    "Allow-Headers": join(cors.headers),
    "Allow-Methods": join(cors.methods) || Routing.methods.join(","),
    "Allow-Credentials": cors.credentials ? "true" : "",
    "Expose-Headers": join(cors.exposed),
    "Max-Age": join([cors.maxAge ?? ""])
  }
  const pattern = pathOf(path).replace(/:[\w-]+\+$/, "*").replace(
    /(?<=\/:)[\w-]+/g,
    (name) => name.replace(/[-_]/g, "")
  )
  for (const [name, value] of Object.entries(fields)) {
    if (value === "") continue
    const header = `Access-Control-${name}`
    const earlier = draft.headers.get(pattern)?.[header] ?? value
    if (earlier !== value) {
      draft.note(
        "broken",
        source,
        `${pattern} has one CORS policy, so ${header} is "${value}" in place of "${earlier}"`
      )
    }
    draft.header(source, pattern, header, value)
  }
}

/** Lists the resources that only AWS provides. */
export const addResources = (draft: Draft, resources: ReadonlyArray<readonly [string, Setting]>): void => {
  for (const [name, resource] of resources) {
    const type = resource.at("Type").text() ?? "unknown type"
    if (/^AWS::WAF.*Association$/.test(type)) draft.block(`${name} in ${resource.file} puts a firewall before the API`)
    const isGateway = /^AWS::ApiGateway(?:V2)?::(?:DomainName|(?:Rest)?Api$)/.test(type) || name === "ApiGatewayRestApi"
    const restriction = isGateway ? Access.restrictionIn(resource.at("Properties").except("Body Tags")) : undefined
    if (restriction !== undefined) draft.block(restriction)
    if (/^AWS::(?:IAM|Logs|CloudWatch|Lambda::Permission|ApplicationInsights|ResourceGroups)\b/.test(type)) {
      resource.ignore("it is a permission or a monitor on AWS")
    } else {
      resource.use()
      const message = "Shoal does not create this. To keep using AWS's services, set credentials as secrets"
      draft.note("broken", `${resource.source} (${type})`, message)
    }
  }
}
