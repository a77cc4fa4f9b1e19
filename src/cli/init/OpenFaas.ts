/** Translates an OpenFaaS stack file. */
import * as Code from "../../platform/bundler/Code.ts"
import * as Platforms from "../../platform/bundler/Platforms.ts"
import * as Config from "./Config.ts"
import type { Draft } from "./Draft.ts"

/** `faas-cli new` writes a stack file for each function, so all of them count. */
const readFunctions = (draft: Draft, first: string) => {
  const functions = new Map<string, readonly [source: string, settings: Config.Table]>()
  for (const file of new Set([first, ...Platforms.filesOf(draft.directory, "openfaas")])) {
    for (const [name, settings] of Config.entries(Config.read(draft.path(file))["functions"])) {
      const source = `${file}: functions.${name}`
      if (functions.has(name)) draft.note(source, "is not applied, because another stack file has that function")
      else functions.set(name, [source, Config.table(settings)])
    }
  }
  return functions
}

/** The classic template starts a process for each call, and responds with all of its output. */
const checkClassic = (draft: Draft, module: string): void => {
  const text = Code.reachedFrom([draft.path(module)]).map((each) => each.text).join("\n")
  const [printing] = /\bconsole\.\w+|\bprocess\.(?:stdout|exit)\b/.exec(text) ?? []
  if (printing !== undefined) draft.note(module, `${printing} no longer affects the response. Only the result does`)
  if (/\bHttp_\w/.test(text)) draft.note(module, "the Http_ variables that describe the request are not set")
  draft.note(module, "calls now share a process, and its module-level state")
}

export const translate = (draft: Draft, file: string): void => {
  const functions = readFunctions(draft, file)
  for (const [name, [source, settings]] of functions) {
    const [lang = "an image", folder = "."] = [settings["lang"], settings["handler"]].map(Config.text)
    const isClassic = /^node(?:-arm\w+)?$/.test(lang)
    if (!isClassic && !/^node\d+(?:-express)?(?:-arm\w+)?$/.test(lang)) {
      draft.note(source, `is left out, because it uses ${lang}, and not a template such as node22`)
      continue
    }
    const module = draft.findModule(folder, "handler.js") ?? draft.findModule(folder, "handler")
    if (module === undefined) {
      draft.note(source, `is left out, because the project has no ${folder}/handler.js`)
      continue
    }
    if (isClassic) checkClassic(draft, module)
    draft.roots.add(folder)
    const handler = { file: module, type: isClassic ? "openfaas-classic" : "openfaas" } as const
    // A single function keeps its URL, /function/NAME.
    if (functions.size === 1) draft.fields.name = name
    draft.route(source, { path: functions.size === 1 ? "/*" : `/${name}/*`, ...handler })
    const { schedule, topic } = Config.table(settings["annotations"])
    if (schedule !== undefined) draft.route(source, { schedule: Config.text(schedule) ?? "", ...handler })
    if (topic !== undefined && topic !== "cron-function") {
      draft.note(source, `nothing sends it events for ${Config.text(topic)}`)
    }
    for (const [key, value] of Config.entries(settings["environment"])) {
      draft.variable(source, key, Config.text(value)?.includes("${") === true ? undefined : Config.text(value))
    }
    if (Config.isSet(settings["secrets"])) {
      const names = Config.texts(settings["secrets"]).join(", ")
      draft.note(source, `/var/openfaas/secrets does not exist, so read these from variables: ${names}`)
    }
    draft.skipOthers(source, settings, "lang handler image environment annotations secrets")
  }
}
