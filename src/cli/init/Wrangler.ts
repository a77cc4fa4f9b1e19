/** Translates a Cloudflare Worker's `wrangler.toml` or `wrangler.jsonc`. Its environments are the stages. */
import * as Path from "node:path"
import * as Entry from "../../platform/bundler/Entry.ts"
import * as FileTree from "../../platform/bundler/FileTree.ts"
import * as SiteRedirects from "../../platform/functions/SiteRedirects.ts"
import * as CloudflarePages from "./CloudflarePages.ts"
import * as Config from "./Config.ts"
import * as Cron from "./Cron.ts"
import { type Draft, ruleFor } from "./Draft.ts"
import { because, type Setting } from "./Setting.ts"

interface Worker {
  /** The stage's own settings. Variables and bindings are not inherited. */
  readonly own: Setting
  /** Reads a setting of the stage, or else of the top level. */
  readonly get: (key: string) => Setting
}

/** Names a binding, or each binding in a list or a table of them. */
const bindingsOf = (value: unknown): ReadonlyArray<string> =>
  Config.list(Config.at(value, "bindings") ?? Config.at(value, "producers") ?? value)
    .flatMap((each) =>
      Config.text(Config.at(each, "binding") ?? (Config.at(each, "class_name") && Config.at(each, "name"))) ?? []
    )

const addVariables = (draft: Draft, { get, own }: Worker): void => {
  const vars = own.at("vars")
  for (const [name, setting] of vars.entries()) {
    const value = setting.use()
    if (typeof value !== "string") {
      draft.note("changed", setting, "is now JSON text, because every variable is a string")
    }
    draft.variables.add(vars.source, name, Config.text(value) ?? JSON.stringify(value))
  }
  const required = get("secrets").at("required")
  const addSecret = (source: string, name: string): void => {
    if (!draft.variables.has(name)) draft.variables.add(source, name, undefined)
  }
  for (const name of required.texts()) addSecret(required.source, name)
  for (const file of draft.glob(".dev.vars{,.example}")) {
    for (const name of Config.readText(draft.path(file)).match(/(?<=^[ \t]*(?:export +)?)\w+(?=\s*=)/gm) ?? []) {
      addSecret(file, name)
    }
  }
}

const addBindings = (draft: Draft, { get, own }: Worker): void => {
  for (const [key, setting] of own.entries()) {
    const names = /^(?:assets|vars|env)$/.test(key) ? [] : bindingsOf(setting.raw)
    for (const name of names) draft.variables.explained.add(name)
    // Any unknown table may be a new kind of binding.
    if (setting.children.length > 0 && !/^(?:env|build|placement|limits|migrations|tail_consumers)$/.test(key)) {
      setting.guard()
    }
    if (names.length === 0) continue
    const outcome = `${names.map((name) => `env.${name}`).join(", ")} will be undefined`
    const remedy = `${outcome} until you add "kv": ${JSON.stringify(names)} to function.json. The data is not copied`
    draft.drop(setting, key === "kv_namespaces" ? remedy : `Shoal has no ${key}, so ${outcome}`)
  }
  if (get("access").isOn) {
    draft.block(`${get("access").source} expects Cloudflare Access to check its callers`, get("access"))
  }
  const routes = [get("route"), get("routes")].filter(({ isOn }) => isOn)
  for (const each of routes) {
    const patterns = each.list().map((route) => route.at("pattern").text() ?? route.text() ?? "")
    for (const route of each.list()) route.ignore(because.account, "zone_id zone_name custom_domain")
    const partial = patterns.filter((pattern) => /[^/:]\/(?!\*$)/.test(pattern))
    if (partial.length === 0) draft.note("todo", each, `is not applied. List its hosts under "domains"`)
    else {draft.note(
        "broken",
        each,
        `the Worker now answers every path, and not only ${
          partial.join(", ")
        }. Narrow its "routes", and list its hosts under "domains"`
      )}
  }
  if (get("workers_dev").raw === false && routes.length === 0) {
    draft.drop(
      get("workers_dev"),
      `the Worker had no public address in this file, but anyone can call it on Shoal. To keep it private, add "blocked" to each route that has a path`
    )
  }
}

