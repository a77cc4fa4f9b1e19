/** Remembers the bundles of a project's self-contained handlers, because bundling is most of a small deploy.
 *
 * A stale bundle would skip a change silently. An entry therefore depends on the content of each file that went into it,
 * and on everything in the project that can steer an import: every file's name, and the manifests, lock files and
 * TypeScript settings. The cache only saves time, so any error in it means bundling again. */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import { hash } from "node:crypto"
import * as Fs from "node:fs"
import { createRequire } from "node:module"
import * as Path from "node:path"
import { deserialize, serialize } from "node:v8"
import * as JsonText from "../../os/JsonText.ts"
import { cacheDirectory } from "../../platform/bundler/HashCache.ts"
import * as Packages from "../../platform/bundler/Packages.ts"
import type { Bundled, BundlerModule } from "../Session.ts"

interface Entry {
  readonly fingerprint: string
  readonly bundled: Bundled
}

export interface Options {
  readonly directory: string
  /** Identifies the bundler's own code. */
  readonly release: string
  /** Replaces every entry. */
  readonly rebuild: boolean
}

const maxProjects = 8
const maxPaths = 50_000
const checksumLength = 64

const steersImports = /^(?:package\.json|[jt]sconfig.*\.json|.*[.-]lock(?:\.json|\.yaml|b)?)$/

const attempt = <A>(run: () => A): A | undefined => Result.getOrUndefined(Result.try(run))

/** Whether a `tsconfig.json` can send an import to a directory that the layout does not cover. */
const pointsOutside = (project: string, file: string, options: JsonText.Value | undefined): boolean => {
  const baseUrl = options?.fields?.get("baseUrl")?.value
  const base = Path.resolve(file, "..", typeof baseUrl === "string" ? baseUrl : "")
  const targets = [...options?.fields?.get("paths")?.fields?.values() ?? []].flatMap(({ value }) => value)
  return [...targets, ...baseUrl === undefined ? [] : [""]]
    .some((target) => Path.relative(project, Path.resolve(base, String(target))).startsWith(".."))
}

/** Describes a settings file, and those that it extends. */
const describeSettings = (project: string, file: string, depth = 0): string => {
  const text = Fs.readFileSync(file, "utf8")
  if (depth === 0 && !Path.basename(file).includes("sconfig")) return hash("sha256", text)

  const root = JsonText.parse(text, { lenient: true })
  if ("cause" in root || depth > 10 || pointsOutside(project, file, root.fields?.get("compilerOptions"))) {
    throw new Error(`cannot follow ${file}`)
  }
  const parents = [root.fields?.get("extends")?.value ?? []].flat().filter((name) => typeof name === "string").map((
    name
  ) => createRequire(file).resolve(name))
  return [text, ...parents.map((parent) => describeSettings(project, parent, depth + 1))].join()
}

/** Describes the project's tree, the settings above it, and the names of the installed packages. */
const describeLayout = (root: string): string => {
  const lines: Array<string> = []
  const visit = (directory: string, isAbove = false): void => {
    for (const entry of Fs.readdirSync(directory, { withFileTypes: true })) {
      const { name } = entry
      const path = Path.join(directory, name)
      const isSettings = steersImports.test(name) && !entry.isDirectory()
      if (isAbove && !isSettings && name !== "node_modules") continue

      lines.push(
        JSON.stringify([
          path,
          entry.isSymbolicLink() && Fs.readlinkSync(path),
          isSettings && describeSettings(root, path)
        ])
      )
      if (lines.length > maxPaths) throw new Error("the project is too large")
      const isTree = Packages.isInstalled(path) ? name.startsWith("@") : name !== ".git"
      if (name === "node_modules" || (entry.isDirectory() && isTree)) visit(path)
    }
  }
  for (const directory of Packages.ancestors(root)) visit(directory, directory !== root)
  return hash("sha256", lines.sort().join())
}

