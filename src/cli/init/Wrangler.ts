/** Translates a Cloudflare Worker's `wrangler.toml` or `wrangler.jsonc`. */
import * as Path from "node:path"
import * as Entry from "../../platform/bundler/Entry.ts"
import * as FileTree from "../../platform/bundler/FileTree.ts"
import * as CloudflarePages from "./CloudflarePages.ts"
import * as Config from "./Config.ts"
import * as Cron from "./Cron.ts"
import { Draft } from "./Draft.ts"

const known = "$schema name main type account_id compatibility_date compatibility_flags node_compat workers_dev " +
  "vars secrets assets triggers env build minify upload_source_maps observability dev pages_build_output_dir"

/** Names a binding, or each binding in a list or a table of them. */
const bindingsOf = (value: unknown): ReadonlyArray<string> =>
  Config.list(Config.at(value, "bindings") ?? Config.at(value, "producers") ?? value)
    .flatMap((each) =>
      Config.text(Config.at(each, "binding") ?? (Config.at(each, "class_name") && Config.at(each, "name"))) ?? []
    )

const addVariables = (draft: Draft, source: string, config: Config.Table): void => {
  for (const [name, value] of Config.entries(config["vars"])) {
    if (typeof value !== "string") draft.note(source, `${name} is now JSON text, because every variable is a string`)
    draft.variable(source, name, Config.text(value) ?? JSON.stringify(value))
  }
  for (const name of Config.texts(Config.at(config, "secrets", "required"))) draft.variable(source, name, undefined)
}

const noteOthers = (draft: Draft, source: string, config: Config.Table, handled: string): void => {
  const bound = Config.entries(config).filter(([key, value]) => key !== "assets" && bindingsOf(value).length > 0)
  for (const [key, value] of bound) {
    const names = bindingsOf(value).map((name) => `env.${name}`).join(", ")
    draft.note(source, `Shoal has no ${key}, so ${names} will be undefined`)
  }
  if (Config.isSet(config["access"])) draft.block(`${source} expects Cloudflare Access to check its callers`)
  if (config["route"] ?? config["routes"]) {
    draft.note(source, `its routes are not applied. List its hosts under "domains"`)
  }
  draft.skipOthers(source, config, [handled, "access route routes", ...bound.map(([key]) => key)].join(" "))
}

