/** Translates the template of an AWS SAM application. */
import * as Path from "node:path"
import * as Access from "./Access.ts"
import * as Aws from "./Aws.ts"
import type { Template } from "./CloudFormation.ts"
import * as CloudFormation from "./CloudFormation.ts"
import * as Config from "./Config.ts"
import type { Draft } from "./Draft.ts"
import { because, type Setting } from "./Setting.ts"

/** Reads a field of a resource, or else of `Globals`. */
type Properties = (...keys: ReadonlyArray<string>) => Setting

const propertiesOf = ({ choose, root }: Template, kind: string, resource: Setting): Properties => (...keys) => {
  const read = (start: Setting): Setting => keys.reduce((outer, key) => choose(outer.at(key)), start)
  return read(resource.at("Properties")).or(read(root.at("Globals", kind)))
}

interface Api {
  readonly get: Properties
  /** The API's settings as they are written, with those in `Globals`. */
  readonly layers: ReadonlyArray<Setting>
  readonly isImplicit: boolean
}

/** Returns the API that an event belongs to, or undefined if another template has it. */
const apiOf = (template: Template, kind: string, event: Setting): Api | undefined => {
  const id = event.at("RestApiId").or(event.at("ApiId")).use()
  const own = template.root.at("Resources", Config.text(Config.at(id, "Ref") ?? id) ?? "")
  if (id !== undefined && !own.at("Type").is(`AWS::Serverless::${kind}`)) return undefined
  const shared = template.root.at("Globals", kind)
  for (const each of [own.at("Properties"), shared]) each.ignore(because.label, "Name Description Tags OpenApiVersion")
  own.guard()
  shared.guard()
  own.ignore(because.account, "DependsOn Metadata")
  return {
    get: propertiesOf(template, kind, own),
    layers: [shared, own.at("Properties")],
    isImplicit: id === undefined
  }
}

/** Returns the OpenAPI definition that an API keeps in one of the project's files. */
const definitionOf = (draft: Draft, { get }: Api): unknown => {
  const included = get("DefinitionBody").at("Fn::Transform", "Parameters", "Location")
  const path = Config.text(get("DefinitionUri").raw ?? included.raw) ?? "."
  return draft.hasFile(path) ? Config.parse(Path.resolve(draft.directory, path)) : undefined
}

const isFunction = ({ raw }: Setting): boolean =>
  Object.keys(Config.table(raw)).some((key) => /^(?:Ref$|Fn::)/.test(key))

const restrictionOf = (draft: Draft, template: Template, event: Setting, api: Api | undefined): string | undefined => {
  if (api === undefined) return "its API is defined elsewhere, and may check its callers"
  const own = template.choose(event.at("Auth"))
  if (isFunction(own) || isFunction(api.get("Auth"))) return "its access check cannot be resolved"
  const get = (key: string, shared = key): Setting => template.choose(own.at(key)).or(api.get("Auth", shared))
  const authorizer = get("Authorizer", "DefaultAuthorizer")
  const name = authorizer.exists ? template.text(authorizer) ?? "of its API" : "NONE"
  const needsKey = get("ApiKeyRequired").exists && template.text(get("ApiKeyRequired")) !== "false"
  if (name !== "NONE") {
    api.get("Auth", "Authorizers", name).ignore(because.blocked)
    return `on AWS, the authorizer ${name} checks its callers${needsKey ? ", and it needs an API key" : ""}`
  }
  if (needsKey) return "on AWS, it needs an API key"
  const endpoint = api.get("EndpointConfiguration")
  const type = endpoint.at("Type").exists ? endpoint.at("Type") : endpoint
  get("ResourcePolicy").ignore(because.blocked)
  if (get("ResourcePolicy").exists || (type.exists && !/^(?:REGIONAL|EDGE)$/.test(template.text(type) ?? ""))) {
    return "on AWS, a resource policy or a private endpoint limits its callers"
  }
  const restriction = Access.restrictionIn(
    [...api.layers, event].flatMap((each) =>
      each.except("DefinitionBody Models Variables StageVariables Tags RouteSettings RequestParameters")
    )
  )
  if (restriction !== undefined) return restriction
  const disabled = api.get("DisableExecuteApiEndpoint")
  if (disabled.exists && template.text(disabled) !== "false" && !api.get("Domain").exists) {
    return `${disabled.path} turns off its public address`
  }
  const definition = definitionOf(draft, api)
  const isDefined = (definition === undefined && api.get("DefinitionUri").exists) ||
    /"(?:security|Fn::Transform|x-amazon-apigateway-(?:policy|auth))"|PRIVATE/.test(
      JSON.stringify(definition ?? api.layers.map(({ raw }) => raw))
    )
  return isDefined ? "the OpenAPI definition of its API may restrict it" : undefined
}