/** Describes an installed package's file names and manifests. */
const describePackage = (root: string): string => {
  const manifestOf = (name: string): string =>
    Path.basename(name) === "package.json" ? Fs.readFileSync(Path.join(root, name), "utf8") : ""
  const names = Fs.readdirSync(root, { recursive: true, encoding: "utf8" }).sort()
  return hash("sha256", names.map((name) => name + manifestOf(name)).join("\0"))
}

/** Marks the project as used. Returns the time by the clock that stamps files, which lags behind the system's. */
const touch = (folder: string): number => {
  Fs.mkdirSync(folder, { recursive: true, mode: 0o700 })
  Fs.rmdirSync(Fs.mkdtempSync(folder + Path.sep))
  return Fs.statSync(folder).mtimeMs
}

/** Deletes the entries of other layouts, and the least recently used projects. */
const prune = (folder: string, layout: string): void => {
  for (const name of Fs.readdirSync(folder)) {
    if (!name.startsWith(layout)) Fs.rmSync(Path.join(folder, name), { recursive: true })
  }

  const projects = Fs.readdirSync(Path.dirname(folder)).map((name) => Path.join(folder, "..", name))
  const byUse = projects.map((path) => ({ path, at: Fs.statSync(path).mtimeMs })).sort((a, b) => b.at - a.at)
  for (const { path } of byUse.slice(maxProjects)) Fs.rmSync(path, { recursive: true })
}

const describeOptions = (options: Parameters<BundlerModule["bundle"]>[1]): string =>
  JSON.stringify([options, [...options?.procfile ?? []]])

const read = (file: string): Entry | undefined => {
  const bytes = Fs.readFileSync(file)
  const body = bytes.subarray(checksumLength)
  return bytes.toString("latin1", 0, checksumLength) === hash("sha256", body) ? deserialize(body) : undefined
}

const write = (file: string, entry: Entry): void => {
  const body = serialize(entry)
  Fs.writeFileSync(file, Buffer.concat([Buffer.from(hash("sha256", body)), body]), { mode: 0o600 })
}

const open = (bundler: BundlerModule, { directory, rebuild, release }: Options): BundlerModule => {
  const root = Fs.realpathSync(directory)
  const folder = Path.join(cacheDirectory(), "bundles", hash("sha256", root))
  const began = touch(folder)
  const layout = describeLayout(root)
  prune(folder, layout)

  const digests = new Map<string, string>()
  const digestOf = (file: string): string => {
    const known = digests.get(file)
    if (known !== undefined) return known

    const installed = Packages.rootOf(file)
    if (installed === undefined && !file.startsWith(root + Path.sep)) throw new Error("the layout does not cover it")
    const digest = installed === file
      ? describePackage(file)
      : hash("sha256", Fs.readFileSync(file)) + (installed === undefined ? "" : digestOf(installed))
    if (Fs.statSync(file).ctimeMs >= began) throw new Error("the bundler may have read other content")
    digests.set(file, digest)
    return digest
  }

  const bundle: BundlerModule["bundle"] = Effect.fnUntraced(function*(path, options) {
    const file = Path.join(folder, layout + hash("sha256", Path.resolve(path)))
    const settings = release + describeOptions(options)
    const fingerprintOf = ({ inputs = [] }: Bundled): string => hash("sha256", settings + inputs.map(digestOf).join())

    const known = rebuild ? undefined : attempt(() => read(file))
    if (known !== undefined && known.fingerprint === attempt(() => fingerprintOf(known.bundled))) return known.bundled

    const bundled = yield* bundler.bundle(path, options)
    const isPlain = bundled.runtime === "worker" && bundled.assets === undefined && bundled.plan?.routes === undefined
    attempt(() => Fs.rmSync(file, { force: true }))
    if (isPlain) attempt(() => write(file, { bundled, fingerprint: fingerprintOf(bundled) }))
    return bundled
  })
  return { bundle, nameOf: bundler.nameOf }
}

/** Adds the cache to a bundler, for one deploy. */
export const wrap = (bundler: BundlerModule, options: Options): BundlerModule =>
  attempt(() => open(bundler, options)) ?? bundler
