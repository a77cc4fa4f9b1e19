/** Locates Shoal's process and worker entry points. If an application bundles Shoal, the bundle does not include these
 * files, so they are loaded from the installed package instead. */
import * as Fs from "node:fs"
import * as Module from "node:module"
import * as Path from "node:path"
import process from "node:process"
import { pathToFileURL } from "node:url"
import * as EntryPoint from "./EntryPoint.ts"

/** Converts a path under `src` to its path in the built package: `runtime/gateway` becomes `gateway`. Entry points have
 * the same path in every release. */
export const builtPath = (path: string): string =>
  path.replace(/^platform\/(jobs|kv)\/database\//, "node/$1/").replace(/^(?:library|platform|runtime)\//, "")

/** The locations to resolve the package from. `import.meta.url` alone is not enough, since CommonJS bundles lack it. */
const searchRoots = (own: URL | undefined): ReadonlyArray<string> =>
  [own?.href, process.argv[1] === undefined ? undefined : pathToFileURL(process.argv[1]).href]
    .filter((place) => place !== undefined)
    .concat(pathToFileURL(`${process.cwd()}/`).href)

/** Resolves the `shoal` package starting from `place`, and looks for the file in that package. */
const findInstalled = (place: string, name: string): URL | undefined => {
  try {
    const manifest = Module.createRequire(place).resolve("shoal/package.json")
    const { exports }: { readonly exports: Readonly<Record<string, string | { readonly default: string }>> } = JSON
      .parse(
        Fs.readFileSync(manifest, "utf8")
      )
    const library = exports["."] ?? ""
    const main = typeof library === "string" ? library : library.default
    const path = main.endsWith(".ts") ? `${name}.ts` : `${builtPath(name)}.js`
    const file = Path.join(Path.dirname(manifest), Path.dirname(main), path)
    return Fs.existsSync(file) ? pathToFileURL(file) : undefined
  } catch {
    return undefined // not installed here
  }
}

/** Returns the URL from `beside` if that file exists, or the URL of the installed copy otherwise. `name` is the path
 * under `src`, without an extension. */
export const find = (name: string, beside: () => URL): URL => {
  let own: URL | undefined
  try {
    own = beside()
    if (Fs.existsSync(own)) return EntryPoint.url(own)
  } catch {
    // CommonJS bundles have no `import.meta.url`.
  }
  for (const place of searchRoots(own)) {
    const found = findInstalled(place, name)
    if (found !== undefined) return found
  }
  throw new Error(
    `cannot find the entry point ${builtPath(name)}.js because shoal was bundled; leave shoal out of the bundle ` +
      "(esbuild: --external:shoal, rolldown: external: [\"shoal\"]) and install it next to the bundle"
  )
}
