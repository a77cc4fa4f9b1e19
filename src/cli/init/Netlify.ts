/** Translates a Netlify project: its functions, and `netlify.toml`. */
import * as Path from "node:path"
import * as Code from "../../platform/bundler/Code.ts"
import * as FileTree from "../../platform/bundler/FileTree.ts"
import * as Packages from "../../platform/bundler/Packages.ts"
import * as Routing from "../../platform/bundler/Routing.ts"
import * as SitePattern from "../../platform/functions/SitePattern.ts"
import * as Config from "./Config.ts"
import type { Draft } from "./Draft.ts"

const file = "netlify.toml"
/** Netlify calls the functions with these names itself, and refuses other callers. */
const eventName =
  /^(?:deploy-\w+|split-test-\w+|submission-created|identity-(?:validate|signup|login))(?:-background)?$/

const isKnown = (value: unknown): boolean =>
  value !== Code.computed && (typeof value !== "object" || Object.values(value ?? {}).every(isKnown))

const addFunction = (draft: Draft, name: string, source: string, declared: unknown): void => {
  if (eventName.test(name)) return draft.note(source, "gets no route, because only Netlify sends its events")
  const { names, text, valueOf } = Code.read(draft.path(source))
  if (!names.some((each) => /^(?:default|handler|\*)$/.test(each))) {
    return draft.note(source, "exports no handler, so it gets no route")
  }
  const handler = { file: source, ...names.includes("handler") && { export: "handler" }, type: "netlify" } as const
  const config = names.includes("handler") ? undefined : valueOf("config")
  const isWrapped = /\bschedule\b[^;]*["']@netlify\/functions["']/.test(text) && /\bschedule\(/.test(text)
  const wrapped = isWrapped ? /\bschedule\(\s*["'`]([^"'`$]+)["'`]/.exec(text)?.[1] ?? Code.computed : undefined
  const { excludedPath, method, path, preferStatic, schedule = Config.at(declared, "schedule") ?? wrapped } = Config
    .table(config)
  if (config === Code.computed || !isKnown([method, path, schedule])) {
    return draft.note(source, "gets no route, because its path or schedule is computed. Add one to \"routes\"")
  }
  draft.skipOthers(`${source}: config`, config, "path method schedule preferStatic excludedPath name")
  if (schedule !== undefined) return draft.route(source, { schedule: Config.text(schedule) ?? "", ...handler })
  if (name.endsWith("-background")) draft.note(source, "callers wait for it, unless they call it as a background job")
  const methods = Config.texts(method).map((each) => each.toUpperCase())
    .filter((each) => Routing.methods.some((known) => known === each))
  const overridesFiles = path !== undefined && preferStatic !== true && draft.fields.static !== undefined
  for (const each of path === undefined ? [`/.netlify/functions/${name}/*`] : Config.texts(path)) {
    const route = { ...methods.length > 0 && { method: methods }, path: each, ...handler }
    const blocked = excludedPath !== undefined && { blocked: "it has an excludedPath, which is not supported" }
    draft.route(source, { ...route, ...overridesFiles && { overridesFiles }, ...blocked })
  }
}

const addFunctions = (draft: Draft, base: string, config: Config.Table): void => {
  const declared = Config.text(Config.at(config, "functions", "directory") ?? Config.at(config, "build", "functions"))
  // The sources of netlify-lambda need no build.
  const scripts = Object.values(Packages.manifestOf(draft.path(base)).scripts ?? {}).join("\n")
  const isFolder = (name: string): boolean => name !== "" && FileTree.isDirectory(draft.path(base, name))
  const sources = /\bnetlify-lambda build +([\w./ -]+)/.exec(scripts)?.[1]?.split(" ").find(isFolder)
  // The directory can also be set in Netlify's dashboard.
  const usual = ["netlify/functions", "functions"].find(isFolder) ?? "netlify/functions"
  if ((sources ?? declared) === undefined && usual === "functions") {
    draft.note(usual, "is taken for the functions directory, because the project names none")
  }
  const directory = Path.posix.join(base, sources ?? declared ?? usual).replace(/\/$/, "")
  for (const settings of [config["functions"], ...Object.values(Config.table(config["functions"]))]) {
    draft.include(Config.texts(Config.at(settings, "included_files")).map((glob) => Path.posix.join(base, glob)))
  }
  if (declared !== undefined && !FileTree.isDirectory(draft.path(directory))) {
    draft.note(file, `the functions directory ${directory} does not exist. Build it and run \`shoal init\` again`)
  }
  const found = new Set<string>()
  for (const path of draft.glob(`${directory}/{*,*/*}`)) {
    const [first = "", second] = path.slice(directory.length + 1).split("/")
    const name = second === undefined ? Path.parse(first).name : first
    if ((second !== undefined && ![name, "index", "main"].includes(Path.parse(second).name)) || found.has(name)) {
      continue
    }
    if (/\.(?:go|rs|zip)$/.test(path)) draft.note(path, "is left out, because it is not JavaScript or TypeScript")
    if (draft.findModule(path) !== path || /\.d\.\w+$|\/main\.\w+$/.test(`/${second ?? ""}`)) continue
    found.add(name)
    addFunction(draft, name, path, Config.at(config, "functions", name))
  }
}

const addRedirect = (draft: Draft, rule: Config.Table): void => {
  const [from = "", to = "", status = "301"] = [rule["from"], rule["to"], rule["status"]].map(Config.text)
  const conditions = [...Config.entries(rule["conditions"]), ...Config.entries(rule["query"])]
  if (conditions.some(([name]) => /^(?:role|cookie)$/i.test(name))) {
    return draft.block(`the rule for ${from} in ${file} depends on a role or a cookie, which is not supported`)
  }
  const words = [from, to, status + (rule["force"] === true ? "!" : ""), ...conditions.map(([name]) => `${name}=...`)]
  draft.redirect(
    `${file}: redirects`,
    words.map((word, at) => at < 2 ? word.replace(/^(?!\/|https?:)/, "/") : word).join(" ")
  )
}

/** The deploy reads these files in the published directory, so only the project's own rules are copied. */
const checkRuleFiles = (draft: Draft, base: string): void => {
  const folders = new Set([base, draft.fields.static ?? base, "public", "static"])
  for (const path of [...folders].flatMap((folder) => draft.glob(Path.posix.join(folder, "_{redirects,headers}")))) {
    const lines = SitePattern.linesOf(Config.readText(draft.path(path))).map(([, line]) => line)
    if (lines.some((line) => /\s(?:role|cookie)=|^basic-auth\s*:/i.test(line))) {
      draft.block(`${path} restricts access by a role, a cookie or a password, which is not supported`)
    } else if (Path.dirname(path) === base && draft.fields.static !== base) {
      if (path.endsWith("_headers")) draft.note(path, "is not applied, because it is outside the published directory")
      else for (const line of lines) draft.redirect(path, line.replace(/\s+/g, " "))
    }
  }
}

export const translate = (draft: Draft, marker: string): void => {
  const written = marker === file ? Config.read(draft.path(file)) : {}
  const build = { ...Config.table(written["build"]), ...Config.table(Config.at(written, "context", "production")) }
  const base = Path.posix.join(".", Config.text(build["base"]) ?? ".").replace(/\/$/, "")
  const publish = Config.text(build["publish"]) ?? (draft.glob(`${base}/*.html`).length > 0 ? "." : undefined)
  const isSource = draft.glob(`${base}/vite.config.*`).length > 0 && build["publish"] === undefined
  if (publish !== undefined) draft.publish(file, Path.posix.join(base, isSource ? "dist" : publish))
  else if (draft.glob(`${base}/{public,dist,build}/index.html`).length > 0) {
    draft.note(file, `names no directory to publish. To serve a site, set "static"`)
  }
  addFunctions(draft, base, { ...written, build })
  const edge = Config.text(build["edge_functions"]) ?? "netlify/edge-functions"
  const guards = [...draft.glob(Path.posix.join(base, edge, "*")), ...draft.glob(Path.posix.join(base, edge, "*/*"))]
  if (guards.length > 0 || Config.isSet(written["edge_functions"])) {
    draft.block(`Shoal does not run edge functions, which may check access: ${guards.slice(0, 5).join(", ") || file}`)
  }
  checkRuleFiles(draft, base)
  for (const rule of Config.list(written["redirects"])) addRedirect(draft, Config.table(rule))
  for (const { for: path, values } of Config.list(written["headers"]).map(Config.table)) {
    for (const [name, value] of Config.entries(values)) {
      draft.header(`${file}: headers`, Config.text(path) ?? "", name, Config.texts(value).join(", "))
    }
  }
  const pages = draft.fields.static === undefined ? [] : draft.glob(`${draft.fields.static}/{*,*/*}.html`).slice(0, 200)
  const form = pages.find((page) =>
    /<form\b[^>]*\s(?:data-)?netlify\b/.test(FileTree.read(draft.path(page)).toString())
  )
  if (form !== undefined) draft.note(form, "its form uses Netlify Forms, so it needs a handler of its own")
  if (build["command"]) draft.note(file, `run \`${Config.text(build["command"])}\` yourself before each deploy`)
  draft.skipOthers(`${file}: build`, build, "base publish functions edge_functions command")
  draft.skipOthers(file, written, "build functions edge_functions redirects headers dev")
}
