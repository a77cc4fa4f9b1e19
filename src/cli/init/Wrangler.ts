/** Translates a Cloudflare Worker's `wrangler.toml` or `wrangler.jsonc`. Its environments are the stages. */
import * as Path from "node:path"
import * as Entry from "../../bundler/Entry.ts"
import * as FileTree from "../../bundler/FileTree.ts"
import * as Frameworks from "../../bundler/Frameworks.ts"
import * as Platforms from "../../bundler/Platforms.ts"
import * as Stores from "../../bundler/workerd/Stores.ts"
import * as Toolchain from "../../bundler/workerd/Toolchain.ts"
import * as Secrets from "../../contract/options/Secrets.ts"
import * as SiteRedirects from "../../contract/SiteRedirects.ts"
import * as JsonText from "../../os/text/JsonText.ts"
import * as CloudflarePages from "./CloudflarePages.ts"
import * as Config from "./Config.ts"
import * as Cron from "./Cron.ts"
import { type Draft, ruleFor } from "./Draft.ts"
import { because, type Setting } from "./Setting.ts"
import * as WranglerDatabases from "./WranglerDatabases.ts"
import * as WranglerFlows from "./WranglerFlows.ts"
import * as WranglerScripts from "./WranglerScripts.ts"
import * as WranglerSecrets from "./WranglerSecrets.ts"

export interface Worker {
  /** The stage's own settings. Variables and bindings are not inherited. */
  readonly own: Setting
  /** Reads a setting of the stage, or else of the top level. */
  readonly get: (key: string) => Setting
}

/** Durable Objects, rate limits and email bindings have a `name` in place of `binding`. */
const isNamed = (entry: unknown): boolean =>
  Config.entries(entry).some(([key]) => /^(?:class_name|simple)$|_address/.test(key))

/** Names a binding, or each binding in a list or a table of them. */
export const bindingsOf = (value: unknown): ReadonlyArray<string> =>
  Config.list(Config.at(value, "bindings") ?? Config.at(value, "producers") ?? value)
    .flatMap((each) =>
      Config.text(Config.at(each, "binding") ?? (isNamed(each) ? Config.at(each, "name") : undefined)) ?? []
    )

