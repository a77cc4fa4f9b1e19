/** Translates the template of an AWS SAM application. */
import * as Path from "node:path"
import * as FileTree from "../../platform/bundler/FileTree.ts"
import * as Aws from "./Aws.ts"
import * as Config from "./Config.ts"
import type { Draft } from "./Draft.ts"

interface Template {
  readonly draft: Draft
  readonly file: string
  readonly root: Config.Table
}

/** Resolves text, and references to parameters that have a default. */
const resolve = ({ root }: Template, value: unknown): string | undefined => {
  const parameter = (name: unknown): string | undefined => {
    const declared = Config.at(root, "Parameters", Config.text(name) ?? "")
    const isIndirect = Config.at(declared, "NoEcho") || Config.text(Config.at(declared, "Type"))?.startsWith("AWS::SSM")
    return isIndirect ? undefined : Config.text(Config.at(declared, "Default"))
  }
  const template = Config.text(Config.at(value, "Fn::Sub"))
  const filled = template?.replace(/\$\{([^}]*)\}/g, (whole, name: string) => parameter(name) ?? whole)
  const text = Config.text(value) ?? parameter(Config.at(value, "Ref")) ?? (filled?.includes("${") ? undefined : filled)
  return text?.includes("{{resolve:") === true ? undefined : text
}

/** Returns the settings of the API that an event belongs to. */
const apiOf = ({ root }: Template, kind: string, event: Config.Table): Config.Table | undefined => {
  const id = event["RestApiId"] ?? event["ApiId"]
  const own = Config.at(root, "Resources", Config.text(Config.at(id, "Ref") ?? id) ?? "")
  if (id !== undefined && own === undefined) return undefined
  const [shared, properties] = [Config.at(root, "Globals", kind), Config.at(own, "Properties")].map(Config.table)
  return {
    ...shared,
    ...properties,
    Auth: { ...Config.table(shared?.["Auth"]), ...Config.table(properties?.["Auth"]) }
  }
}

/** Returns the OpenAPI definition that an API keeps in one of the project's files. */
const definitionOf = (draft: Draft, api: Config.Table): unknown => {
  const included = Config.at(api, "DefinitionBody", "Fn::Transform", "Parameters", "Location")
  const path = Path.resolve(draft.directory, Config.text(api["DefinitionUri"] ?? included) ?? ".")
  return FileTree.isFile(path) && FileTree.isInside(draft.directory, path) ? Config.parse(path) : undefined
}

const restrictionOf = (draft: Draft, event: Config.Table, api: Config.Table | undefined): string | undefined => {
  if (api === undefined) return "its API is defined elsewhere, and may check its callers"
  const [own, shared] = [Config.table(event["Auth"]), Config.table(api["Auth"])]
  const authorizer = own["Authorizer"] ?? shared["DefaultAuthorizer"] ?? "NONE"
  if (authorizer !== "NONE") {
    return `on AWS, the authorizer ${Config.text(authorizer) ?? "of its API"} checks its callers`
  }
  if (own["ApiKeyRequired"] ?? shared["ApiKeyRequired"]) return "on AWS, it needs an API key"
  if (
    (own["ResourcePolicy"] ?? shared["ResourcePolicy"]) ||
    JSON.stringify(api["EndpointConfiguration"] ?? "").includes("PRIVATE")
  ) {
    return "on AWS, a resource policy limits its callers"
  }
  const definition = definitionOf(draft, api)
  const isDefined = (definition === undefined && api["DefinitionUri"] !== undefined) ||
    /"(?:security|Fn::Transform|x-amazon-apigateway-(?:policy|auth))"|PRIVATE/.test(
      JSON.stringify(definition ?? api)
    )
  return isDefined ? "the OpenAPI definition of its API may restrict it" : undefined
}

const addCors = ({ draft }: Template, source: string, path: string, cors: unknown): void => {
  const { AllowCredentials, AllowHeaders, AllowMethods, AllowOrigin, AllowOrigins } = Config.table(cors)
  if (!Config.isSet(cors)) return
  Aws.addCors(draft, source, path, {
    origins: cors === true ? "*" : AllowOrigin ?? AllowOrigins ?? cors,
    headers: AllowHeaders,
    methods: AllowMethods,
    credentials: AllowCredentials
  })
}