const addCors = (draft: Draft, template: Template, path: string, cors: Setting): void => {
  if (!cors.isOn) return
  const isShort = cors.entries().length === 0 || isFunction(cors)
  const get = (key: string): Setting => template.choose(cors.at(key))
  const origins = cors.is(true) ? ["*"] : template.texts(isShort ? cors : get("AllowOrigin").or(get("AllowOrigins")))
  const [headers, methods, exposed, maxAge] = ["AllowHeaders", "AllowMethods", "ExposeHeaders", "MaxAge"]
    .map((key) => template.texts(get(key)))
  const sendsCookies = get("AllowCredentials").exists ? template.text(get("AllowCredentials"))?.toLowerCase() : "false"
  if (!origins || !headers || !methods || !exposed || !maxAge || !/^(?:true|false)$/.test(sendsCookies ?? "")) {
    return draft.drop(cors, "CORS is not applied, because it cannot be resolved")
  }
  const credentials = sendsCookies === "true"
  Aws.addCors(draft, cors, path, { origins, headers, methods, exposed, maxAge: maxAge[0], credentials })
}

const addSchedule = (draft: Draft, template: Template, handler: Aws.Handler, event: Setting): void => {
  const get = (key: string): Setting => template.choose(event.at("Properties", key))
  const expression = template.text(get("Schedule").or(get("ScheduleExpression")))
  const switches = [get("Enabled"), get("State")].filter(({ exists }) => exists).map(template.text)
  if (switches.some((each) => /^(?:false|DISABLED)$/i.test(each ?? ""))) return Aws.dropSchedule(draft, event, false)
  if (expression === undefined || !switches.every((each) => /^(?:true|ENABLED)$/i.test(each ?? ""))) {
    return Aws.dropSchedule(draft, event, undefined)
  }
  if (get("StartDate").exists || get("EndDate").exists) {
    return draft.drop(event, `the schedule stays off, because it has a start or an end. To run it, add it to "routes"`)
  }
  const zone = get("ScheduleExpressionTimezone")
  if (zone.exists && !zone.is("UTC", "Etc/UTC")) draft.drop(zone, Aws.zoneNote(template.text(zone)))
  event.at("Properties").ignore(because.label, "Name Description")
  Aws.addSchedule(draft, event, handler, expression, template.text(get("Input")) ?? get("Input").use())
}

/** `doubt` says why the function may not exist. */
interface Declared {
  readonly handler: Aws.Handler
  readonly doubt: string | undefined
}

const addEvent = (draft: Draft, template: Template, { doubt, handler }: Declared, event: Setting): void => {
  const kind = event.at("Type").text() ?? "unknown"
  if (kind === "Schedule" || kind === "ScheduleV2") {
    return doubt === undefined
      ? addSchedule(draft, template, handler, event)
      : Aws.dropSchedule(draft, event, undefined)
  }
  if (kind !== "Api" && kind !== "HttpApi") return draft.drop(event, `nothing sends it ${kind} events`)
  const settings = event.at("Properties")
  event.guard()
  const api = apiOf(template, kind, settings)
  const [path, method] = ["Path", "Method"].map((key) =>
    settings.at(key).exists ? template.text(settings.at(key)) : "*"
  )
  const blocked = restrictionOf(draft, template, settings, api) ?? doubt
  if (path === undefined || method === undefined) {
    if (blocked !== undefined) draft.block(`${event.source} is a restricted route whose path is unknown`)
    return draft.drop(event, "is left out, because its path or method cannot be resolved")
  }
  const payload = settings.at("PayloadFormatVersion")
  const isRest = kind === "Api" || (payload.is("1.0", 1, "2.0", 2) && Number(payload.raw) === 1)
  Aws.addHttp(draft, event, handler, {
    method,
    path,
    type: isRest ? "lambda-rest" : "lambda",
    blocked,
    ...kind === "Api" && api && {
      binaryTypes: template.texts(api.get("BinaryMediaTypes")) ?? [],
      stage: api.isImplicit ? "Prod" : template.text(api.get("StageName"))
    }
  })
  if (api !== undefined) addCors(draft, template, path, api.get("Cors").or(api.get("CorsConfiguration")))
}

