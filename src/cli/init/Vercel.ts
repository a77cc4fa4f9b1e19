/** Translates a Vercel project: the functions in `api`, and `vercel.json`. */
import * as Path from "node:path/posix"
import * as Code from "../../bundler/Code.ts"
import * as Entry from "../../bundler/Entry.ts"
import * as FileTree from "../../bundler/FileTree.ts"
import * as Packages from "../../bundler/Packages.ts"
import * as Routing from "../../bundler/Routing.ts"
import * as Access from "./Access.ts"
import * as Config from "./Config.ts"
import type { Draft } from "./Draft.ts"
import { asServer } from "./Notes.ts"
import { because, type Setting } from "./Setting.ts"
import * as VercelIgnore from "./VercelIgnore.ts"
import * as VercelRules from "./VercelRules.ts"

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
/** The files by which Vercel recognizes Hugo, Jekyll and Zola, which have no package. */
const generatorSettings = "{hugo.{toml,yaml,json},config.{toml,yaml},_config.yml}"
const servers = ["next", "nuxt", "@sveltejs/kit", "@remix-run/node", "@react-router/dev"]
const backends = ["express", "hono", "fastify", "koa", "elysia", "h3", "@nestjs/core"]

const otherLanguage = /\.(?:py|go|rb|php|rs)$/
/** Vercel does not serve these from a project's root. */
const toolFiles = [
  "package.json",
  "package-lock.json",
  "yarn.lock",
  "pnpm-lock.yaml",
  "bun.lock",
  "bun.lockb",
  "README.md"
]

const isModule = (file: string): boolean => Entry.sources.some((end) => file.endsWith(end)) && !/\.d\.\w+$/.test(file)