const addEvent = (template: Template, source: string, handler: Aws.Handler, event: unknown): void => {
  const { draft } = template
  const [kind = "unknown", settings] = [
    Config.text(Config.at(event, "Type")),
    Config.table(Config.at(event, "Properties"))
  ]
  if (kind === "Schedule" || kind === "ScheduleV2") {
    const expression = resolve(template, settings["Schedule"] ?? settings["ScheduleExpression"])
    if (expression === undefined || settings["Enabled"] === false || (settings["State"] ?? "ENABLED") !== "ENABLED") {
      return draft.note(source, "the schedule is left out, because it is disabled or cannot be resolved")
    }
    draft.skipOthers(source, settings, "Schedule ScheduleExpression Input Enabled State Name Description")
    return Aws.addSchedule(draft, source, handler, expression, settings["Input"])
  }
  if (kind !== "Api" && kind !== "HttpApi") return draft.note(source, `nothing sends it ${kind} events`)
  const api = apiOf(template, kind, settings)
  const [path, method] = [settings["Path"] ?? "*", settings["Method"] ?? "ANY"].map((each) => resolve(template, each))
  const blocked = restrictionOf(draft, settings, api)
  if (path === undefined || method === undefined) {
    if (blocked !== undefined) draft.block(`${source} is a restricted route whose path is unknown`)
    return draft.note(source, "is left out, because its path or method cannot be resolved")
  }
  const isRest = kind === "Api" || Number(settings["PayloadFormatVersion"]) === 1
  Aws.addHttp(draft, source, handler, {
    method,
    path,
    type: isRest ? "lambda-rest" : "lambda",
    blocked,
    binaryTypes: api?.["BinaryMediaTypes"]
  })
  addCors(template, source, path, api?.["Cors"] ?? api?.["CorsConfiguration"])
  draft.skipOthers(source, settings, "Path Method RestApiId ApiId Auth PayloadFormatVersion")
  draft.skipOthers(
    `${template.file}: ${kind}`,
    api,
    "Auth BinaryMediaTypes Cors CorsConfiguration Name StageName Description Tags"
  )
}

const addFunction = (template: Template, name: string, resource: unknown): void => {
  const { draft, file, root } = template
  const source = `${file}: ${name}`
  const layers = [Config.at(root, "Globals", "Function"), Config.at(resource, "Properties")].map(Config.table)
  const settings: Config.Table = Object.assign({}, ...layers)
  const handler = Aws.findHandler(draft, source, {
    handler: resolve(template, settings["Handler"]),
    runtime: resolve(template, settings["Runtime"]),
    folder: resolve(template, settings["CodeUri"]),
    others: Config.texts(Config.at(resource, "Metadata", "BuildProperties", "EntryPoints"))
  })
  if (handler === undefined) return
  const variables = Object.assign(
    {},
    ...layers.map((each) => Config.table(Config.at(each, "Environment", "Variables")))
  )
  for (const [key, value] of Config.entries(variables)) draft.variable(source, key, resolve(template, value))
  draft.raise(source, "timeoutMs", resolve(template, settings["Timeout"]) ?? settings["Timeout"])
  draft.raise(source, "memoryMb", resolve(template, settings["MemorySize"]) ?? settings["MemorySize"])
  for (const [key, event] of Config.entries(settings["Events"])) addEvent(template, `${source}.${key}`, handler, event)
  const url = settings["FunctionUrlConfig"]
  if (url !== undefined) {
    const blocked = Config.at(url, "AuthType") === "NONE" ? undefined : "on AWS, IAM checks its callers"
    Aws.addHttp(draft, source, handler, { method: "*", path: "*", type: "lambda", blocked })
    addCors(template, source, "*", Config.at(url, "Cors"))
  } else if (!Config.isSet(settings["Events"])) draft.note(source, "has no event, so it gets no route")
  if (Config.at(resource, "Condition")) draft.note(source, "its condition is not applied, so it is always deployed")
  const known =
    "Handler Runtime CodeUri Environment Timeout MemorySize Events FunctionUrlConfig FunctionName Description"
  draft.skipOthers(source, settings, `${known} Architectures Tags`)
}

export const translate = (draft: Draft, file: string): void => {
  const template = { draft, file, root: Config.read(draft.path(file)) }
  const resources = Config.entries(template.root["Resources"])
  const typeOf = (resource: unknown): string => Config.text(Config.at(resource, "Type")) ?? ""
  for (const [name, each] of resources) {
    if (typeOf(each) === "AWS::Serverless::Function") addFunction(template, name, each)
    if (/^AWS::WAF.*Association$/.test(typeOf(each))) draft.block(`${name} in ${file} puts a firewall before the API`)
  }
  Aws.noteResources(
    draft,
    file,
    resources.filter(([, each]) => !/^AWS::Serverless::(?:Function|(?:Http)?Api)$/.test(typeOf(each)))
  )
}