const addFunction = (draft: Draft, template: Template, name: string, resource: Setting): void => {
  const get = propertiesOf(template, "Function", resource)
  const isDeployed = resource.at("Condition").exists ? template.condition(resource.at("Condition")) : true
  if (isDeployed === false) return draft.drop(resource, "is left out, because its condition is not met", "changed")
  const doubt = isDeployed ? undefined : "its function has a condition that cannot be resolved"
  const reserved = get("ReservedConcurrentExecutions")
  if (reserved.exists && !(Number(template.peek(reserved)) > 0)) return Aws.dropThrottled(draft, resource)
  const build = resource.at("Metadata", "BuildProperties")
  const handler = Aws.findHandler(draft, resource, {
    name,
    handler: template.text(get("Handler")),
    runtime: template.text(get("Runtime")),
    folder: template.text(get("CodeUri")),
    others: Config.texts(build.at("EntryPoints").raw)
  })
  if (handler === undefined) return
  const layers = [template.root.at("Globals", "Function"), resource.at("Properties")]
  for (
    const key of new Set(
      layers.flatMap((each) =>
        template.choose(template.choose(each.at("Environment")).at("Variables")).entries().map(([key]) => key)
      )
    )
  ) {
    const variable = get("Environment", "Variables", key)
    if (variable.use() !== undefined) draft.variables.add(resource.source, key, template.text(variable), handler.owner)
  }
  draft.raiseAll({ timeoutMs: get("Timeout"), memoryMb: get("MemorySize") }, template.text)
  for (const [, event] of get("Events").entries()) addEvent(draft, template, { handler, doubt }, event)
  const url = get("FunctionUrlConfig")
  if (url.exists) {
    url.guard()
    const blocked = template.text(url.at("AuthType")) === "NONE" ? doubt : "on AWS, IAM checks its callers"
    Aws.addHttp(draft, url, handler, { method: "*", path: "*", type: "lambda", blocked })
    addCors(draft, template, "*", url.at("Cors"))
  } else if (get("Events").isEmpty) draft.note("changed", resource, "has no event, so it gets no route")
  for (const each of layers) {
    each.ignore(because.label, "FunctionName Description Tags")
    each.ignore(because.build, "Architectures")
  }
  resource.ignore(because.build, "Metadata")
  resource.ignore(because.account, "DependsOn")
}

export const translate = (draft: Draft, file: string): void => {
  const config = draft.read(file)
  const deployment = CloudFormation.readDeployment(draft, config)
  const onDefault = (name: string, value: string): void =>
    draft.note("changed", `${file}: Parameters.${name}`, `has its default value, "${value}"`)
  const template = CloudFormation.open(config, deployment, onDefault)
  const { root } = template
  if (deployment.region !== undefined) Aws.addRegion(draft, deployment.region, deployment.region.text())
  const resources = root.at("Resources").entries()
  for (const [name, each] of resources) {
    if (each.at("Type").is("AWS::Serverless::Function")) addFunction(draft, template, name, each)
  }
  Aws.addResources(
    draft,
    resources.filter(([, each]) =>
      !/^AWS::Serverless::(?:Function|(?:Http)?Api)$/.test(Config.text(each.at("Type").raw) ?? "")
    )
  )
  root.ignore(because.label, "Description Metadata Outputs")
  root.ignore(because.account, "AWSTemplateFormatVersion")
  for (const transform of root.at("Transform").list()) {
    transform.is("AWS::Serverless-2016-10-31", "AWS::LanguageExtensions")
  }
}
