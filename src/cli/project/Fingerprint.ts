/** Describes everything on disk that a bundle depends on. A function here throws if it cannot do so reliably.
 *
 * Every bundle depends on the project's layout, which can steer an import: each file's name, and the manifests, lock
 * files and TypeScript settings. A self-contained handler also depends on the content of its modules. Any other bundle
 * is shaped by files that it does not contain, so it depends on its packages and on every file of the project, except
 * for the unused files of other functions. Those are too many to read, so their metadata stands in for them. */
import { hash } from "node:crypto"
import * as Fs from "node:fs"
import { createRequire } from "node:module"
import * as Path from "node:path"
import { isInside } from "../../bundler/FileTree.ts"
import * as Git from "../../bundler/Git.ts"
import { cacheDirectory } from "../../bundler/HashCache.ts"
import * as Packages from "../../bundler/Packages.ts"
import * as JsonText from "../../os/text/JsonText.ts"

export interface Fingerprint {
  readonly layout: string
  readonly ofModules: (files: ReadonlyArray<string>) => string
  /** Describes the function at `home`, which uses `paths` and is one of the project's `functions`. */
  readonly ofTree: (home: string, options: Readonly<Record<"functions" | "paths", ReadonlyArray<string>>>) => string
}

const maxPaths = 50_000
/** The step of the file systems that store no fractions of a second. */
const coarseStepMs = 2000

const steersImports = /^(?:package\.json|[jt]sconfig.*\.json|.*[.-]lock(?:\.json|\.yaml|b)?)$/
const appliesBelow = /^(?:\.\w+ignore|\.nvmrc|\.node-version|pnpm-workspace\.yaml|wrangler\.(?:toml|jsonc?))$/
/** Wrangler writes to these directories while it bundles. */
const scratch = /[\\/](?:\.wrangler[\\/](?:tmp|state|cache)|node_modules[\\/]\.(?:cache|mf))$/

/** Whether a `tsconfig.json` can send an import to a directory that the layout does not cover. */
const pointsOutside = (project: string, file: string, options: JsonText.Value | undefined): boolean => {
  const baseUrl = options?.fields?.get("baseUrl")?.value
  const base = Path.resolve(file, "..", typeof baseUrl === "string" ? baseUrl : "")
  const targets = [...options?.fields?.get("paths")?.fields?.values() ?? []].flatMap(({ value }) => value)
  return [...targets, ...baseUrl === undefined ? [] : [""]]
    .some((target) => Path.relative(project, Path.resolve(base, String(target))).startsWith(".."))
}

/** Describes a settings file, and those that it extends. Adds them all to `read`. */
const describeSettings = (project: string, file: string, read: Set<string>, depth = 0): string => {
  read.add(file)
  const text = Fs.readFileSync(file, "utf8")
  if (depth === 0 && !Path.basename(file).includes("sconfig")) return hash("sha256", text)

  const root = JsonText.parse(text, { lenient: true })
  if ("cause" in root || depth > 10 || pointsOutside(project, file, root.fields?.get("compilerOptions"))) {
    throw new Error(`cannot follow ${file}`)
  }
  const parents = [root.fields?.get("extends")?.value ?? []].flat().filter((name) => typeof name === "string").map((
    name
  ) => createRequire(file).resolve(name))
  return [text, ...parents.map((parent) => describeSettings(project, parent, read, depth + 1))].join()
}

/** Describes the project's tree, the settings above it, and the names of the installed packages. */
const describeLayout = (
  root: string,
  settings: Set<string>
): { readonly layout: string; readonly files: ReadonlyArray<string> } => {
  const files: Array<string> = []
  const lines: Array<string> = []
  const visit = (directory: string, isAbove = false): void => {
    for (const entry of Fs.readdirSync(directory, { withFileTypes: true })) {
      const { name } = entry
      const path = Path.join(directory, name)
      const isSettings = (steersImports.test(name) || (isAbove && appliesBelow.test(name))) && !entry.isDirectory()
      if ((isAbove && !isSettings && name !== "node_modules") || scratch.test(path)) continue
      if (entry.isDirectory() && (name === "node_modules" || name === ".wrangler")) {
        visit(path)
        continue
      }

      if (!isAbove && !entry.isDirectory() && isInside(root, path) && !Packages.isInstalled(path)) files.push(path)
      lines.push(
        JSON.stringify([
          path,
          entry.isSymbolicLink() && Fs.readlinkSync(path),
          isSettings && describeSettings(root, path, settings)
        ])
      )
      if (lines.length > maxPaths) throw new Error("the project is too large")
      const isTree = Packages.isInstalled(path) ? name.startsWith("@") : name !== ".git"
      if (name === "node_modules" || (entry.isDirectory() && isTree)) visit(path)
    }
  }
  for (const directory of Packages.ancestors(root)) visit(directory, directory !== root)
  // A commit or a rule outside the project can change the files that a site withholds.
  lines.push(...Git.listIgnored(root)?.filter((path) => !path.includes(".wrangler")) ?? [])
  return { layout: hash("sha256", lines.sort().join()), files: files.sort() }
}

