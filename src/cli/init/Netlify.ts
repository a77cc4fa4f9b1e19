/** Translates a Netlify project: its functions, and `netlify.toml`. */
import * as Path from "node:path"
import * as Code from "../../bundler/Code.ts"
import * as FileTree from "../../bundler/FileTree.ts"
import * as Packages from "../../bundler/Packages.ts"
import * as Routing from "../../bundler/Routing.ts"
import * as ForcedRules from "../../bundler/site/ForcedRules.ts"
import * as SitePattern from "../../contract/SitePattern.ts"
import * as Access from "./Access.ts"
import * as Config from "./Config.ts"
import type { Draft } from "./Draft.ts"
import { because, type Setting } from "./Setting.ts"

const file = "netlify.toml"
/** Netlify calls the functions with these names itself, and refuses other callers. */
const eventName =
  /^(?:deploy-\w+|split-test-\w+|submission-created|identity-(?:validate|signup|login))(?:-background)?$/

/** The time limit of a background function. */
const backgroundMs = 15 * 60_000

const isKnown = (value: unknown): boolean =>
  value !== Code.computed && (typeof value !== "object" || Object.values(value ?? {}).every(isKnown))

/** Returns the text after the parenthesis, if the module calls a helper from Netlify's package under any name. */
const callOf = (text: string, helper: string): string | undefined => {
  const imports = /(?:\{([^{}]{0,500})\}|([\w$]+))\s*(?:from\s*|=\s*require\()["']@netlify\/functions["']/g
  const names = Array.from(text.matchAll(imports), ([, list, whole]) => {
    const [isListed, alias = helper] =
      new RegExp(`\\b${helper}\\b(?:\\s*(?:as\\s|:)\\s*([\\w$]+))?`).exec(list ?? "") ?? []
    return whole === undefined ? isListed && alias : `${whole}.${helper}`
  })
  const starts = [...names, `functions").${helper}`, `functions').${helper}`].flatMap((name) => name ? `${name}(` : [])
  const start = starts.find((each) => text.includes(each))
  return start && text.slice(text.indexOf(start) + start.length)
}

/** `declared` is the function's schedule in `netlify.toml`. */
const addFunction = (draft: Draft, name: string, source: string, declared: Setting): void => {
  if (eventName.test(name)) return draft.drop(source, "gets no route, because only Netlify sends its events")
  const { names, text, valueOf } = Code.read(draft.path(source))
  if (!names.some((each) => /^(?:default|handler|\*)$/.test(each))) {
    return draft.drop(source, "exports no handler, so it gets no route", "changed")
  }
  const handler = { file: source, ...names.includes("handler") && { export: "handler" }, type: "netlify" } as const
  const config = draft.ledger.open(source, { config: names.includes("handler") ? undefined : valueOf("config") }).at(
    "config"
  )
  const scheduling = callOf(text, "schedule")
  const wrapped = scheduling && (/^\s*["'`]([^"'`$]+)["'`]/.exec(scheduling)?.[1] ?? Code.computed)
  const method = config.at("method")
  const path = config.at("path")
  const schedule = config.at("schedule").or(declared).use() ?? wrapped
  if (config.raw === Code.computed || config.at("...").exists || !isKnown([method.raw, path.raw, schedule])) {
    return draft.drop(config, `gets no route, because its path or schedule is computed. Add one to "routes"`)
  }
  config.ignore(because.label, "name generator")
  if (schedule !== undefined) return draft.route(source, { schedule: Config.text(schedule) ?? "", ...handler })
  if (config.at("background").is(true) || name.endsWith("-background")) {
    draft.note("changed", source, "callers wait for it, unless they call it as a background job")
    draft.raise(source, "timeoutMs", backgroundMs)
  }
  const methods = method.list().filter((each) =>
    each.is(...Routing.methods, ...Routing.methods.map((_) => _.toLowerCase()))
  )
    .flatMap((each) => each.text()?.toUpperCase() ?? [])
  config.guard("rateLimit excludedPath excludedPattern pattern")
  const overridesFiles = path.exists && config.at("preferStatic").flag() !== true && draft.fields.static !== undefined
  const blocked = config.at("excludedPath").use() !== undefined &&
    { blocked: "it has an excludedPath, which is not supported" }
  const kinds = callOf(text, "builder") !== undefined ? ["functions", "builders"] : ["functions"]
  if (kinds.length > 1) {
    draft.note("changed", source, "runs for every request, because a builder's responses are not cached")
  }
  for (const each of path.exists ? path.texts() : kinds.map((kind) => `/.netlify/${kind}/${name}/*`)) {
    const route = { ...methods.length > 0 && { method: methods }, path: each, ...handler }
    draft.route(source, { ...route, ...overridesFiles && { overridesFiles }, ...blocked })
  }
}

/** Reads a setting of the production context, which takes precedence over the file's other settings. */
type Production = (...keys: ReadonlyArray<string>) => Setting

const addFunctions = (draft: Draft, base: string, config: Setting): void => {
  const functions = config.at("functions")
  const production = config.at("context", "production", "functions")
  const places = [production.at("directory"), production, functions.at("directory"), config.at("build", "functions")]
  const [place, ...overridden] = places.filter(({ raw }) => typeof raw === "string")
  const declared = place?.or(...overridden).text()
  // The sources of netlify-lambda need no build.
  const scripts = Object.values(Packages.manifestOf(draft.path(base)).scripts ?? {}).join("\n")
  const isFolder = (name: string): boolean => name !== "" && FileTree.isDirectory(draft.path(base, name))
  const sources = /\bnetlify-lambda build +([\w./ -]+)/.exec(scripts)?.[1]?.split(" ").find(isFolder)
  // The directory can also be set in Netlify's dashboard.
  const usual = ["netlify/functions", "functions"].find(isFolder) ?? "netlify/functions"
  if ((sources ?? declared) === undefined && usual === "functions") {
    draft.note("changed", usual, "is taken for the functions directory, because the project names none")
  }
  const directory = Path.posix.join(base, sources ?? declared ?? usual).replace(/\/$/, "")
  for (const settings of [functions, ...functions.children]) {
    draft.include(settings.at("included_files"), base)
    settings.ignore(because.build, "node_bundler external_node_modules ignored_node_modules")
  }
  if (declared !== undefined && !FileTree.isDirectory(draft.path(directory))) {
    draft.note(
      "broken",
      file,
      `the functions directory ${directory} does not exist. Build it and run \`shoal init --force\``
    )
  }
  const found = new Set<string>()
  for (const path of draft.glob(`${directory}/{*,*/*}`)) {
    const [first = "", second] = path.slice(directory.length + 1).split("/")
    const name = second === undefined ? Path.parse(first).name : first
    if ((second !== undefined && ![name, "index", "main"].includes(Path.parse(second).name)) || found.has(name)) {
      continue
    }
    if (/\.(?:go|rs|zip)$/.test(path)) draft.drop(path, "is left out, because it is not JavaScript or TypeScript")
    if (draft.findModule(path) !== path || /\.d\.\w+$|\/main\.\w+$/.test(`/${second ?? ""}`)) continue
    found.add(name)
    addFunction(draft, name, path, production.at(name, "schedule").or(functions.at(name, "schedule")))
  }
}

const addRedirect = (draft: Draft, rule: Setting): void => {
  const [from = "", to = "", status = "301"] = ["from", "to", "status"].map((key) => rule.at(key).text())
  const conditions = ["conditions", "query"].flatMap((key) => Config.entries(rule.at(key).use()))
  if (conditions.some(([name]) => /^(?:role|cookie)$/i.test(name))) {
    const reason = `the rule for ${from} in ${file} depends on a role or a cookie, which is not supported`
    return draft.restrict(ForcedRules.fromPath(from.replace(/^(?!\/|https?:)/, "/")), reason, rule)
  }
  const words = [
    from,
    to,
    status + (rule.at("force").flag() === true ? "!" : ""),
    ...conditions.map(([name]) => `${name}=...`)
  ]
  draft.redirect(rule, words.map((word, at) => at < 2 ? word.replace(/^(?!\/|https?:)/, "/") : word).join(" "))
}

/** Names the rules that lead to Netlify's own paths, where no route is. */
const checkTargets = (draft: Draft, source: string, lines: ReadonlyArray<string>): void => {
  for (const line of lines) {
    const start = /^\S+\s+(\/\.netlify\/[^\s:?]*)/.exec(line)?.[1]
    const leadsTo = ({ path = "" }: Routing.Route): boolean =>
      path.startsWith(start ?? "") || `${start}/`.startsWith(path.replace(/(?<=\/)\*$/, "") || "\0")
    if (start !== undefined && !draft.routes.some(leadsTo)) draft.note("broken", source, `"${line}" leads to no route`)
  }
}

/** The deploy reads these files in the published directory, so only the project's own rules are copied. */
const checkRuleFiles = (draft: Draft, base: string): void => {
  const folders = new Set([base, draft.fields.static ?? base, "public", "static"])
  for (const path of [...folders].flatMap((folder) => draft.glob(Path.posix.join(folder, "_{redirects,headers}")))) {
    const lines = SitePattern.linesOf(Config.readLoosely(draft.path(path))).map(([, line]) => line)
    if (lines.some((line) => /\s(?:role|cookie)=|^basic-auth\s*:/i.test(line))) {
      draft.block(`${path} restricts access by a role, a cookie or a password, which is not supported`)
    } else if (Path.dirname(path) === base && draft.fields.static !== base) {
      if (path.endsWith("_headers")) {
        draft.note("broken", path, "is not applied, because it is outside the published directory")
      } else for (const line of lines) draft.redirect(path, line.replace(/\s+/g, " "))
    } else checkTargets(draft, path, lines)
  }
}

export const translate = (draft: Draft, marker: string): void => {
  const config = marker === file ? draft.read(file) : draft.ledger.open(file, {})
  const production = config.at("context", "production")
  const build: Production = (...keys) => production.at(...keys).or(config.at("build", ...keys))
  const base = Path.posix.join(".", build("base").text() ?? ".").replace(/\/$/, "")
  const declared = build("publish").text()
  const publish = declared ?? (draft.glob(`${base}/*.html`).length > 0 ? "." : undefined)
  const isSource = draft.glob(`${base}/vite.config.*`).length > 0 && declared === undefined
  if (publish !== undefined) draft.publish(file, Path.posix.join(base, isSource ? "dist" : publish))
  else if (draft.glob(`${base}/{public,dist,build}/index.html`).length > 0) {
    draft.note("todo", file, `names no directory to publish. To serve a site, set "static"`)
  }
  addFunctions(draft, base, config)
  const edge = build("edge_functions").text() ?? "netlify/edge-functions"
  const guards = [...draft.glob(Path.posix.join(base, edge, "*")), ...draft.glob(Path.posix.join(base, edge, "*/*"))]
  if (guards.length > 0 || config.at("edge_functions").isOn) {
    const reason = `Shoal does not run edge functions, which may check access: ${guards.slice(0, 5).join(", ") || file}`
    draft.block(reason, config.at("edge_functions"))
  }
  for (const each of [config, production]) {
    each.guard("redirects headers plugins")
    if (each.at("plugins").list().some((plugin) => Access.isGuard(Config.text(plugin.at("package").raw) ?? ""))) {
      draft.block(`a plugin in ${file} may restrict access`)
    }
  }
  checkRuleFiles(draft, base)
  for (const rule of config.at("redirects").list()) addRedirect(draft, rule)
  checkTargets(draft, file, draft.redirects)
  draft.fields.headersForFiles = true
  for (const rule of config.at("headers").list()) {
    const path = rule.at("for").text() ?? ""
    for (const [name, value] of rule.at("values").entries()) draft.header(rule, path, name, value.texts().join(", "))
  }
  const pages = draft.fields.static === undefined ? [] : draft.glob(`${draft.fields.static}/{*,*/*}.html`).slice(0, 200)
  const form = pages.find((page) =>
    /<form\b[^>]*\s(?:data-)?netlify\b/.test(FileTree.read(draft.path(page)).toString())
  )
  if (form !== undefined) draft.note("broken", form, "its form uses Netlify Forms, so it needs a handler of its own")
  draft.build(build("command"))
  for (const each of [production, config.at("build")]) each.ignore("only the build gets these variables", "environment")
  for (const [name, each] of config.at("context").entries()) {
    if (name !== "production") each.ignore("only the production context is translated")
  }
  config.ignore(because.local, "dev")
}