/** `built` is the name that the function has on Vercel, if `file` is its source. */
const addFunction = (draft: Draft, file: string, built = file): void => {
  if (built === file && isModule(file) && VercelIgnore.makeTest(draft)(file)) {
    return draft.drop(file, "gets no route, because .vercelignore lists it", "changed")
  }
  if (!isModule(file)) {
    if (!otherLanguage.test(file)) return
    return draft.drop(
      file,
      `is left out, because only JavaScript and TypeScript handlers can share a function. ${asServer}`
    )
  }
  const { names, text, valueOf } = Code.read(draft.path(file))
  const isHandler = names.some((name) => ["default", "*", "fetch", ...Routing.methods].includes(name))
  if (!isHandler && !/\.listen\(/.test(text)) {
    return draft.drop(file, "exports no handler, so it gets no route", "changed")
  }
  draft.route(file, { path: VercelRules.routePathOf(built), file, type: "vercel" })
  const exported = draft.ledger.open(file, { config: valueOf("config"), maxDuration: valueOf("maxDuration") })
  const config = exported.at("config")
  draft.raiseAll({ timeoutMs: config.at("maxDuration").or(exported.at("maxDuration")), memoryMb: config.at("memory") })
  config.ignore(because.runtime, "runtime")
}

/** Whether a deploy may run a server. It does so for an entry file that listens, even without a start script. */
const hasServer = (draft: Draft): boolean =>
  draft.keepsServer || draft.routes.length > 0 || draft.hasFile("Procfile") ||
  Entry.startScriptOf(draft.directory) !== undefined ||
  (Entry.findIn(draft.directory) ?? Entry.findNested(draft.directory)) !== undefined

/** With `builds`, Vercel deploys only what they list. */
const addBuilds = (draft: Draft, builds: Setting): void => {
  const globs: Array<string> = []
  for (const build of builds.list()) {
    const [glob = "", use = ""] = ["src", "use"].map((key) => build.at(key).text()?.replace(/^\.?\//, ""))
    if (/^@(?:vercel|now)\/node(?:@|-server|$)/.test(use)) {
      const files = draft.glob(glob).filter((file) => !/(?:^|\/)_/.test(file) && draft.findModule(file) === file)
      const unbuilt = files.length === 0 ? draft.findSource(build, glob) : undefined
      if (unbuilt !== undefined) addFunction(draft, unbuilt, glob)
      else if (files.length === 0) {
        draft.drop(build, `${glob} matches no module. Build it and run \`shoal init --force\``)
      }
      for (const file of files) addFunction(draft, file)
      draft.raiseAll({ timeoutMs: build.at("config", "maxDuration"), memoryMb: build.at("config", "memory") })
    } else if (use.endsWith("/static")) {
      if (/^[^!]/.test(glob)) globs.push(glob)
      else draft.drop(build, `"${glob}" is not a supported glob. List its files under "public"`)
    } else if (use.endsWith("/static-build")) {
      const output = Path.join(glob.replace(/[^/]*$/, ""), build.at("config", "distDir").text() ?? "dist")
      globs.push(Path.join(output, "**"))
    } else {
      draft.drop(build, `${glob} is left out, because it uses ${use}. ${asServer}`)
      draft.hide(draft.glob(glob))
    }
  }
  // A single directory becomes the root of the site. Beside routes, other files keep their paths in the project.
  const folder = draft.routes.length === 0 ? /^[^*{]+(?=\/)/ : /^[^*{]+(?=\/\*\*(?:\/\*)?$)/
  const [only, ...others] = new Set(globs.map((glob) => folder.exec(glob)?.[0] ?? "."))
  if (only !== undefined) draft.publish(builds, others.length === 0 ? only : ".")
  draft.fields.public = globs
  if (only === undefined && !hasServer(draft) && draft.hasFile("index.html")) {
    draft.block(
      `${builds.source} lists no static files, but without a Procfile, the project would be published as a site`
    )
  }
  for (const build of builds.list()) draft.include(build.at("config", "includeFiles"))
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

const addSite = (draft: Draft, config: Setting): void => {
  const { dependencies, devDependencies } = Packages.manifestOf(draft.directory)
  const uses = (name: string): boolean =>
    config.at("framework").raw !== null && name in { ...dependencies, ...devDependencies }
  const server = servers.find(uses)
  if (server !== undefined) {
    return draft.routes.length === 0
      ? undefined
      : draft.note("broken", "package.json", `the ${server} app needs a function of its own`)
  }
  const [, preset, isSpa] = presets.find(([name]) => uses(name)) ?? []
  const own = FileTree.isDirectory(draft.path("public")) ? "public" : draft.glob("*.html").length > 0 ? "." : undefined
  const hasApp = !draft.keepsServer && draft.routes.length === 0 && preset === undefined && own === "public" &&
    Entry.findIn(draft.directory)
  const directory = config.at("outputDirectory").text() ?? preset ?? (hasApp ? undefined : own)
  if (directory !== undefined) draft.publish(config, directory)
  if (draft.fields.static === ".") {
    const hasFunctions = draft.glob("api/**").some((file) => isModule(file) || otherLanguage.test(file))
    draft.hide([...hasFunctions ? ["api"] : [], ...toolFiles])
  }
  if (isSpa === true) draft.fields.spa = true
}

export const translate = (draft: Draft, marker: string, evaluated?: Config.Table): void => {
  const file = Path.extname(marker) !== "" ? marker : "vercel.json"
  const config = draft.ledger.open(file, evaluated ?? (file === marker ? Config.read(draft.path(file)) : {}))
  if (config.at("builds").isOn) addBuilds(draft, config.at("builds"))
  else {
    for (const each of draft.glob("api/**")) if (!/\/[_.]/.test(each)) addFunction(draft, each)
    if (draft.routes.length === 0 && config.at("framework").raw !== null && !config.at("outputDirectory").exists) {
      addApp(draft)
    }
    addSite(draft, config)
  }
  // Next.js runs its own middleware.
  const isOwn = draft.routes.length > 0 || draft.fields.static !== undefined ||
    (draft.keepsServer && !FileTree.isDirectory(draft.path(".next")))
  for (const each of isOwn ? draft.glob("{,src/}middleware.{js,mjs,ts}") : []) {
    const { names } = Code.read(draft.path(each))
    if (names.some((name) => /^(?:default|middleware|\*)$/.test(name))) {
      draft.block(`Shoal does not run the middleware in ${each}`)
    }
  }
  VercelRules.add(draft, config)
  for (const [name, setting] of config.at("env").entries()) {
    const value = Config.text(setting.use())
    draft.variables.add(`${file}: env`, name, value?.startsWith("@") === true ? undefined : value)
  }
  for (const settings of config.at("functions").children) {
    draft.raiseAll({ timeoutMs: settings.at("maxDuration"), memoryMb: settings.at("memory") })
    draft.include(settings.at("includeFiles"))
  }
  for (const job of config.at("crons").list()) {
    const [cron = "", path = "/"] = ["schedule", "path"].map((key) => job.at(key).text())
    if (draft.checkCron(job, cron)) draft.schedules.push({ cron, path })
    if (draft.routes.length === 0) draft.note("broken", job, `${path} is called with POST, and without CRON_SECRET`)
  }
  const { dependencies, devDependencies, scripts = {} } = Packages.manifestOf(draft.directory)
  const hasBuild = ["buildCommand", "framework"].some((key) => config.at(key).exists) ||
    Object.keys(scripts).some((name) => name.endsWith("build")) ||
    presets.some(([name]) => name in { ...dependencies, ...devDependencies }) ||
    draft.glob(generatorSettings).length > 0
  VercelIgnore.hideFiles(draft, { hasBuild })
  const hasInstaller = config.at("installCommand").exists ||
    Object.keys(scripts).some((name) => /^(?:(?:pre|post)?install|prepare)$/.test(name))
  if (hasServer(draft)) VercelIgnore.excludeFiles(draft, { hasBuild, hasInstaller })
  config.guard("routes redirects rewrites headers alias bulkRedirectsPath proxy")
  for (const rule of config.at("routes").list()) {
    const restriction = Access.restrictionIn(rule.except("headers has missing"))
    if (restriction !== undefined) draft.block(restriction)
  }
  draft.build(config.at("buildCommand"))
  config.ignore(because.label, "$schema version name")
  config.ignore("the project's dependencies show it", "framework")
  config.ignore(because.local, "devCommand")
  config.ignore(because.account, "scope github git ignoreCommand installCommand public")
}
