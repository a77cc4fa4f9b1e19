/** Translates the configuration of the Serverless Framework. */
import * as Packages from "../../bundler/Packages.ts"
import * as Access from "./Access.ts"
import * as Aws from "./Aws.ts"
import * as Config from "./Config.ts"
import type { Draft } from "./Draft.ts"
import * as ServerlessVariables from "./ServerlessVariables.ts"
import { isResolved } from "./ServerlessVariables.ts"
import { because, type Setting } from "./Setting.ts"
import type { Owner } from "./Variables.ts"

interface Service {
  readonly draft: Draft
  /** The configuration as it is written. */
  readonly root: Config.Table
  readonly stage: string
  readonly isGiven: boolean
  readonly provider: Setting
  /** The settings of the custom domains and of the plugins that may affect requests. */
  readonly extensions: ReadonlyArray<Setting>
  /** The paths of the HTTP API, as opposed to the REST API's. */
  readonly httpApiPaths: Set<string>
}

const defaultCorsHeaders = "Content-Type,X-Amz-Date,Authorization,X-Api-Key,X-Amz-Security-Token,X-Amz-User-Agent"

const addCors = (draft: Draft, path: string, cors: Setting): void => {
  if (!cors.isOn) return
  if (!isResolved(cors.raw)) return draft.drop(cors, "CORS is not applied, because it cannot be resolved")
  const listOf = (...names: ReadonlyArray<string>): ReadonlyArray<string> | undefined => {
    const values = names.flatMap((name) => cors.at(name).texts())
    return values.length === 0 ? undefined : values
  }
  Aws.addCors(draft, cors, path, {
    origins: listOf("origin", "origins", "allowedOrigins") ?? (cors.is(true) ? ["*"] : [cors.text() ?? "*"]),
    headers: listOf("headers", "allowedHeaders") ?? [defaultCorsHeaders],
    methods: listOf("methods", "allowedMethods") ?? [],
    exposed: listOf("exposedResponseHeaders") ?? [],
    maxAge: cors.at("maxAge").text(),
    credentials: cors.at("allowCredentials").flag() === true
  })
}

const restrictionOf = (event: Setting): string | undefined => {
  event.guard()
  const authorizer = event.at("authorizer")
  const name = Config.text(authorizer.raw) ?? Config.text(authorizer.at("name").raw)
  const reasons = [
    authorizer.isOn && `on AWS, ${name === undefined ? "an authorizer" : `the authorizer ${name}`} checks its callers`,
    event.at("private").exists && event.at("private").flag() !== false && "on AWS, it needs an API key",
    !/proxy/i.test(Config.text(event.at("integration").raw ?? "proxy") ?? "") &&
    "it expects the events of a mapping template"
  ]
  for (const key of ["authorizer", "private", "integration"]) {
    if (event.at(key).text() === undefined) event.ignore(because.blocked, key)
  }
  return reasons.filter((reason) => reason !== false).join(", and ") ||
    Access.restrictionIn(event.except("request response documentation"))
}

const restrictionOfApi = ({ extensions, provider }: Service, kind: string): string | undefined => {
  const api = provider.at(kind === "http" ? "apiGateway" : "httpApi")
  const disabled = api.at("disableDefaultEndpoint")
  const hasDomain = extensions.some(({ exists, path }) => exists && /domain/i.test(path))
  return Access.restrictionIn([...api.except("request resourcePolicy authorizers"), ...extensions]) ??
    (disabled.exists && disabled.flag() !== false && !hasDomain
      ? `${disabled.path} turns off its public address`
      : undefined)
}

