/** Applies the compiled modules and import resolutions that were prepared at deploy time. An app that needs neither
 * runs without hooks. */
import * as Fs from "node:fs"
import * as Module from "node:module"
import * as Path from "node:path"
import process from "node:process"
import { pathToFileURL } from "node:url"
import type { Launch } from "../../../contract/Launch.ts"

const withoutQuery = (url: string): string => url.replace(/[?#].*/, "")

export const install = (root: string, launch: Launch): Module.ModuleHooks | undefined => {
  const urlOf = (path: string): string => pathToFileURL(Path.join(root, path)).href
  const byUrl = <A>(byPath: Readonly<Record<string, A>> = {}): ReadonlyMap<string, A> =>
    new Map(Object.entries(byPath).map(([path, value]) => [urlOf(path), value]))
  const modules = byUrl(launch.modules)
  const resolutions = byUrl(launch.resolutions)
  if (modules.size + resolutions.size === 0) return undefined
  process.setSourceMapsEnabled(true)
  return Module.registerHooks({
    resolve: (specifier, context, next) => {
      const target = resolutions.get(withoutQuery(context.parentURL ?? ""))?.[specifier]
      return typeof target === "string" ? { url: urlOf(target), shortCircuit: true } : next(specifier, context)
    },
    load: (url, context, next) => {
      const compiled = modules.get(withoutQuery(url))
      if (compiled === undefined) return next(url, context)
      const source = Fs.readFileSync(Path.join(root, compiled.file), "utf8")
      return { format: compiled.format, source, shortCircuit: true }
    }
  })
}
