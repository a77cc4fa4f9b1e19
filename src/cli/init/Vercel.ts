/** Translates a Vercel project: the functions in `api`, and `vercel.json`. */
import * as Code from "../../platform/bundler/Code.ts"
import * as Entry from "../../platform/bundler/Entry.ts"
import * as FileTree from "../../platform/bundler/FileTree.ts"
import * as Packages from "../../platform/bundler/Packages.ts"
import * as Routing from "../../platform/bundler/Routing.ts"
import * as Config from "./Config.ts"
import type { Draft } from "./Draft.ts"

/** The package that identifies a site generator, its output, and whether Vercel gives it a single-page fallback. */
const presets = [
  ["react-scripts", "build", true],
  ["@vue/cli-service", "dist", true],
  ["@docusaurus/core", "build", false],
  ["@11ty/eleventy", "_site", false],
  ["gatsby", "public", false],
  ["astro", "dist", false],
  ["parcel", "dist", false],
  ["vite", "dist", false]
] as const
const servers = ["next", "nuxt", "@sveltejs/kit", "@remix-run/node", "@react-router/dev"]
const backends = ["express", "hono", "fastify", "koa", "elysia", "h3", "@nestjs/core"]

const isModule = (file: string): boolean => Entry.sources.some((end) => file.endsWith(end)) && !/\.d\.\w+$/.test(file)

const routePathOf = (file: string): string =>
  `/${file}`.replace(/\.\w+$/, "").replace(/\/index$/, "").replace(/\[\[\.\.\.(.+?)\]\]/g, ":$1*")
    .replace(/\[\.\.\.(.+?)\]/g, ":$1+").replace(/\[(.+?)\]/g, ":$1") || "/"