const addSchedule = (draft: Draft, handler: Aws.Handler, schedule: Setting): void => {
  const isEnabled = schedule.at("enabled").exists ? schedule.at("enabled").flag() : true
  if (isEnabled !== true) return Aws.dropSchedule(draft, schedule, isEnabled)
  if (schedule.at("inputTransformer").exists || schedule.at("inputPath").exists) {
    return draft.drop(schedule, `the schedule stays off, because its input is computed. To run it, add it to "routes"`)
  }
  const zone = schedule.at("timezone")
  if (zone.exists && !zone.is("UTC", "Etc/UTC")) draft.drop(zone, Aws.zoneNote(zone.raw))
  for (const rate of (schedule.at("rate").exists ? schedule.at("rate") : schedule).texts()) {
    Aws.addSchedule(draft, schedule, handler, rate, schedule.at("input").use())
  }
  schedule.ignore(because.label, "name description method")
}

const addEvent = (service: Service, handler: Aws.Handler, event: Setting): void => {
  const { draft, httpApiPaths, provider, stage } = service
  const entries = event.entries()
  const [kind, settings] = entries.find(([key]) => /^(?:http|httpApi|schedule)$/.test(key)) ?? []
  if (kind === undefined || settings === undefined) {
    return draft.drop(
      event,
      `nothing sends it ${entries.map(([key]) => key).join(" or ") || Config.text(event.raw)} events`
    )
  }
  if (kind === "schedule") return addSchedule(draft, handler, settings)
  const [path = settings.at("path").text(), method = settings.at("method").text()] =
    settings.text()?.trim().split(/\s+/).reverse() ?? []
  const blocked = restrictionOf(settings) ?? restrictionOfApi(service, kind)
  if (path === undefined || !isResolved([path, method])) {
    if (blocked !== undefined) draft.block(`${event.source} is a restricted route whose path is unknown`)
    return draft.drop(settings, `is left out, because the path ${path ?? "is missing and"} cannot be resolved`)
  }
  const payload = provider.at("httpApi", "payload")
  const isRest = kind === "http" || (payload.is("1.0", 1, "2.0", 2) && Number(payload.raw) === 1)
  Aws.addHttp(draft, settings, handler, {
    method,
    path,
    type: isRest ? "lambda-rest" : "lambda",
    blocked,
    ...kind === "http" && { binaryTypes: provider.at("apiGateway", "binaryMediaTypes").texts(), stage }
  })
  if (kind === "httpApi") httpApiPaths.add(path)
  addCors(draft, path, settings.at("cors"))
  settings.ignore(because.label, "documentation operationId")
}

/** The default of such a variable is meant for development. */
const credential = /SECRET|KEY|TOKEN|PASS|PWD|AUTH|CREDENTIAL|SALT|JWT/i

/** `all` are the variables with every reference resolved that can be, and `written` are the same ones with none. */
const addVariables = (
  { draft, isGiven, root, stage }: Service,
  all: Setting,
  written: unknown,
  owner?: Owner
): void => {
  const [own, defaults] = (["own", "defaults"] as const)
    .map((mode) => ServerlessVariables.make(draft, root, { mode, stage, isGiven }).resolve(written))
  if (typeof all.raw === "string") draft.drop(all, `the variables in ${all.raw} cannot be resolved`)
  for (const [name, setting] of all.entries()) {
    const isDefault = !isResolved(Config.at(own, name)) && isResolved(Config.at(defaults, name)) &&
      !credential.test(name)
    if (isDefault) draft.note("changed", setting, "has its default value, and no longer comes from your shell")
    // A secret cannot be empty.
    const value = setting.raw === "" && !credential.test(name) ? "" : Config.at(isDefault ? defaults : own, name)
    setting.use()
    draft.variables.add(all.source, name, isResolved(value) ? Config.text(value) : undefined, owner)
  }
}

