/** Translates the Functions of a Cloudflare Pages project. */
import * as Path from "node:path"
import * as Code from "../../bundler/Code.ts"
import * as FileTree from "../../bundler/FileTree.ts"
import * as Routing from "../../bundler/Routing.ts"
import * as Secrets from "../../contract/options/Secrets.ts"
import type { Draft } from "./Draft.ts"
import * as WranglerScripts from "./WranglerScripts.ts"

const routePathOf = (file: string): string =>
  file.replace(/^functions|\.\w+$/g, "").replace(/\/index$/, "").replace(/\[\[(.+?)\]\]/g, ":$1*")
    .replace(/\[(.+?)\]/g, ":$1") || "/"

const addFunction = (draft: Draft, file: string): void => {
  const { names } = Code.read(draft.path(file))
  if (names.includes("*")) draft.note("broken", file, "the handlers that it re-exports get no route")
  for (const name of names) {
    const method = /^onRequest(\w*)$/.exec(name)?.[1]?.toUpperCase()
    if (method === undefined || (method !== "" && !Routing.methods.some((each) => each === method))) continue
    const handler = { file, export: name, type: "cloudflare", overridesFiles: true } as const
    draft.route(file, { ...method !== "" && { method }, path: routePathOf(file), ...handler })
  }
}

export const findWorkers = (draft: Draft): ReadonlyArray<string> => draft.glob("{,*/}_worker.js{,/index.js}")

/** Returns the directories that the strongest evidence names. */
const findCandidates = (draft: Draft): ReadonlyArray<string> => {
  const commands = WranglerScripts.readPages(draft)
  const evidence = [
    [draft.site ?? []].flat(),
    commands.flatMap(({ isDeploy, site }) => isDeploy ? site ?? [] : []),
    // A development server may run on the sources.
    commands.flatMap(({ site }) => site === "." ? [] : site ?? []),
    findWorkers(draft).flatMap((file) => /^(?!src\/)(.+)\/_worker\.js/.exec(file)?.[1] ?? []),
    ["public", "dist"].filter((folder) => draft.hasFile(`${folder}/index.html`)).slice(0, 1)
  ]
  return [...new Set(evidence.find((found) => found.length > 0))]
}

const askForSite = (draft: Draft, problem: string): undefined =>
  draft.block(`${problem}. Name the directory to publish with \`shoal init --force --site DIRECTORY\``)

/** Without a configuration file, only Cloudflare's dashboard knows the directory to publish. */
export const findSite = (draft: Draft, field = "static"): void => {
  const [site, ...others] = findCandidates(draft)
  if (others.length > 0) return askForSite(draft, `the site may be ${[site, ...others].join(" or ")}`)
  if (site !== undefined) return draft.publish("functions", site)
  if (!draft.hasFile("index.html") && draft.findModule("_worker.js") === undefined) {
    return draft.note("todo", "functions", `found no directory to publish. To serve a site, set "${field}"`)
  }

  // The root also holds everything private, so it is published only if nothing else could be the site.
  const [rival] = draft.glob("{{build,out,output,site,_site,www}/index.html,vite.config.*}")
  if (rival !== undefined || "build" in WranglerScripts.scriptsOf(draft)) {
    return askForSite(draft, `the project has ${rival ?? "a build script"}, so its root may not be the site`)
  }
  draft.publish("functions", ".")
  draft.note(
    "todo",
    "function.json",
    `the whole project is the site. List any files that must not be served under "private"`
  )
}

const storage: Readonly<Record<string, readonly [kind: string, declare: (name: string) => string]>> = {
  "--d1": ["a D1 database", (name) => `d1_databases = [{ binding = "${name}", database_name = "NAME" }]`],
  "--r2": ["an R2 bucket", (name) => `r2_buckets = [{ binding = "${name}", bucket_name = "NAME" }]`],
  "--do": ["a Durable Object", () => "its binding"]
}

/** Adds the bindings that only `wrangler pages dev` is told about. */
export const addScriptBindings = (draft: Draft): void => {
  for (const { file, flags } of WranglerScripts.readPages(draft)) {
    for (const [flag, value] of flags) {
      const name = value.replace(/=.*/s, "")
      const [kind, declare] = storage[flag] ?? []
      const isKv = flag === "--kv" || flag === "-k"
      if ((kind === undefined && !isKv) || !Secrets.isName(name) || draft.variables.explained.has(name)) continue

      draft.variables.explained.add(name)
      const { kv = [] } = draft.fields
      if (isKv) draft.fields.kv = Array.isArray(kv) ? [...kv, name] : Object.assign({}, kv, { [name]: true })
      else {
        const remedy = `Add ${declare?.(name)} to wrangler.toml, and run \`shoal init --force\``
        draft.note("broken", file, `${name} is ${kind} that the project does not declare. ${remedy}`)
      }
    }
  }
}

/** Without a 404 page, Pages takes a site for a single-page app. */
export const addFallback = (draft: Draft): void => {
  const { static: site } = draft.fields
  if (site === undefined || draft.hasFile(`${site}/404.html`)) return
  draft.fields.spa = true
  if (!FileTree.isDirectory(draft.path(site))) {
    draft.note("todo", "function.json", `remove "spa" if the build makes a 404.html`)
  }
}

export const addFunctions = (draft: Draft): void => {
  const { static: site = "." } = draft.fields
  for (const file of draft.glob(`${site}/_routes.json`)) {
    draft.note("changed", file, "is not applied, so the functions also get the requests that it excludes")
  }
  draft.hide(["functions", "_routes.json", "_worker.js/"].map((name) => `${site}/${name}`))
  // This module replaces the directory of functions.
  const worker = draft.findModule(site, "_worker.js")
  // A build may copy it into the site.
  const [stray] = worker === undefined && draft.blockers.length === 0 ? findWorkers(draft) : []
  if (stray !== undefined && (draft.glob("functions/**").length === 0 || !FileTree.isDirectory(draft.path(site)))) {
    draft.block(`${stray} may check access, but is not in ${site}. Build the site, and run \`shoal init --force\``)
  }
  if (worker !== undefined) {
    return draft.route(worker, { path: "/*", file: worker, type: "cloudflare", overridesFiles: true })
  }
  for (const file of draft.glob("functions/**/*.{js,mjs,jsx,ts,tsx}")) {
    if (Path.parse(file).name === "_middleware") {
      draft.workerdNeeds.add("Pages middleware")
      draft.block(`Shoal does not run the middleware in ${file}`)
    } else addFunction(draft, file)
  }
}
