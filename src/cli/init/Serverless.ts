/** Translates the configuration of the Serverless Framework. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as FileTree from "../../platform/bundler/FileTree.ts"
import * as Aws from "./Aws.ts"
import * as Config from "./Config.ts"
import type { Draft } from "./Draft.ts"

const maxDepth = 16
const maxSteps = 200_000
/** Matches a variable that contains no other. */
const innermost = /\$\{([^{}]*)\}/

/** Replaces the variables whose values are in the project, and leaves the others as they are. Other files often hold
 * credentials, so only `all` reads them. `defaults` takes the default of a variable in the user's shell. */
const makeResolver = (draft: Draft, root: Config.Table, mode: "all" | "defaults" | "own") => {
  const readsFiles = mode === "all"
  let steps = 0
  const files = new Map<string, unknown>()
  const descend = (value: unknown, address: string, depth: number): unknown =>
    address.split(".").filter((key) => key !== "")
      .reduce((inner, key) => Config.at(typeof inner === "string" ? expand(inner, depth) : inner, key), value)
  const lookUp = (reference: string, depth: number): unknown => {
    const [, single, double, plain] = /^(?:'(.*)'|"(.*)"|(\d+|true|false))$/s.exec(reference) ?? []
    if ((single ?? double ?? plain) !== undefined) return single ?? double ?? JSON.parse(plain ?? "")
    if (/^(?:sls:|self:provider\.)stage$/.test(reference)) return Config.at(root, "provider", "stage") ?? "dev"
    if (reference.startsWith("self:")) return descend(root, reference.slice(5), depth)
    if (reference.startsWith("param:")) {
      const stage = Config.text(resolve(lookUp("sls:stage", depth), depth)) ?? "dev"
      return [stage, "default"].flatMap((each) => [["stages", each, "params"], ["params", each]])
        .map((keys) => Config.at(root, ...keys, reference.slice(6))).find((value) => value !== undefined)
    }
    if (reference === "aws:region") return Config.at(root, "provider", "region") ?? "us-east-1"
    const [, name, address = ""] = /^file\(\s*(.+\.(?:ya?ml|json))\s*\)(?::(.*))?$/.exec(reference) ?? []
    const file = name === undefined || !readsFiles ? "" : Path.resolve(draft.directory, name)
    if (!FileTree.isFile(file) || !FileTree.isInside(draft.directory, Fs.realpathSync(file))) return undefined
    if (!files.has(file)) files.set(file, Config.parse(file))
    return descend(files.get(file), address, depth)
  }
  /** A default stands in for an option, but not for a value that the project keeps elsewhere. */
  const evaluate = (expression: string, depth: number): unknown => {
    for (const reference of expression.match(/(?:'[^']*'|"[^"]*"|[^,])+/g)?.map((each) => each.trim()) ?? []) {
      const value = resolve(lookUp(reference, depth), depth)
      if (value !== undefined) return value
      const hasDefault = /^(?:opt|self|param):/.test(reference) || (mode === "defaults" && reference.startsWith("env:"))
      if (!hasDefault && !readsFiles) return undefined
    }
    return expression === "opt:stage" ? "dev" : undefined
  }
  const expand = (text: string, depth: number): unknown => {
    const match = depth < maxDepth && ++steps < maxSteps && text.length < 65_536 ? innermost.exec(text) : null
    const value = match === null ? undefined : evaluate(match[1] ?? "", depth + 1)
    if (match === null || value === undefined) return text
    if (match[0] === text) return value
    const part = Config.text(value)
    return part === undefined || part.includes("${") ? text : expand(text.replace(innermost, () => part), depth)
  }
  const resolve = (value: unknown, depth = 0): unknown => {
    if (typeof value === "string") return expand(value, depth)
    if (typeof value !== "object" || value === null || ++steps > maxSteps) return value
    if (Array.isArray(value)) return value.map((each) => resolve(each, depth))
    return Object.fromEntries(Config.entries(value).map(([key, each]) => [key, resolve(each, depth)]))
  }
  /** Reads the file that a value consists of, without resolving the variables in it. */
  const open = (value: unknown): unknown =>
    typeof value === "string" ? lookUp(/^\$\{(file\([^{}]*)\}$/.exec(value)?.[1] ?? "", 0) : value
  return { open, resolve }
}

const isResolved = (value: unknown): boolean => !JSON.stringify(value ?? null).includes("${")

const defaultCorsHeaders = "Content-Type,X-Amz-Date,Authorization,X-Api-Key,X-Amz-Security-Token,X-Amz-User-Agent"

const addCors = (draft: Draft, source: string, path: string, cors: unknown): void => {
  if (!Config.isSet(cors)) return
  const { allowCredentials, allowedHeaders, allowedMethods, allowedOrigins, headers, origin, origins } = Config.table(
    cors
  )
  Aws.addCors(draft, source, path, {
    origins: origin ?? origins ?? allowedOrigins ?? (typeof cors === "string" ? cors : "*"),
    headers: headers ?? allowedHeaders ?? defaultCorsHeaders,
    methods: allowedMethods,
    credentials: allowCredentials
  })
}

const restrictionOf = ({ authorizer, integration, private: isPrivate }: Config.Table): string | undefined => {
  const name = Config.text(authorizer) ?? Config.text(Config.at(authorizer, "name"))
  if (authorizer) return `on AWS, ${name === undefined ? "an authorizer" : `the authorizer ${name}`} checks its callers`
  if (isPrivate) return "on AWS, it needs an API key"
  return integration === undefined || /proxy/i.test(Config.text(integration) ?? "")
    ? undefined
    : "it expects the events of a mapping template"
}

const addEvent = (draft: Draft, source: string, handler: Aws.Handler, event: unknown, provider: unknown): void => {
  const [[kind, value] = [Config.text(event) ?? "an empty event", undefined]] = Config.entries(event)
  const settings = Config.table(value)
  if (kind === "schedule") {
    if (settings["enabled"] === false) return draft.note(source, "its schedule is disabled, so it is left out")
    draft.skipOthers(`${source}.schedule`, settings, "rate input enabled name description method")
    for (const rate of Config.texts(settings["rate"] ?? value)) {
      Aws.addSchedule(draft, source, handler, rate, settings["input"])
    }
    return
  }
  if (kind !== "http" && kind !== "httpApi") return draft.note(source, `nothing sends it ${kind} events`)
  const [path = Config.text(settings["path"]), method = Config.text(settings["method"])] = typeof value === "string"
    ? value.trim().split(/\s+/).reverse()
    : []
  if (path === undefined || !isResolved([path, method])) {
    if (restrictionOf(settings) !== undefined) draft.block(`${source} has a restricted route whose path is unknown`)
    return draft.note(
      source,
      `its ${kind} event is left out, because the path ${path ?? "is missing and"} cannot be resolved`
    )
  }
  const isRest = kind === "http" || Number(Config.at(provider, "httpApi", "payload")) === 1
  Aws.addHttp(draft, source, handler, {
    method,
    path,
    type: isRest ? "lambda-rest" : "lambda",
    blocked: restrictionOf(settings),
    binaryTypes: kind === "http" ? Config.at(provider, "apiGateway", "binaryMediaTypes") : undefined
  })
  addCors(draft, source, path, settings["cors"])
  draft.skipOthers(`${source}.${kind}`, settings, "method path cors authorizer private integration documentation")
}

/** The default of such a variable is meant for development. */
const credential = /SECRET|KEY|TOKEN|PASS|PWD|AUTH|CREDENTIAL|SALT|JWT/i

/** `all` are the variables with every reference resolved that can be, and `written` are the same ones with none. */
const addVariables = (draft: Draft, root: Config.Table, source: string, all: unknown, written: unknown): void => {
  const [own, defaults] = (["own", "defaults"] as const).map((mode) => makeResolver(draft, root, mode).resolve(written))
  if (typeof all === "string") draft.note(source, `the variables in ${all} cannot be resolved`)
  for (const [name] of Config.entries(all)) {
    const isDefault = !isResolved(Config.at(own, name)) && isResolved(Config.at(defaults, name)) &&
      !credential.test(name)
    if (isDefault) draft.note(source, `${name} has its default value, and no longer comes from your shell`)
    const value = Config.at(isDefault ? defaults : own, name)
    draft.variable(source, name, isResolved(value) ? Config.text(value) : undefined)
  }
}

/** `functions` may be a list of files. */
const functionsOf = (value: unknown): Config.Table => Object.assign({}, ...Config.list(value).map(Config.table))

export const translate = (draft: Draft, file: string, root = Config.read(draft.path(file))): void => {
  const { custom: _, ...parts } = root
  const { open, resolve } = makeResolver(draft, root, "all")
  const config = Config.table(resolve(parts))
  const provider = Config.table(config["provider"])
  if ((provider["name"] ?? "aws") !== "aws") {
    return draft.note(file, "only the functions of the aws provider are translated")
  }
  addVariables(
    draft,
    root,
    `${file}: provider`,
    provider["environment"],
    Config.at(root, "provider", "environment")
  )
  const policy = provider["resourcePolicy"] ?? Config.at(provider, "apiGateway", "resourcePolicy")
  if (policy || /private/i.test(Config.text(provider["endpointType"]) ?? "")) {
    draft.block(`${file} limits who may call the API, with a resource policy or a private endpoint`)
  }
  addCors(draft, `${file}: provider.httpApi`, "*", Config.at(provider, "httpApi", "cors"))
  for (const each of Config.texts(config["functions"])) draft.note(file, `the functions in ${each} cannot be resolved`)
  const written = functionsOf(Config.list(root["functions"]).map(open))
  for (const [name, each] of Config.entries(functionsOf(config["functions"]))) {
    const [source, settings] = [`${file}: functions.${name}`, { ...provider, ...Config.table(each) }]
    const [handlerName, runtime] = [Config.text(settings["handler"]), Config.text(settings["runtime"])]
    const handler = Aws.findHandler(draft, source, { handler: handlerName, runtime })
    if (handler === undefined) continue
    const { environment, events, url } = Config.table(each)
    addVariables(draft, root, source, environment, Config.at(open(written[name]), "environment"))
    draft.raise(source, "timeoutMs", settings["timeout"])
    draft.raise(source, "memoryMb", settings["memorySize"])
    for (const event of Config.list(events)) addEvent(draft, source, handler, event, provider)
    if (url) {
      Aws.addHttp(draft, source, handler, {
        method: "*",
        path: "*",
        type: "lambda",
        blocked: restrictionOf(Config.table(url))
      })
      addCors(draft, source, "*", Config.at(url, "cors"))
    } else if (!Config.isSet(events)) draft.note(source, "has no event, so it gets no route")
    draft.skipOthers(source, each, "handler runtime environment events url timeout memorySize name description package")
  }
  const known = "name runtime stage region environment timeout memorySize httpApi profile lambdaHashingVersion"
  draft.skipOthers(`${file}: provider`, provider, `${known} apiGateway`)
  draft.skipOthers(`${file}: provider.apiGateway`, provider["apiGateway"], "binaryMediaTypes")
  Aws.noteResources(
    draft,
    file,
    Config.list(config["resources"]).flatMap((each) => Config.entries(Config.at(each, "Resources")))
  )
  const plugins = Config.texts(Config.at(config, "plugins", "modules") ?? config["plugins"])
  if (plugins.some((name) => /auth|waf/i.test(name))) draft.block(`a plugin in ${file} may check who calls the API`)
  if (plugins.length > 0) draft.note(file, `the plugins do not run: ${plugins.join(", ")}`)
  draft.skipOthers(
    file,
    parts,
    "service org app frameworkVersion configValidationMode provider functions resources plugins package params"
  )
}