const addFunction = (service: Service, name: string, own: Setting, written: unknown): void => {
  const { draft, provider } = service
  const inherited = (key: string): Setting => own.at(key).or(provider.at(key))
  const enabled = own.at("enabled")
  // Only a plugin reads this.
  if (enabled.exists && enabled.flag() !== true) {
    return draft.drop(own, "is left out, because it may be disabled", enabled.flag() === false ? "changed" : "broken")
  }
  if (own.at("condition").exists) return draft.drop(own, "is left out, because its condition may not be met")
  const reserved = own.at("reservedConcurrency")
  if (reserved.exists && !(Number(reserved.raw) > 0)) return Aws.dropThrottled(draft, own)
  const handler = Aws.findHandler(draft, own, {
    name,
    handler: own.at("handler").text(),
    runtime: inherited("runtime").text()
  })
  if (handler === undefined) return
  addVariables(service, own.at("environment"), Config.at(written, "environment"), handler.owner)
  draft.raiseAll({ timeoutMs: inherited("timeout"), memoryMb: inherited("memorySize") })
  for (const event of own.at("events").list()) addEvent(service, handler, event)
  const url = own.at("url")
  if (url.isOn || (url.exists && url.isEmpty)) {
    if (!isResolved(url.raw) && url.text() !== undefined) draft.drop(url, "is left out, because it cannot be resolved")
    else Aws.addHttp(draft, url, handler, { method: "*", path: "*", type: "lambda", blocked: restrictionOf(url) })
    url.flag()
    addCors(draft, "*", url.at("cors"))
  } else if (own.at("events").isEmpty) draft.note("changed", own, "has no event, so it gets no route")
  own.ignore(because.label, "name description tags")
  own.ignore(because.build, "package architecture")
}

/** Lists the stages that the project has parameters, values, files or scripts for. */
const findStages = (draft: Draft, root: Config.Table): ReadonlyArray<string> => {
  const scripts = Object.values(Packages.manifestOf(draft.directory).scripts ?? {}).join("\n")
  const names = [
    ...["stages", "params"].flatMap((key) => Object.keys(Config.table(root[key]))),
    ...Array.from(
      scripts.matchAll(/\b(?:sls|serverless) deploy\b.*? (?:--stage[= ]|-s )([\w-]+)/g),
      ([, name = ""]) => name
    )
  ]
  // Resolving a stage that no project has shows which tables and files are chosen by stage.
  const onStages = (found: ReadonlyArray<string>): void => void names.push(...found)
  ServerlessVariables.make(draft, root, { mode: "all", stage: "shoalanystage", isGiven: true, onStages }).resolve(root)
  return names.filter((name) => /^(?!(?:default|example|sample|template)s?$)[\w-]+$/.test(name))
}

const defaultStageOf = (draft: Draft, root: Config.Table): string => {
  const { resolve } = ServerlessVariables.make(draft, root, { mode: "all", stage: "dev", isGiven: false })
  const stage = Config.text(resolve(Config.at(root, "provider", "stage")))
  return stage !== undefined && isResolved(stage) ? stage : "dev"
}

const addProvider = (service: Service): void => {
  const { draft, provider, root } = service
  addVariables(service, provider.at("environment"), Config.at(root, "provider", "environment"))
  const policy = provider.at("resourcePolicy").or(provider.at("apiGateway", "resourcePolicy"))
  const endpoint = provider.at("endpointType")
  if (policy.isOn || (endpoint.exists && !endpoint.is("regional", "REGIONAL", "edge", "EDGE"))) {
    draft.block(
      `${provider.file} limits who may call the API, with a resource policy or a private endpoint`,
      policy,
      endpoint
    )
  }
  draft.defaultRegion = "us-east-1"
  const region = provider.at("region")
  if (region.exists) Aws.addRegion(draft, region, isResolved(region.raw) ? region.text() : undefined)
  provider.at("stage").use()
  provider.ignore(because.label, "stackName apiName stackTags tags")
  provider.ignore(because.account, "profile lambdaHashingVersion deploymentBucket deploymentMethod versionFunctions")
  provider.ignore(because.build, "architecture")
}

/** The plugins, and their settings, that only build, deploy or emulate a service. */
const tooling =
  /offline|local|esbuild|webpack|bundle|typescript|prune|warmup|dotenv|requirements|iam-roles|log-?retention/i