/** Global constants stand in for the bundler's replacements. */
const addConstants = (draft: Draft, { own }: Worker): void => {
  for (const [key, setting] of own.at("define").entries()) {
    const parsed = JsonText.parse((setting.text() ?? "").replace(/^'([^'"\\]*)'$/, `"$1"`))
    const value = "cause" in parsed ? undefined : parsed.value
    const [, owner, name = ""] = /^(process\.env\.|globalThis\.)?(.*)$/s.exec(key) ?? []
    const isVariable = owner === "process.env."
    if (isVariable && typeof value === "string") draft.variables.add(setting.source, name, value)
    else if (!isVariable && value !== undefined && Secrets.isName(name)) {
      draft.fields.define = { ...draft.fields.define, [name]: value }
      draft.variables.explained.add(name)
    } else {
      draft.workerdNeeds.add(`a definition of ${key}`)
      draft.drop(setting, "a handler supports only plain names with JSON values")
    }
  }
}

const addVariables = (draft: Draft, { own }: Worker): void => {
  const vars = own.at("vars")
  for (const [name, setting] of vars.entries()) {
    const value = setting.use()
    if (typeof value !== "string") draft.fields.jsonEnv = [...draft.fields.jsonEnv ?? [], name]
    draft.variables.add(vars.source, name, typeof value === "string" ? value : JSON.stringify(value))
  }
}

export const addSecrets = (draft: Draft, { get, own }: Worker): void =>
  WranglerSecrets.add(draft, { secrets: get("secrets"), vars: own.at("vars") })

/** The bindings under `unsafe` have their kind in a field. */
export const kindOf = (key: string, setting: Setting): string => {
  const types = key === "unsafe"
    ? setting.at("bindings").list().flatMap((each) => Config.text(each.at("type").raw) ?? [])
    : []
  return types.length === 0 ? key : `${[...new Set(types)].join(" or ")} binding`
}

/** The bindings that workerd provides, and a handler lacks. */
export const storage: Readonly<Record<string, string>> = {
  r2_buckets: "R2",
  durable_objects: "Durable Objects"
}

export const isKv = (key: string): boolean => /^kv[-_]namespaces$/.test(key)

/** The settings that may look like bindings, but are not. */
export const isPlain = (key: string): boolean => /^(?:assets|vars|env|define|alias|containers|previews)$/.test(key)

export const kvNote = "starts empty. To copy its data, see `shoal kv pull`"

/** Two bindings of one namespace must keep sharing it. */
const addNamespaces = (draft: Draft, setting: Setting): void => {
  const all = Config.list(setting.use()).map((each) => ({
    name: bindingsOf(each)[0] ?? "",
    id: Config.text(Config.at(each, "id")) ?? ""
  }))
  const isShared = (id: string): boolean => Stores.isNamespaceId(id) && all.filter((each) => each.id === id).length > 1
  const valid = all.filter(({ name }) =>
    Secrets.isName(name) || draft.drop(setting, `"${name}" is not a valid binding name`)
  )
  draft.fields.kv = valid.some(({ id }) => isShared(id))
    ? Object.fromEntries(valid.map(({ id, name }) => [name, isShared(id) ? id : true]))
    : valid.map(({ name }) => name)
  draft.note("changed", setting, kvNote)
}

const addBindings = (draft: Draft, { get, own }: Worker): void => {
  for (const [key, setting] of own.entries()) {
    const names = isPlain(key) ? [] : bindingsOf(setting.raw)
    for (const name of names) draft.variables.explained.add(name)
    // Any unknown table may be a new kind of binding.
    if (setting.children.length > 0 && !/^(?:env|build|placement|limits|migrations|tail_consumers)$/.test(key)) {
      setting.guard()
    }
    if (key === "workflows") WranglerFlows.addWorkflows(draft, setting, get("name").text())
    if (key === "queues") WranglerFlows.addQueues(draft, setting)
    if (names.length === 0 || WranglerFlows.isFlow(key) || key === "d1_databases") continue
    const outcome = `${names.map((name) => `env.${name}`).join(", ")} will be undefined`
    const need = Object.hasOwn(storage, key) ? storage[key] : undefined
    if (need !== undefined) draft.workerdNeeds.add(need)
    const subject = need === undefined ? "Shoal" : "a handler"
    if (isKv(key)) addNamespaces(draft, setting)
    else draft.drop(setting, `${subject} has no ${kindOf(key, setting)}, so ${outcome}`)
  }
}

/** Reports who can reach the Worker on Shoal but could not on Cloudflare. */
export const addAccess = (draft: Draft, { get }: Worker): void => {
  const hasRoutes = draft.fields.workerd === undefined
  if (get("access").isOn) {
    draft.block(`${get("access").source} expects Cloudflare Access to check its callers`, get("access"))
  }
  const routes = [get("route"), get("routes")].filter(({ isOn }) => isOn)
  for (const each of routes) {
    const patterns = each.list().map((route) => route.at("pattern").text() ?? route.text() ?? "")
    for (const route of each.list()) route.ignore(because.account, "zone_id zone_name custom_domain")
    const partial = patterns.filter((pattern) => /[^/:]\/(?!\*$)/.test(pattern))
    // Cloudflare passes on the whole URL.
    if (partial.length > 0) draft.fields.keepDomainPrefix = true
    if (partial.length === 0) {
      draft.note("todo", each, `is not applied. List its hosts under "domains"`)
    } else {
      const advice = hasRoutes ? `Narrow its "routes", and list its hosts` : "List its hosts and paths"
      const problem = `the Worker now answers every path, and not only ${partial.join(", ")}`
      draft.note("broken", each, `${problem}. ${advice} under "domains"`)
    }
  }
  if (get("workers_dev").raw === false && routes.length === 0) {
    const advice = hasRoutes ? `add "blocked" to each route that has a path` : "check its callers in the Worker"
    draft.drop(
      get("workers_dev"),
      `the Worker had no public address in this file, but anyone can call it on Shoal. To keep it private, ${advice}`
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
  const handling = assets.at("html_handling")
  if (handling.exists && !handling.is("auto-trailing-slash")) draft.workerdNeeds.add("html_handling")
  const binding = assets.at("binding")
  if (binding.exists && !binding.is("ASSETS")) {
    draft.workerdNeeds.add("its own name for env.ASSETS")
    draft.drop(binding, "the binding of the assets is always env.ASSETS")
  }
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
  const named = main ?? WranglerScripts.findMain(draft, file) ??
    (implied && FileTree.relativeTo(draft.directory, implied))
  const module = named === undefined ? undefined : draft.findSource(file, named) ?? findBundled(draft, file, named)
  const first = get("assets").at("run_worker_first")
  if (module === undefined) {
    if (first.isOn) draft.block(`the Worker in ${file} runs before the assets, but its module is missing`, first)
    if (named !== undefined) {
      draft.drop(file, `the project has no module ${named}. Build it and run \`shoal init --force\``)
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

/** A deploy recognizes a site by its home page, which a Worker that has only assets does not need. */
const declareSite = (draft: Draft, file: string, root: Setting): void => {
  const { static: site = "." } = draft.fields
  const hasMain = [root, ...root.at("env").children].some((each) => each.at("main").exists)
  if (site === "." || hasMain || WranglerScripts.findMain(draft, file) !== undefined) return

  const paths = draft.glob(`${site}/**`).map((path) => path.slice(site.length + 1))
  if (paths.length === 0 || paths.includes("index.html")) return
  const entry = Entry.findIn(draft.path(site))
  if (entry === undefined || !Frameworks.isServerSource(entry)) draft.fields.runtime = "static"
}

export const open = (draft: Draft, file: string) => {
  const isConfigured = /\.(?:jsonc?|toml)$/.test(file) && file !== "package.json"
  const isScript = Platforms.isWorkerScript(file)
  const root = isConfigured ? draft.read(file) : draft.ledger.open(file, isScript ? { main: file } : {})
  for (const [name] of root.at("env").entries()) draft.stages.add(name)

  const has = (key: string): boolean => root.at(key).exists || root.at("env", draft.stage ?? "", key).exists
  const hasPagesFiles = (): boolean =>
    draft.glob("functions/**/*.{js,ts}").length > 0 ||
    (!has("type") && CloudflarePages.findWorkers(draft).length + WranglerScripts.readPages(draft).length > 0)
  const isPages = has("pages_build_output_dir") ||
    (!has("main") && !has("assets") && (!isConfigured || hasPagesFiles()))
  // Unlike a Worker's deploy, a Pages deploy applies this environment by default.
  if (isPages && draft.stages.has("production")) draft.defaultStage = "production"

  const stage = draft.stage ?? draft.defaultStage
  const own = stage === undefined ? root : root.at("env", stage)
  if (draft.defaultStage !== undefined) root.ignore(because.local, "vars kv_namespaces d1_databases r2_buckets")
  const worker: Worker = { own, get: (key) => own === root ? root.at(key) : own.at(key).or(root.at(key)) }
  return { ...worker, root, isConfigured, isPages, isScript }
}

export const accountFields =
  "account_id workers_dev preview_urls observability upload_source_maps send_metrics keep_vars"

export const usesVite = (draft: Draft): boolean =>
  draft.hasFile("package.json") && Config.readLoosely(draft.path("package.json")).includes(`"@cloudflare/vite-plugin"`)

export const translate = (draft: Draft, file: string): void => {
  const worker = open(draft, file)
  const { get, isPages, isScript, own, root } = worker
  if (usesVite(draft)) draft.workerdNeeds.add("Cloudflare's Vite plugin")
  for (const each of [get("rules"), get("alias"), get("wasm_modules"), get("text_blobs"), get("data_blobs")]) {
    if (!each.isEmpty) draft.workerdNeeds.add(`Wrangler's ${each.path}`)
  }

  addAssets(draft, worker)
  if (isPages && !get("pages_build_output_dir").exists) CloudflarePages.findSite(draft)
  if (isPages) CloudflarePages.addFunctions(draft)
  if (isScript || (worker.isConfigured && draft.routes.length === 0)) addWorker(draft, file, worker)
  if (isScript) {
    const lines = `name = "NAME", main = "${file}", compatibility_date = "${Toolchain.newestDate}"`
    draft.note("todo", file, `if it needs D1, R2 or workerd, write a wrangler.toml with ${lines} and its bindings`)
  }
  if (isPages) CloudflarePages.addFallback(draft)
  else if (draft.routes.length === 0) declareSite(draft, file, root)
  addRedirectStatus(draft)
  addVariables(draft, worker)
  addConstants(draft, worker)
  addSecrets(draft, worker)
  addBindings(draft, worker)
  WranglerDatabases.add(draft, own.at("d1_databases"), { isPages })
  if (isPages) CloudflarePages.addScriptBindings(draft)
  addAccess(draft, worker)
  draft.build(get("build").at("command"))
  for (const each of new Set([own, root])) {
    each.ignore(because.label, "$schema name")
    each.ignore(
      because.account,
      accountFields
    )
    each.ignore(because.runtime, "compatibility_date compatibility_flags node_compat")
    each.ignore(because.build, "type minify")
    each.ignore(because.local, "dev")
    each.at("build").ignore(because.local, "watch_dir")
  }
}
