/** Translates an OpenFaaS stack file. */
import * as Code from "../../bundler/Code.ts"
import * as Platforms from "../../bundler/Platforms.ts"
import * as Config from "./Config.ts"
import type { Draft } from "./Draft.ts"
import { asServer } from "./Notes.ts"
import { because, type Setting } from "./Setting.ts"
import type { Owner } from "./Variables.ts"

/** `faas-cli new` writes a stack file for each function, so all of them count. */
const readFunctions = (draft: Draft, first: string): ReadonlyMap<string, Setting> => {
  const functions = new Map<string, Setting>()
  for (const file of new Set([first, ...Platforms.filesOf(draft.directory, "openfaas")])) {
    const stack = draft.read(file)
    stack.ignore(because.account, "version configuration")
    stack.at("provider").ignore(because.account, "name gateway network")
    for (const [name, settings] of stack.at("functions").entries()) {
      if (!functions.has(name)) functions.set(name, settings)
      else draft.drop(settings, "is not applied, because another stack file has that function", "unapplied")
    }
  }
  return functions
}

/** The classic template starts a process for each call, and responds with all of its output. */
const checkClassic = (draft: Draft, module: string): void => {
  const text = Code.reachedFrom([draft.path(module)]).map((each) => each.text).join("\n")
  const [printing] = /\bconsole\.\w+|\bprocess\.(?:stdout|exit)\b/.exec(text) ?? []
  if (printing !== undefined) {
    draft.note("broken", module, `${printing} no longer affects the response. Only the result does`)
  }
  if (/\bHttp_\w/.test(text)) draft.note("broken", module, "the Http_ variables that describe the request are not set")
  draft.note("changed", module, "calls now share a process, and its module-level state")
}

/** Adds a function's variables, apart from those that configure its watchdog. Returns all of them. */
const addVariables = (draft: Draft, settings: Setting, owner: Owner): ReadonlyMap<string, Setting> => {
  const variables = new Map(settings.at("environment").entries())
  for (const each of settings.at("environment_file").list()) {
    const file = each.text() ?? ""
    if (!draft.hasFile(file)) {
      draft.note("todo", each, `${file} cannot be read. Add its variables to "env" or "secrets"`)
    } else for (const [name, value] of draft.read(file).at("environment").entries()) variables.set(name, value)
  }
  for (const [name, setting] of variables) {
    const value = Config.text(setting.use())
    // Other files often hold credentials.
    const isFixed = value?.includes("${") === false && setting.file === settings.file
    if (/^(?:exec|read|write)_timeout$/.test(name)) draft.raise(setting, "timeoutMs", Config.toMillis(value))
    else if (!/^(?:RAW_BODY|jwt_auth)$/.test(name)) {
      draft.variables.add(settings.source, name, isFixed ? value : undefined, owner)
    }
  }
  return variables
}

/** A project may have its own copy of a template, under any name. The classic one reads each request from stdin. */
const isClassicTemplate = (draft: Draft, lang: string): boolean => {
  const entry = `template/${lang}/index.js`
  return draft.hasFile(entry)
    ? /\bget-stdin\b|\bprocess\.stdin\b/.test(Config.readLoosely(draft.path(entry)))
    : /^node(?:-arm\w+)?$/.test(lang)
}

const addFunction = (draft: Draft, name: string, settings: Setting, path: string): void => {
  const lang = settings.at("lang").text() ?? "an image"
  const folder = settings.at("handler").text() ?? "."
  const isClassic = isClassicTemplate(draft, lang)
  if (!isClassic && !/^node\d+(?:-express)?(?:-arm\w+)?$/.test(lang)) {
    return draft.drop(settings, `is left out, because it uses ${lang}, and not a template such as node22. ${asServer}`)
  }
  const file = draft.findModule(folder, "handler.js") ?? draft.findModule(folder, "handler")
  if (file === undefined) return draft.drop(settings, `is left out, because the project has no ${folder}/handler.js`)
  if (isClassic) checkClassic(draft, file)
  draft.roots.add(folder)
  const owner = { name, file }
  draft.variables.owners.add(owner)
  const variables = addVariables(draft, settings, owner)
  const isRaw = variables.get("RAW_BODY")?.flag() === true && !isClassic
  const handler = {
    file,
    type: isClassic ? "openfaas-classic" : "openfaas",
    ...isRaw && { binaryTypes: ["*/*"] }
  } as const
  const isRestricted = variables.has("jwt_auth") && variables.get("jwt_auth")?.flag() !== false
  draft.route(settings, { path, ...handler, ...isRestricted && { blocked: "on OpenFaaS, it needs a token" } })
  const schedule = settings.at("annotations", "schedule")
  const topic = settings.at("annotations", "topic")
  // The connector runs only the schedules of its own topic.
  if (schedule.exists && topic.exists && !/\bcron-function\b/.test(Config.text(topic.raw) ?? "")) {
    draft.drop(schedule, "the schedule is left out, because its topic is not cron-function", "changed")
  } else if (schedule.exists) draft.route(schedule, { schedule: schedule.text() ?? "", ...handler })
  if (topic.exists && !topic.is("cron-function")) {
    draft.drop(topic, `nothing sends it events for ${Config.text(topic.raw)}`)
  }
  const memory = settings.at("limits", "memory").or(settings.at("requests", "memory"))
  if (memory.exists) draft.raise(memory, "memoryMb", Config.toMegabytes(memory.text()))
  const secrets = settings.at("secrets").texts()
  if (secrets.length > 0) {
    draft.note(
      "broken",
      settings,
      `/var/openfaas/secrets does not exist, so read these from variables: ${secrets.join(", ")}`
    )
  }
  settings.guard("annotations")
  settings.ignore(because.build, "image build_args build_options skip_build")
}

export const translate = (draft: Draft, file: string): void => {
  const functions = readFunctions(draft, file)
  for (const [name, settings] of functions) {
    addFunction(draft, name, settings, functions.size === 1 ? "/*" : `/${name}/*`)
    // A single function keeps its URL, /function/NAME.
    if (functions.size === 1 && draft.routes.length > 0) draft.fields.name = name
  }
}