/** Returns the settings of the plugins that may affect requests. `used` holds the values that variables refer to. */
const addPlugins = (
  draft: Draft,
  config: Setting,
  used: ReadonlyArray<ReadonlyArray<string>>
): ReadonlyArray<Setting> => {
  const plugins = (config.at("plugins", "modules").exists ? config.at("plugins", "modules") : config.at("plugins"))
    .texts()
  if (plugins.some(Access.isGuard)) draft.block(`a plugin in ${config.file} may check who calls the API`)
  const groups = Map.groupBy(plugins, (name) => tooling.test(name) ? "changed" as const : "broken" as const)
  for (const [level, names] of groups) draft.note(level, config.file, `the plugins do not run: ${names.join(", ")}`)
  const settings = config.at("custom").entries()
    .filter(([key]) =>
      /domain/i.test(key) ||
      (groups.has("broken") && !tooling.test(key) && !used.some((keys) => keys.join() === `custom,${key}`))
    )
    .map(([, setting]) => setting)
  for (const each of settings) each.guard()
  return settings
}

const accessProperty = /"(?:Auth(?:orization)?Type":(?!"NONE")|AuthorizerId"|ApiKeyRequired":(?!false))/

export const translate = (draft: Draft, file: string, root = Config.read(draft.path(file))): void => {
  const usual = defaultStageOf(draft, root)
  const stage = draft.stage ??= usual
  const isGiven = stage !== usual
  for (const name of [usual, ...findStages(draft, root)]) draft.stages.add(name)
  if (!draft.stages.has(stage)) {
    draft.note("todo", file, `does not mention the stage ${stage}, only ${[...draft.stages].join(", ")}`)
  }
  const used: Array<ReadonlyArray<string>> = []
  const { open, resolve } = ServerlessVariables.make(draft, root, {
    mode: "all",
    stage,
    isGiven,
    onUse: (keys) => used.push(keys)
  })
  // These hold values for the other settings, and count only as far as those refer to them.
  const { custom, params, stages, ...parts } = root
  const config = draft.ledger.open(file, { ...Config.table(resolve(parts)), custom, params, stages })
  for (const keys of used.filter(([key = ""]) => !(key in parts))) {
    keys.reduce((outer, key) => outer.at(key).exists ? outer.at(key) : outer, config).use()
  }
  const provider = config.at("provider")
  if (provider.at("name").exists && !provider.at("name").is("aws")) {
    return draft.drop(config, "only the functions of the aws provider are translated")
  }
  const extensions = [provider.at("domain"), provider.at("domains"), ...addPlugins(draft, config, used)]
  provider.guard("apiGateway httpApi alb apiKeys domain domains")
  const service = { draft, root, stage, isGiven, provider, extensions, httpApiPaths: new Set<string>() }
  addProvider(service)
  const written = Object.assign({}, ...Config.list(root["functions"]).map((each) => Config.table(open(each))))
  for (const group of config.at("functions").list()) {
    if (Config.text(group.raw) !== undefined) draft.drop(group, `the functions in ${group.text()} cannot be resolved`)
    for (const [name, own] of group.entries()) addFunction(service, name, own, open(Config.at(written, name)))
  }
  const hasRestApi = draft.routes.some(({ type }) => type === "lambda-rest")
  for (const path of hasRestApi ? service.httpApiPaths : ["*"]) addCors(draft, path, provider.at("httpApi", "cors"))
  for (const group of config.at("resources").list()) {
    // These can replace any property of the resources that the framework generates.
    if (accessProperty.test(JSON.stringify([group.at("Resources").raw, group.at("extensions").raw]))) {
      draft.block(`${group.source} may add an access check to a route`)
    }
    Aws.addResources(draft, group.at("Resources").entries())
    group.ignore(because.label, "Description Outputs")
  }
  if (config.at("useDotenv").isOn) {
    draft.drop(config.at("useDotenv"), `.env is not read. To load it, set "envFile"`, "changed")
  }
  config.ignore(because.label, "service")
  config.ignore(
    because.account,
    "org app frameworkVersion configValidationMode variablesResolutionMode disabledDeprecations"
  )
  config.ignore(because.build, "package build")
}