const addAssets = (draft: Draft, { get }: Worker): void => {
  const assets = get("assets")
  const directory = assets.at("directory").or(get("pages_build_output_dir")).text()
  if (directory === undefined) return
  draft.publish(assets.file, directory)
  const missing = assets.at("not_found_handling")
  if (missing.is("single-page-application")) draft.fields.spa = true
  missing.is("404-page", "none")
  assets.at("html_handling").is("auto-trailing-slash")
  const binding = assets.at("binding")
  if (binding.exists && !binding.is("ASSETS")) draft.drop(binding, "the binding of the assets is always env.ASSETS")
  const root = ruleFor(`${draft.fields.static ?? "."}/`)
  // A build copies the file from `public`.
  const folder = FileTree.isDirectory(draft.path(directory)) ? directory : "public"
  for (
    const line of draft.readRules(`${folder}/.assetsignore`).filter((each) => !/^\/?_(?:headers|redirects)$/.test(each))
  ) {
    const [, sign = "", rule = ""] = /^(!?)(.*)/s.exec(line) ?? []
    draft.hidden.push(sign + root + (/\/./.test(rule.trimEnd()) ? rule.replace(/^\//, "") : `**/${rule}`))
  }
}

/** Cloudflare's redirects are temporary unless they name a status. A site that is not built yet may have some. */
const addRedirectStatus = (draft: Draft): void => {
  const { static: site } = draft.fields
  if (site === undefined) return
  const texts = draft.glob(`${site}/_redirects`).map((file) => Config.readText(draft.path(file)))
  if (
    !FileTree.isDirectory(draft.path(site)) || texts.some((text) => SiteRedirects.withDefaultStatus(text, 302) !== text)
  ) {
    draft.fields.redirectStatus = 302
  }
}

/** A bundler may give its output any name. */
const findBundled = (draft: Draft, file: string, named: string): string | undefined => {
  const found = /^(?:\.\/)?(?:dist|build|worker)\/[^/]+$/.test(named) ? draft.findModule("src/index") : undefined
  if (found !== undefined) {
    draft.note("changed", file, `the build does not run, so ${found} takes the place of ${named}`)
  }
  return found
}

const addWorker = (draft: Draft, file: string, { get }: Worker): void => {
  const upload = get("build").at("upload")
  const uploaded = upload.at("main").text()
  const main = get("main").text() ?? (uploaded && Path.posix.join(upload.at("dir").text() ?? "dist", uploaded))
  upload.ignore(because.build, "format")
  // Early versions of Wrangler took the entry file from package.json.
  const implied = draft.fields.static === undefined
    ? Entry.findIn(draft.directory) ?? Entry.findNested(draft.directory)
    : undefined
  const named = main ?? (implied && FileTree.relativeTo(draft.directory, implied))
  const module = named === undefined ? undefined : draft.findSource(file, named) ?? findBundled(draft, file, named)
  const first = get("assets").at("run_worker_first")
  if (module === undefined) {
    if (first.isOn) draft.block(`the Worker in ${file} runs before the assets, but its module is missing`, first)
    if (named !== undefined) {
      draft.drop(file, `the project has no module ${named}. Build it and run \`shoal init\` again`)
    }
    return
  }
  const handler = { file: module, type: "cloudflare" } as const
  const patterns = first.is(true, false) ? [] : first.texts()
  const isExact = patterns.length > 0 && patterns.every((each) => /^\/[^*]*(?:(?<=\/)\*)?$/.test(each))
  if (patterns.length > 0 && !isExact) draft.note("changed", first, "now applies to every path")
  for (const path of isExact ? patterns : ["/*"]) {
    draft.route(file, { path, ...handler, ...first.isOn && { overridesFiles: true } })
  }
  if (isExact && draft.fields.spa !== true && !patterns.includes("/*")) draft.route(file, { path: "/*", ...handler })
  const crons = get("triggers").at("crons")
  for (const cron of crons.texts()) {
    const schedule = Cron.fromSundayFirst(cron)
    if (schedule !== cron) {
      draft.note("changed", crons, `controller.cron is now "${schedule}" in place of "${cron}", because Sunday is 0`)
    }
    draft.route(crons, { schedule, ...handler })
  }
}

export const translate = (draft: Draft, file: string): void => {
  const isConfigured = !file.startsWith("functions")
  const root = isConfigured ? draft.read(file) : draft.ledger.open(file, {})
  for (const [name] of root.at("env").entries()) draft.stages.add(name)
  const own = draft.stage === undefined ? root : root.at("env", draft.stage)
  const worker: Worker = { own, get: (key) => own === root ? root.at(key) : own.at(key).or(root.at(key)) }
  const { get } = worker
  if (isConfigured) addAssets(draft, worker)
  else CloudflarePages.findSite(draft)
  const hasFunctions = !get("main").exists && !get("assets").exists && draft.glob("functions/**/*.{js,ts}").length > 0
  const isPages = hasFunctions || get("pages_build_output_dir").exists
  if (isPages) CloudflarePages.addFunctions(draft)
  if (isConfigured && draft.routes.length === 0) addWorker(draft, file, worker)
  else if (isConfigured && draft.fields.static === undefined) CloudflarePages.findSite(draft)
  if (isPages) CloudflarePages.addFallback(draft)
  addRedirectStatus(draft)
  addVariables(draft, worker)
  addBindings(draft, worker)
  draft.build(get("build").at("command"))
  for (const each of new Set([own, root])) {
    each.ignore(because.label, "$schema name")
    each.ignore(
      because.account,
      "account_id workers_dev preview_urls observability upload_source_maps send_metrics keep_vars"
    )
    each.ignore(because.runtime, "compatibility_date compatibility_flags node_compat")
    each.ignore(because.build, "type minify")
    each.ignore(because.local, "dev")
    each.at("build").ignore(because.local, "watch_dir")
  }
}
