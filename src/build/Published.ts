/** The layout of the published package, and its package.json, which omits development fields. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as PackageFile from "../os/PackageFile.ts"
import * as Entries from "./Entries.ts"

export interface Manifest {
  readonly [key: string]: unknown
  readonly dependencies: Record<string, string>
  readonly peerDependencies: Record<string, string>
}

export const source = (root: string): Manifest =>
  JSON.parse(Fs.readFileSync(Path.join(root, "package.json"), "utf8")) as Manifest

/** The JSON Schemas of `function.json` and `shoal.json`, which have the same paths in the checkout and the package. */
export const jsonSchemas = ["docs/function.schema.json", "docs/project.schema.json"]

/** The source of the package's README. */
export const readme = "docs/package.md"

/** The files and directories that the package includes for readers. They may link only to each other. */
export const manual: ReadonlyArray<string> = ["CHANGELOG.md", "docs", "examples"]

/** Generates the README, whose links must be relative to the package root. */
export const readmeText = (root: string): string =>
  Fs.readFileSync(Path.join(root, readme), "utf8")
    .replace(/(?<=\]\()(?!https?:|#)[^)]+/g, (link) => Path.posix.join(Path.posix.dirname(readme), link))

/** The directory in `dist` that holds the checkout's own manifest and README during `npm pack`. */
export const saved = ".clone"

const kept = [
  "name",
  "version",
  "description",
  "license",
  "keywords",
  "type",
  "sideEffects",
  "engines",
  "dependencies",
  "peerDependencies",
  "peerDependenciesMeta"
]

/** `src/library/swim/Swim.ts` becomes `swim/Swim`. */
export const outputName = (file: string): string =>
  PackageFile.builtPath(Path.posix.relative("src", file)).replace(/(\.d)?\.[jt]s$/, "")

/** Returns the path under which an entry point is exported, such as `testing`, or `.` for the main one. */
export const subpath = (entry: string): string =>
  Path.posix.basename(Path.posix.dirname(outputName(entry)).replace("workflow/plain", "workflows"))

/** Translates a relative specifier in the source `file` for use in `folder`, a directory of the built package. */
export const specifier = (file: string, path: string, folder = Path.posix.dirname(outputName(file))): string => {
  const relative = Path.posix.relative(folder, outputName(Path.posix.join(Path.posix.dirname(file), path)))
  return `${relative.startsWith(".") ? "" : "./"}${relative}.js`
}

/** Writes a module that is not bundled to the place of its source `file` in the package, and returns the path. */
export const emit = (dist: string, file: string, extension: string, text: string): string => {
  const output = Path.join(dist, outputName(file) + extension)
  const imports = /(?<=(?:from |import\(|import )")\.[^"]+\.ts(?=")/g
  Fs.mkdirSync(Path.dirname(output), { recursive: true })
  Fs.writeFileSync(output, text.replace(imports, (path) => specifier(file, path)))
  return output
}

/** Lists the modules that an entry point exports, such as `Leader` from `src/library/cluster/Leader.ts`. */
export const modules = (root: string, entry: string): ReadonlyArray<readonly [name: string, file: string]> =>
  Array.from(
    Fs.readFileSync(Path.join(root, entry), "utf8").matchAll(/^export \* as (\w+) from "(.+)"$/gm),
    ([, name = "", file = ""]) => [name, Path.posix.join(Path.posix.dirname(entry), file)] as const
  )

/** Generates the manifest. `builtIn` is the location of the built files relative to the package root. */
export const manifestText = (root: string, builtIn: "." | "dist"): string => {
  const manifest = source(root)
  const built = builtIn === "." ? "." : `./${builtIn}`
  // Like Effect, export each module under its own path. TypeScript needs these paths to emit users' declarations, and
  // they avoid loading the whole package.
  const exports = Entries.library.flatMap((entry) => {
    const folder = subpath(entry)
    const path = folder === "." ? "." : `./${folder}`
    const files = [
      [path, entry],
      ...modules(root, entry).map(([name, file]) => [`${path}/${name}`, file] as const)
    ] as const
    return files.map(([path, file]) => {
      const name = `${built}/${outputName(file)}`
      return [path, { types: `${name}.d.ts`, default: `${name}.js` }]
    })
  })
  const published = {
    ...Object.fromEntries(kept.map((key) => [key, manifest[key]])),
    exports: { ...Object.fromEntries(exports), "./package.json": "./package.json" },
    // A page may import `Functions.client`, and bundlers resolve even the imports that it never reaches.
    browser: { "@effect/platform-node/NodeFileSystem": false },
    bin: { shoal: builtIn === "." ? `./${outputName(Entries.launcher)}.js` : `./${Entries.launcher}` },
    // The build is packed whole, with its own manifest, so it runs the same way in a checkout and once installed.
    files: builtIn === "." ? undefined : [builtIn, `!${builtIn}/${saved}`, Entries.launcher, ...manual, `!${readme}`]
  }
  return JSON.stringify(published, null, 2) + "\n"
}
