/** Translates the Functions of a Cloudflare Pages project. */
import * as Path from "node:path"
import * as Code from "../../platform/bundler/Code.ts"
import * as FileTree from "../../platform/bundler/FileTree.ts"
import * as Routing from "../../platform/bundler/Routing.ts"
import type { Draft } from "./Draft.ts"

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

/** Without a configuration file, only Cloudflare's dashboard knows the directory to publish. */
export const findSite = (draft: Draft, field = "static"): void => {
  const [page] = ["public", "dist", "."].flatMap((folder) => draft.glob(`${folder}/index.html`))
  if (page === undefined) {
    draft.note("todo", "functions", `found no directory to publish. To serve a site, set "${field}"`)
  } else draft.publish("functions", Path.dirname(page))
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
  draft.hide(["functions", "_routes.json"].map((name) => `${site}/${name}`))
  // This module replaces the directory of functions.
  const worker = draft.findModule(site, "_worker.js")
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
