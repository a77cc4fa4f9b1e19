/** Finds files of this package that run as a program of their own, also when this code was bundled into somebody's program.
 *
 * Boundary: a bundle does not contain them, so they are taken from the package as it is installed beside the bundle. */
import * as Fs from "node:fs"
import * as Module from "node:module"
import * as Path from "node:path"
import process from "node:process"
import { pathToFileURL } from "node:url"

/** Where bundled code may run: `import.meta.url` is empty in CommonJS. */
const places = (own: URL | undefined): ReadonlyArray<string> =>
  [own?.href, process.argv[1] === undefined ? undefined : pathToFileURL(process.argv[1]).href]
    .filter((place) => place !== undefined)
    .concat(pathToFileURL(`${process.cwd()}/`).href)

/** The same file of the package `shoal` that a program at `place` would import. */
const installed = (place: string, name: string): URL | undefined => {
  try {
    const manifest = Module.createRequire(place).resolve("shoal/package.json")
    const { exports }: { readonly exports: Readonly<Record<string, string | { readonly default: string }>> } = JSON
      .parse(
        Fs.readFileSync(manifest, "utf8")
      )
    const library = exports["."] ?? ""
    const main = typeof library === "string" ? library : library.default
    const file = Path.join(Path.dirname(manifest), Path.dirname(main), `${name}${Path.extname(main)}`)
    return Fs.existsSync(file) ? pathToFileURL(file) : undefined
  } catch {
    return undefined // none is installed there
  }
}

/** The file that `beside` names beside its source; `name` is the same one below the sources, without extension. */
export const find = (name: string, beside: () => URL): URL => {
  let own: URL | undefined
  try {
    own = beside()
    if (Fs.existsSync(own)) return own
  } catch {
    // CommonJS
  }
  for (const place of places(own)) {
    const found = installed(place, name)
    if (found !== undefined) return found
  }
  throw new Error(
    `cannot find the entry point ${name}.js because shoal was bundled; leave shoal out of the bundle ` +
      "(esbuild: --external:shoal, rolldown: external: [\"shoal\"]) and install it next to the bundle"
  )
}