const addAssets = (draft: Draft, file: string, config: Config.Table): void => {
  const assets = Config.table(config["assets"])
  const directory = Config.text(assets["directory"] ?? config["pages_build_output_dir"])
  if (directory === undefined) return
  draft.publish(file, directory)
  if (assets["not_found_handling"] === "single-page-application") draft.fields.spa = true
  if ((assets["binding"] ?? "ASSETS") !== "ASSETS") draft.note(file, "the binding of the assets is always env.ASSETS")
  for (const each of draft.glob(Path.posix.join(directory, ".assetsignore"))) {
    const lines = Config.readText(draft.path(each)).split(/[\r\n]+/).map((line) => line.trim()).filter((line) =>
      /^[^#]/.test(line)
    )
    if (lines.some((line) => line.startsWith("!"))) {
      draft.block(`${each} keeps files private with patterns that are not supported`)
    }
    // These hold code that the Worker may need, and are never public.
    const hidden = lines.filter((line) => !/^!|_worker\.js|node_modules/.test(line))
    draft.excluded.push(
      ...hidden.map((line) => Path.posix.join(directory, /\/./.test(line) ? "" : "**", line.replace(/\/$/, "")))
    )
  }
  draft.skipOthers(`${file}: assets`, assets, "directory binding not_found_handling run_worker_first")
}

/** A bundler may give its output any name. */
const findBundled = (draft: Draft, file: string, named: string): string | undefined => {
  const found = /^(?:\.\/)?(?:dist|build|worker)\/[^/]+$/.test(named) ? draft.findModule("src/index") : undefined
  if (found !== undefined) draft.note(file, `the build does not run, so ${found} takes the place of ${named}`)
  return found
}

const addWorker = (draft: Draft, file: string, config: Config.Table): void => {
  const upload = Config.table(Config.at(config, "build", "upload"))
  const main = Config.text(config["main"]) ??
    (upload["main"] && Path.posix.join(Config.text(upload["dir"]) ?? "dist", Config.text(upload["main"]) ?? ""))
  // Early versions of Wrangler took the entry file from package.json.
  const implied = draft.fields.static === undefined
    ? Entry.findIn(draft.directory) ?? Entry.findNested(draft.directory)
    : undefined
  const named = Config.text(main) ?? (implied && FileTree.relativeTo(draft.directory, implied))
  const module = named === undefined ? undefined : draft.findSource(file, named) ?? findBundled(draft, file, named)
  const first = Config.at(config, "assets", "run_worker_first")
  if (module === undefined) {
    if (Config.isSet(first)) draft.block(`the Worker in ${file} runs before the assets, but its module is missing`)
    if (named !== undefined) {
      draft.note(file, `the project has no module ${named}. Build it and run \`shoal init\` again`)
    }
    return
  }
  const handler = { file: module, type: "cloudflare" } as const
  const patterns = Array.isArray(first) ? Config.texts(first) : []
  const isExact = patterns.length > 0 && patterns.every((each) => /^\/[^*]*(?:(?<=\/)\*)?$/.test(each))
  if (patterns.length > 0 && !isExact) draft.note(file, "run_worker_first now applies to every path")
  for (const path of isExact ? patterns : ["/*"]) {
    draft.route(file, { path, ...handler, ...Config.isSet(first) && { overridesFiles: true } })
  }
  if (isExact && draft.fields.spa !== true && !patterns.includes("/*")) draft.route(file, { path: "/*", ...handler })
  for (const cron of Config.texts(Config.at(config, "triggers", "crons"))) {
    const schedule = Cron.fromSundayFirst(cron)
    if (schedule !== cron) {
      draft.note(file, `controller.cron is now "${schedule}" in place of "${cron}", because Sunday is 0`)
    }
    draft.route(`${file}: triggers`, { schedule, ...handler })
  }
}

export const translate = (draft: Draft, file: string): void => {
  const isConfigured = !file.startsWith("functions")
  const config = isConfigured ? Config.read(draft.path(file)) : {}
  if (isConfigured) addAssets(draft, file, config)
  else CloudflarePages.findSite(draft)
  const hasFunctions = (config["main"] ?? config["assets"]) === undefined &&
    draft.glob("functions/**/*.{js,ts}").length > 0
  if (hasFunctions || config["pages_build_output_dir"] !== undefined) CloudflarePages.addFunctions(draft)
  if (isConfigured && draft.routes.length === 0) addWorker(draft, file, config)
  else if (isConfigured && draft.fields.static === undefined) CloudflarePages.findSite(draft)
  addVariables(draft, `${file}: vars`, config)
  for (const each of draft.glob(".dev.vars{,.example}")) {
    const names = Config.readText(draft.path(each)).match(/^\w+(?=\s*=)/gm) ?? []
    for (const name of names) if (!draft.env.has(name)) draft.variable(each, name, undefined)
  }
  const command = Config.text(Config.at(config, "build", "command"))
  if (command) draft.note(file, `run \`${command}\` yourself before each deploy`)
  noteOthers(draft, file, config, known)
  draft.fields.environments = Object.fromEntries(
    Config.entries(config["env"]).map(([name, settings]) => {
      const [own, source] = [new Draft(draft.directory), `${file}: env.${name}`]
      addVariables(own, source, Config.table(settings))
      noteOthers(own, source, Config.table(settings), "name vars secrets workers_dev")
      // Wrangler keeps separate secrets for each environment, but the names of Shoal's are shared by the cluster.
      const suffix = `_${name.toUpperCase().replace(/\W/g, "_")}`
      for (const reason of own.blockers) draft.block(reason)
      for (const { message } of own.notes.filter((each) => each.source !== "function.json")) {
        draft.note(source, message.replace(/(?<=secret set \w+)(?=`)/, suffix))
      }
      const secrets = [...new Set([...draft.secrets, ...own.secrets])].filter((each) => !own.env.has(each))
        .map((each) => `${each}=@${each}${suffix}`)
      return [name, { env: Object.fromEntries(own.env), ...secrets.length > 0 && { secrets } }]
    })
  )
}