/** `built` is the name that the function has on Vercel, if `file` is its source. */
const addFunction = (draft: Draft, file: string, built = file): void => {
  if (!isModule(file)) {
    if (!/\.(?:py|go|rb|php|rs)$/.test(file)) return
    draft.excluded.push(file.replace(/[[\]]/g, "?"))
    return draft.note(file, "is left out, because only JavaScript and TypeScript handlers can share a function")
  }
  const { names, text, valueOf } = Code.read(draft.path(file))
  const isHandler = names.some((name) => ["default", "*", "fetch", ...Routing.methods].includes(name))
  if (!isHandler && !/\.listen\(/.test(text)) return draft.note(file, "exports no handler, so it gets no route")
  draft.route(file, { path: routePathOf(built), file, type: "vercel" })
  draft.raise(
    file,
    "timeoutMs",
    Config.at(valueOf("config"), "maxDuration") ?? valueOf("maxDuration")
  )
}

interface Pattern {
  readonly path: string
  /** The placeholder for each group, by its number and by any name. */
  readonly groups: ReadonlyMap<string, string>
}

/** Converts a source that uses only whole segments and a final wildcard. */
const patternOf = (source: string): Pattern | undefined => {
  const groups = new Map<string, string>()
  let count = 0
  const capture = (name: string | undefined, isRest: boolean): string => {
    const placeholder = isRest ? ":splat" : `:${name?.replace(/^_+/, "") ?? `part${count + 1}`}`
    groups.set(`${++count}`, placeholder).set(name ?? `${count}`, placeholder)
    return isRest ? "*" : placeholder
  }
  const path = source.replace(/^\^|\$$/g, "").replaceAll("\\/", "/").replace(/^(?!\/)/, "/").replace(/\/\?$/, "")
    .replace(
      /(?<=\/)(?::(\w+)(?:\(\[\^\/\][+*]\))?|\((?:\?<(\w+)>)?\[\^\/\][+*]\))(?=\/|$|\\?\.\w+$)/g,
      (_, name?: string, group?: string) => capture(name ?? group, false)
    )
    .replace(
      /(?::(\w+)(?:[*+]|\(\.[*+]\)\*?)|\((?:\?<(\w+)>)?\.[*+]\)\??|\.\*)(?=(?:\\?\.\w+)?$)/,
      (_, name?: string, group?: string) => capture(name ?? group, true)
    ).replaceAll("\\.", ".") || "/"
  return /[\s()[\]{}|?+\\^$]/.test(path) ? undefined : { path, groups }
}

/** Converts a destination. One that names a function's file becomes the function's path. */
const targetOf = (draft: Draft, destination: string, { groups }: Pattern, isRewrite: boolean): string => {
  const used = new Set<string>()
  const filled = destination.replace(/\$(\w+)|:([A-Za-z_]\w*)[*+]?/g, (whole, first?: string, second?: string) => {
    const placeholder = groups.get(first ?? second ?? "")
    if (placeholder !== undefined) used.add(placeholder)
    return placeholder ?? whole
  })
  if (/^https?:/.test(filled)) return filled
  const [path = "", query = ""] = filled.replace(/^\.?\/?/, "/").split(/\?(.*)/s)
  const route = draft.routes.find((each) =>
    [path, `${path}/`].includes(`/${each.file}`) || each.path === routePathOf(path.slice(1))
  )
  if (!isRewrite || route?.path === undefined) {
    // In `/api/$1.js`, the placeholder completes the name of a function's file.
    const folder = /^(\/[^:]*):.*\.[mc]?[jt]s$/.exec(path)?.[1]
    const isFunction = isRewrite && folder !== undefined &&
      draft.routes.some((each) => `/${each.file}`.startsWith(folder) && each.file?.endsWith(path.replace(/.*\./, ".")))
    return (isFunction ? path.replace(/\.\w+$/, "") : path) + (query === "" ? "" : `?${query}`)
  }
  // Vercel passes named parameters in the query, unless the destination uses one.
  const passed = used.size > 0 ? [] : [...groups].filter(([name]) => !/^\d+$/.test(name)).map((pair) => pair.join("="))
  const all = [query, ...passed].filter((each) => each !== "").join("&")
  const own = /^\/.*\[/.test(path)
    ? route.path.replace(/:([\w-]+)[*+]?/g, (_, name: string) => new URLSearchParams(all).get(name) ?? name)
    : route.path
  return all === "" ? own : `${own}?${all}`
}

/** Returns the pattern of a rule, or lists the rule. */
const readRule = (draft: Draft, source: string, rule: Config.Table, isRewrite = false): Pattern | undefined => {
  const text = Config.text(rule["source"] ?? rule["src"]) ?? ""
  if (rule["has"] ?? rule["missing"]) {
    // A condition on a cookie or a header is how a project keeps visitors out.
    const isGuard = /"(?:cookie|header)"/.test(JSON.stringify([rule["has"], rule["missing"]])) &&
      !source.endsWith("headers")
    if (isGuard) {
      draft.block(`the rule for ${text} in ${source} depends on a cookie or a header, and may restrict access`)
    }
    return draft.note(source, `the rule for ${text} is left out, because conditions are not supported`)
  }
  const general = isRewrite ? text.replace(/^\/(?::\w+)?\(\(\?!.*\)\.[*+]\)$/, "/(.*)") : text
  if (general !== text) draft.note(source, `the rule for ${text} now applies to every path that has no file or route`)
  return patternOf(general) ?? draft.note(source, `the rule for ${text} is left out: use :name and a final *`)
}

const addHeaders = (
  draft: Draft,
  source: string,
  { path }: Pattern,
  fields: ReadonlyArray<readonly [unknown, unknown]>
) => {
  for (const [name, value] of fields) draft.header(source, path, Config.text(name) ?? "", Config.text(value) ?? "")
}

/** The older `routes` apply before the files and functions, until `"handle": "filesystem"`. */
const addRoutes = (draft: Draft, source: string, rules: ReadonlyArray<Config.Table>): void => {
  const { static: directory = "." } = draft.fields
  let force = "!"
  for (const rule of rules) {
    if (rule["handle"] !== undefined) force = ""
    const { Location, location = Location, ...headers } = Config.table(rule["headers"])
    const [status = "200", destination] = [rule["status"], location ?? rule["dest"]].map(Config.text)
    const pattern = rule["handle"] === undefined ? readRule(draft, source, rule) : undefined
    if (/^40[134]$/.test(status) && force !== "" && (pattern === undefined || status !== "404")) {
      draft.block(`the rule for ${Config.text(rule["src"])} in ${source} refuses requests, and is not supported`)
    } else if (pattern !== undefined) {
      addHeaders(draft, source, pattern, Object.entries(headers))
      if (rule["methods"] !== undefined) draft.note(source, `the rule for ${pattern.path} now applies to every method`)
      if (destination === undefined && status === "200") continue
      const target = targetOf(draft, destination ?? "/404.html", pattern, location === undefined)
      // With `builds`, a destination names a file by its path in the project.
      const local = target.startsWith(`/${directory}/`) ? target.slice(directory.length + 1) : target
      draft.redirect(source, `${pattern.path} ${local} ${status}${force}`)
    }
  }
}

const addRules = (draft: Draft, file: string, config: Config.Table): void => {
  const rulesOf = (name: string): ReadonlyArray<Config.Table> => Config.list(config[name]).map(Config.table)
  for (const rule of rulesOf("headers")) {
    const pattern = readRule(draft, `${file}: headers`, rule)
    const fields = Config.list(rule["headers"]).map((each) =>
      [Config.at(each, "key"), Config.at(each, "value")] as const
    )
    if (pattern !== undefined) addHeaders(draft, `${file}: headers`, pattern, fields)
  }
  for (const name of ["redirects", "rewrites"]) {
    for (const rule of rulesOf(name)) {
      const [source, isRewrite] = [`${file}: ${name}`, name === "rewrites"]
      const pattern = readRule(draft, source, rule, isRewrite)
      if (pattern === undefined) continue
      const status = isRewrite
        ? "200"
        : `${Config.text(rule["statusCode"]) ?? (rule["permanent"] === false ? 307 : 308)}!`
      const target = targetOf(draft, Config.text(rule["destination"]) ?? "", pattern, isRewrite)
      draft.redirect(source, `${pattern.path} ${target} ${status}`)
    }
  }
  addRoutes(draft, `${file}: routes`, rulesOf("routes"))
}

/** With `builds`, Vercel deploys only what they list. */
const addBuilds = (draft: Draft, source: string, builds: ReadonlyArray<unknown>): void => {
  const folders = new Set<string>()
  for (const build of builds) {
    const [glob = "", use = ""] = ["src", "use"].map((key) => Config.text(Config.at(build, key))?.replace(/^\.?\//, ""))
    if (/^@(?:vercel|now)\/node(?:@|-server|$)/.test(use)) {
      const files = draft.glob(glob).filter((file) => !/(?:^|\/)_/.test(file) && draft.findModule(file) === file)
      const unbuilt = files.length === 0 ? draft.findSource(source, glob) : undefined
      if (unbuilt !== undefined) addFunction(draft, unbuilt, glob)
      else if (files.length === 0) {
        draft.note(source, `${glob} matches no module. Build it and run \`shoal init\` again`)
      }
      for (const file of files) addFunction(draft, file)
    } else if (use.endsWith("/static")) folders.add(/^[^*{]+(?=\/)/.exec(glob)?.[0] ?? ".")
    else if (use.endsWith("/static-build")) {
      folders.add(glob.replace(/[^/]*$/, "") + (Config.text(Config.at(build, "config", "distDir")) ?? "dist"))
    } else draft.note(source, `${glob} is left out, because it uses ${use}`)
  }
  const [only = ".", ...others] = folders
  if (folders.size > 0) draft.publish(source, others.length === 0 ? only : ".")
  draft.include(builds.flatMap((build) => Config.texts(Config.at(build, "config", "includeFiles"))))
  if (draft.fields.static === ".") draft.note(source, "the whole project is public, apart from its server code")
}

/** Vercel finds a server framework's app by the name of its file, and ignores the start script. */
const addApp = (draft: Draft): void => {
  const { dependencies, devDependencies } = Packages.manifestOf(draft.directory)
  if ([...servers, ...presets.map(([name]) => name)].some((name) => name in { ...dependencies, ...devDependencies })) {
    return
  }
  const usesFramework = (file: string): boolean =>
    Code.reachedFrom([draft.path(file)]).some(({ packages }) => packages.some((name) => backends.includes(name)))
  const isApp = (file: string): boolean => {
    const { names, text } = Code.read(draft.path(file))
    return (names.includes("default") || /\.listen\(/.test(text)) && usesFramework(file)
  }
  const file = ["index", "server", "app", "src/index", "src/server", "src/main", "src/app"]
    .flatMap((name) => draft.glob(`${name}.{js,mjs,cjs,ts,mts}`)).find(isApp)
  if (file !== undefined) draft.route(file, { path: "/*", file, type: "vercel" })
}

const addSite = (draft: Draft, file: string, config: Config.Table): void => {
  const { dependencies, devDependencies } = Packages.manifestOf(draft.directory)
  const uses = (name: string): boolean =>
    config["framework"] !== null && name in { ...dependencies, ...devDependencies }
  const server = servers.find(uses)
  if (server !== undefined) {
    return draft.routes.length === 0
      ? undefined
      : draft.note("package.json", `the ${server} app needs a function of its own`)
  }
  const [, preset, isSpa] = presets.find(([name]) => uses(name)) ?? []
  const own = FileTree.isDirectory(draft.path("public")) ? "public" : draft.glob("*.html").length > 0 ? "." : undefined
  const hasApp = draft.routes.length === 0 && preset === undefined && own === "public" && Entry.findIn(draft.directory)
  const directory = Config.text(config["outputDirectory"]) ?? preset ?? (hasApp ? undefined : own)
  if (directory !== undefined) draft.publish(file, directory)
  if (isSpa === true) draft.fields.spa = true
}

export const translate = (draft: Draft, marker: string, evaluated?: Config.Table): void => {
  const file = marker.includes(".") ? marker : "vercel.json"
  const config = evaluated ?? (file === marker ? Config.read(draft.path(file)) : {})
  if (Config.isSet(config["builds"])) addBuilds(draft, `${file}: builds`, Config.list(config["builds"]))
  else {
    for (const each of draft.glob("api/**")) if (!/\/[_.]/.test(each)) addFunction(draft, each)
    if (draft.routes.length === 0 && config["framework"] !== null && config["outputDirectory"] === undefined) {
      addApp(draft)
    }
    addSite(draft, file, config)
  }
  // A framework runs its own middleware.
  const isOwn = draft.routes.length > 0 || draft.fields.static !== undefined
  for (const each of isOwn ? draft.glob("{,src/}middleware.{js,mjs,ts}") : []) {
    const { names } = Code.read(draft.path(each))
    if (names.some((name) => /^(?:default|middleware|\*)$/.test(name))) {
      draft.block(`Shoal does not run the middleware in ${each}`)
    }
  }
  addRules(draft, file, config)
  for (const [name, value] of Config.entries(config["env"])) {
    draft.variable(`${file}: env`, name, Config.text(value)?.startsWith("@") === true ? undefined : Config.text(value))
  }
  for (const [glob, settings] of Config.entries(config["functions"])) {
    draft.raise(file, "timeoutMs", Config.at(settings, "maxDuration"))
    draft.raise(file, "memoryMb", Config.at(settings, "memory"))
    draft.include(Config.texts(Config.at(settings, "includeFiles")))
    draft.skipOthers(`${file}: functions.${glob}`, settings, "maxDuration memory includeFiles")
  }
  for (const { path, schedule } of Config.list(config["crons"]).map(Config.table)) {
    const [cron = "", target = "/"] = [schedule, path].map(Config.text)
    if (draft.checkCron(`${file}: crons`, cron)) draft.schedules.push({ cron, path: target })
    if (draft.routes.length === 0) {
      draft.note(`${file}: crons`, `${target} is called with POST, and without CRON_SECRET`)
    }
  }
  for (const each of draft.glob(".vercelignore")) {
    const lines = Config.readText(draft.path(each)).split(/[\r\n]+/).map((line) => line.trim())
    const patterns = lines.filter((line) => !/^(?:#|$|\/?node_modules\b)/.test(line))
    if (draft.fields.static !== ".") continue
    if (patterns.some((line) => line.startsWith("!"))) {
      draft.block(`${each} keeps files private with patterns that are not supported`)
    } else {draft.excluded.push(...patterns.map((line) =>
        line.replace(/\/$/, "").replace(/^(?!.*\/)/, "**/").replace(/^\//, "")
      ))}
  }
  const known =
    "$schema version name framework outputDirectory builds headers redirects rewrites routes env functions crons"
  draft.skipOthers(file, config, `${known} devCommand`)
}
