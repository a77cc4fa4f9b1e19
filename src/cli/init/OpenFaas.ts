/** Translates an OpenFaaS stack file. */
import * as Config from "./Config.ts"
import type { Draft } from "./Draft.ts"

export const translate = (draft: Draft, file: string): void => {
  const functions = Config.entries(Config.read(draft.path(file))["functions"])
  for (const [name, each] of functions) {
    const [source, settings] = [`${file}: functions.${name}`, Config.table(each)]
    const [lang = "an image", folder = "."] = [settings["lang"], settings["handler"]].map(Config.text)
    // The template named `node` runs a process for each call, with other arguments.
    if (!/^node\d+(?:-express)?(?:-arm\w+)?$/.test(lang)) {
      draft.note(source, `is left out, because it uses ${lang}, and not a template such as node22`)
      continue
    }
    const module = draft.findModule(folder, "handler")
    if (module === undefined) {
      draft.note(source, `is left out, because the project has no ${folder}/handler.js`)
      continue
    }
    const handler = { file: module, type: "openfaas" } as const
    // A single function keeps its URL, /function/NAME.
    if (functions.length === 1) draft.fields.name = name
    draft.route(source, { path: functions.length === 1 ? "/*" : `/${name}/*`, ...handler })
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