/** Describes an installed package's file names and manifests. */
const describePackage = (root: string): string => {
  const manifestOf = (name: string): string =>
    Path.basename(name) === "package.json" ? Fs.readFileSync(Path.join(root, name), "utf8") : ""
  const names = Fs.readdirSync(root, { recursive: true, encoding: "utf8" }).sort()
  return hash("sha256", names.map((name) => name + manifestOf(name)).join("\0"))
}

const memoize = (describe: (path: string) => string): (path: string) => string => {
  const known = new Map<string, string>()
  return (path) => {
    const text = known.get(path) ?? describe(path)
    known.set(path, text)
    return text
  }
}

/** `began` is the time before any bundling, by the clock that stamps files. */
export const make = (root: string, began: number): Fingerprint => {
  const settings = new Set<string>()
  const { files, layout } = describeLayout(root, settings)
  const tools = Path.join(cacheDirectory(), "tools")
  const packageOf = (path: string): string | undefined => {
    const installed = Packages.rootOf(path)
    if (installed === undefined && !settings.has(path) && !isInside(root, path)) {
      throw new Error(`the layout does not cover ${path}`)
    }
    return installed
  }

  const digestOf: (file: string) => string = memoize((file) => {
    const installed = packageOf(file)
    const digest = installed === file
      ? describePackage(file)
      : hash("sha256", Fs.readFileSync(file)) + (installed === undefined ? "" : digestOf(installed))
    if (Fs.statSync(file).ctimeMs >= began) throw new Error(`${file} changed during the deploy`)
    return digest
  })

  const stampOf = memoize((path) => {
    const stats = Fs.statSync(path, { throwIfNoEntry: false })
    if (stats === undefined || stats.isDirectory()) return `${path} ${stats?.ino}`

    const { ctimeMs, ino, mtimeMs, size } = stats
    const latest = ctimeMs % 1000 === 0 ? ctimeMs + coarseStepMs : ctimeMs
    // The first deploy installs the tools before it uses them.
    if (latest >= began && !isInside(tools, path)) throw new Error(`${path} changed during the deploy`)
    return `${path} ${ino} ${size} ${mtimeMs} ${ctimeMs}`
  })

  const stampAll: (path: string) => string = memoize((path) => {
    const names = Fs.lstatSync(path).isDirectory() ? Fs.readdirSync(path).sort() : undefined
    return names === undefined
      ? stampOf(path)
      : hash("sha256", path + names.map((name) => stampAll(path + Path.sep + name)).join())
  })

  const ofTree: Fingerprint["ofTree"] = (home, { functions, paths }) => {
    const others = new Set(functions.filter((path) => !isInside(path, home) && !isInside(home, path)))
    const isOthers = (path: string): boolean => path !== root && (others.has(path) || isOthers(Path.dirname(path)))
    // The deploy's own output may be redirected to a log.
    const nearby = files.filter((file) => !isOthers(file) && !file.endsWith(".log"))
    const packages = new Set(
      [home, ...paths].flatMap((path) =>
        packageOf(path) ?? (Path.basename(path) === "node_modules" || scratch.test(path) ? path : [])
      )
    )
    return hash("sha256", [...[...nearby, ...paths].map(stampOf), ...[...packages].map(stampAll)].join("\0"))
  }
  return { layout, ofModules: (modules) => hash("sha256", modules.map(digestOf).join()), ofTree }
}
