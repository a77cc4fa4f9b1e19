/** Speeds up `shoal dev` in a source checkout by bundling the CLI once for all nodes.
 *
 * Without the bundle, each node would load hundreds of modules and strip their types. Bundles are cached in
 * `node_modules/.cache/shoal`, keyed by source file sizes and modification times. If bundling fails, the nodes run from
 * source. */
import * as Effect from "effect/Effect"
import { createHash } from "node:crypto"
import * as fs from "node:fs/promises"
import * as path from "node:path"
import { pathToFileURL } from "node:url"
import type { Plugin } from "rolldown"
import type { Visitor } from "rolldown/utils"

/** Number of older bundles to keep, since running processes may still load chunks from them. */
const keptBundles = 3

/** Returns the bundle's path, or `entry` itself if it is already JavaScript or cannot be bundled. */
export const prepare = (entry: string): Effect.Effect<string> => {
  if (!entry.endsWith(".ts")) return Effect.succeed(entry)
  return Effect.gen(function*() {
    const root = yield* packageRoot(path.dirname(entry))
    const cache = path.join(root, "node_modules", ".cache", "shoal")
    const folder = path.join(cache, yield* computeCacheKey(root, entry))
    const bundled = path.join(folder, "main.mjs")
    if (yield* exists(bundled)) return bundled
    yield* attempt(() => fs.mkdir(cache, { recursive: true }))
    yield* pruneCache(cache)
    const building = yield* attempt(() => fs.mkdtemp(path.join(cache, "building-")))
    yield* Effect.onError(build(entry, building), () => remove(building))
    // The rename fails if another `shoal dev` process has just cached the same bundle.
    yield* Effect.catch(attempt(() => fs.rename(building, folder)), () => remove(building))
    return (yield* exists(bundled)) ? bundled : entry
  }).pipe(Effect.orElseSucceed(() => entry))
}

class NotBundled {
  readonly _tag = "NotBundled"
}

const attempt = <A>(run: () => Promise<A>): Effect.Effect<A, NotBundled> =>
  Effect.tryPromise({ try: run, catch: () => new NotBundled() })

const exists = (file: string): Effect.Effect<boolean> => Effect.isSuccess(attempt(() => fs.access(file)))

const remove = (folder: string) => Effect.ignore(attempt(() => fs.rm(folder, { recursive: true, force: true })))

const packageRoot = (folder: string): Effect.Effect<string, NotBundled> =>
  Effect.flatMap(exists(path.join(folder, "package.json")), (found) => {
    if (found) return Effect.succeed(folder)
    const parent = path.dirname(folder)
    return parent === folder ? Effect.fail(new NotBundled()) : packageRoot(parent)
  })

/** Computes the cache key from the sources, the entry point's directory and the lockfile. */
const computeCacheKey = (root: string, entry: string): Effect.Effect<string, NotBundled> =>
  Effect.gen(function*() {
    const folders = [path.join(root, "src"), path.dirname(entry)]
    const lists = yield* Effect.forEach(
      folders,
      (folder) =>
        Effect.map(
          attempt(() => fs.readdir(folder, { recursive: true })),
          (names) => names.filter((name) => name.endsWith(".ts")).map((name) => path.join(folder, name))
        )
    )
    const files = [...new Set([...lists.flat(), path.join(root, "package-lock.json"), path.join(root, "package.json")])]
    const states = yield* Effect.forEach(files.sort(), (file) =>
      Effect.match(attempt(() => fs.stat(file)), {
        onFailure: () => `${file} -`,
        onSuccess: ({ mtimeMs, size }) => `${file} ${mtimeMs} ${size}`
      }), { concurrency: 16 })
    const hash = createHash("sha256").update(process.version).update(states.join("\n"))
    return hash.digest("hex").slice(0, 16)
  })

const pruneCache = (cache: string): Effect.Effect<void, NotBundled> =>
  Effect.gen(function*() {
    const names = yield* attempt(() => fs.readdir(cache))
    const dated = yield* Effect.forEach(names, (name) =>
      Effect.match(attempt(() => fs.stat(path.join(cache, name))), {
        onFailure: () => ({ name, mtimeMs: 0 }),
        onSuccess: ({ mtimeMs }) => ({ name, mtimeMs })
      }))
    const old = dated.sort((a, b) => b.mtimeMs - a.mtimeMs).slice(keptBundles)
    yield* Effect.forEach(old, ({ name }) => remove(path.join(cache, name)), { discard: true })
  })

const build = (entry: string, dir: string): Effect.Effect<void, NotBundled> =>
  Effect.gen(function*() {
    const { rolldown } = yield* attempt(() => import("rolldown"))
    const utils = yield* attempt(() => import("rolldown/utils"))
    const bundle = yield* attempt(() =>
      rolldown({
        input: entry,
        platform: "node",
        external: /^rolldown(\/|$)/,
        plugins: [sourceAddresses(utils.Visitor)],
        logLevel: "silent"
      })
    )
    yield* attempt(() =>
      bundle.write({ dir, format: "esm", entryFileNames: "main.mjs", chunkFileNames: "[name]-[hash].mjs" })
    ).pipe(Effect.ensuring(Effect.ignore(attempt(() => bundle.close()))))
  })

const address = "import.meta.url"

/** Matches every use of the module URL. Shoal always wraps a worker thread's URL in an arrow function, so the first
 * alternative matches that form and captures the worker's path. */
const addresses = new RegExp(`\\(\\) => new URL\\("(\\./[^"]+)\\.ts", ${address}\\)|${address}`, "g")

/** A plugin that emits each worker thread as a separate chunk. Other uses of a module's URL are replaced with the URL
 * of its source file, so that relative paths still resolve. */
const sourceAddresses = (Walker: typeof Visitor): Plugin => ({
  name: "source-addresses",
  transform: {
    filter: { code: address, id: /\.ts$/ },
    handler(code, id) {
      const starts = new Set<number>()
      new Walker({ MetaProperty: ({ start }) => void starts.add(start) }).visit(this.parse(code, { lang: "ts" }))
      const rewritten = code.replace(addresses, (match, started: string | undefined, offset: number) => {
        // The same text can occur in a string or a comment.
        if (!starts.has(offset + match.indexOf(address))) return match
        if (started === undefined) return JSON.stringify(pathToFileURL(id).href)
        const fileName = `${path.basename(started)}.mjs`
        this.emitFile({ type: "chunk", id: path.resolve(path.dirname(id), `${started}.ts`), fileName })
        return `() => new URL("./${fileName}", ${address})`
      })
      return { code: rewritten, map: null }
    }
  }
})
