/** Remembers the bundles of a project's functions, because bundling is most of a deploy.
 *
 * A stale bundle would skip a change silently, so an entry is used only while its `Fingerprint` is the same. An entry
 * holds generated code, which only its owner can read, and refers to other files by path. The cache only saves time, so
 * any error in it means bundling again. */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import { hash } from "node:crypto"
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"
import { deserialize, serialize } from "node:v8"
import * as AssetPack from "../../bundler/AssetPack.ts"
import { cacheDirectory } from "../../bundler/HashCache.ts"
import * as NativePackages from "../../bundler/NativePackages.ts"
import type { Bundled, BundlerModule } from "../Session.ts"
import * as Fingerprint from "./Fingerprint.ts"

/** A bundle without its methods. */
type Stored = Omit<Bundled, "adviseFor" | "assets"> & { readonly assets?: AssetPack.Stored }

interface Entry {
  readonly fingerprint: string
  readonly stored: Stored
}

export interface Options {
  readonly directory: string
  /** Identifies the bundler's own code. */
  readonly release: string
  /** Replaces every entry. */
  readonly rebuild: boolean
}

const maxProjects = 8
const maxEntries = 4096
const maxProjectBytes = 512 * 2 ** 20
const checksumLength = 64

/** The variables that can change Wrangler's output. */
const steersWrangler = /^(?:NODE_ENV$|NODE_PATH$|WRANGLER_|CLOUDFLARE_)/

const attempt = <A>(run: () => A): A | undefined => Result.getOrUndefined(Result.try(run))

/** Marks the project as used. Returns the time by the clock that stamps files, which lags behind the system's. */
const touch = (folder: string): number => {
  Fs.mkdirSync(folder, { recursive: true, mode: 0o700 })
  Fs.rmdirSync(Fs.mkdtempSync(folder + Path.sep))
  return Fs.statSync(folder).mtimeMs
}

const listNewestFirst = (folder: string): ReadonlyArray<{ readonly path: string; readonly stats: Fs.Stats }> =>
  Fs.readdirSync(folder).map((name) => Path.join(folder, name)).map((path) => ({ path, stats: Fs.statSync(path) }))
    .sort((a, b) => b.stats.mtimeMs - a.stats.mtimeMs)

/** Deletes the entries of other layouts, the oldest entries over the limits, and the least recently used projects. */
const prune = (folder: string, layout: string): void => {
  let bytes = 0
  for (const [at, { path, stats }] of listNewestFirst(folder).entries()) {
    bytes += stats.size
    const isKept = Path.basename(path).startsWith(layout) && at < maxEntries && bytes <= maxProjectBytes
    if (!isKept) Fs.rmSync(path, { recursive: true })
  }

  for (const { path } of listNewestFirst(Path.dirname(folder)).slice(maxProjects)) Fs.rmSync(path, { recursive: true })
}

/** Includes the working directory, because a bundle's warnings have relative paths. */
const describeRequest = (...[path, options]: Parameters<BundlerModule["bundle"]>): string => {
  const names = Object.keys(process.env).filter((name) => steersWrangler.test(name)).sort()
  const variables = options?.workerd && names.map((name) => [name, process.env[name]])
  return JSON.stringify(
    [process.cwd(), process.version, path, options, variables],
    (_, value: unknown) => value instanceof Map || value instanceof Set ? [...value] : value
  )
}

const store = ({ adviseFor: _, assets, ...rest }: Bundled): Stored => ({
  ...rest,
  ...assets && { assets: AssetPack.store(assets) }
})

const restore = ({ assets, ...rest }: Stored): Bundled => ({
  ...rest,
  ...assets && { assets: AssetPack.restore(assets) },
  ...rest.packages && NativePackages.advisor(rest.packages)
})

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
  const { layout, ofModules, ofTree } = Fingerprint.make(root, touch(folder))
  prune(folder, layout)

  const bundle: BundlerModule["bundle"] = Effect.fnUntraced(function*(path, options) {
    const file = Path.join(folder, layout + hash("sha256", release + describeRequest(path, options)))
    const fingerprintOf = ({ assets, inputs = [], plan, probes = [], runtime }: Stored): string => {
      if (runtime === "worker" && assets === undefined && plan?.routes === undefined) return ofModules(inputs)

      const sources = assets?.recipe.files.flatMap((each) => "source" in each ? each.source : []) ?? []
      const tree = ofTree(Fs.realpathSync(options?.directory ?? path), {
        functions: options?.neighbors?.functions ?? [],
        paths: [...inputs, ...sources]
      })
      return tree + probes.filter((probe) => Fs.existsSync(probe)).join()
    }

    const known = rebuild ? undefined : attempt(() => read(file))
    if (known !== undefined && known.fingerprint === attempt(() => fingerprintOf(known.stored))) {
      return restore(known.stored)
    }

    const bundled = yield* bundler.bundle(path, options)
    attempt(() => {
      Fs.rmSync(file, { force: true })
      // A script's missing program may be installed anywhere on the PATH.
      if (bundled.hasUnknownInputs === true || bundled.scriptProblem !== undefined) return
      const stored = store(bundled)
      write(file, { stored, fingerprint: fingerprintOf(stored) })
    })
    return bundled
  })
  return { bundle, nameOf: bundler.nameOf }
}

/** Adds the cache to a bundler, for one deploy. */
export const wrap = (bundler: BundlerModule, options: Options): BundlerModule =>
  attempt(() => open(bundler, options)) ?? bundler
