/** Groups modules into bundle chunks.
 *
 * Modules share a chunk when the same uses need them, which also rules out import cycles between chunks. Loading a
 * file costs more than loading some extra code, so the modules that run at startup are divided by only a few uses.
 * The rest are divided by public module, which lets users' bundlers drop them. */
import * as Crypto from "node:crypto"
import * as Fs from "node:fs"
import * as Path from "node:path"
import type { CodeSplittingGroup, PluginContext } from "rolldown"

/** The modules that each use starts from. */
export type Uses = Readonly<Record<string, ReadonlyArray<string>>>

/** The modules that the CLI loads at startup, relative to `src`. */
export const command: Uses = {
  first: ["gateway/GatewayWorker.ts"],
  command: ["cli/Program.ts"],
  client: ["cli/Program.ts", "cli/Root.ts", "cli/Client.ts"],
  deploy: ["cli/Program.ts", "cli/commands/Deploy.ts", "bundler/Bundler.ts"],
  node: ["cli/Program.ts", "cli/commands/Up.ts", "node/NodeProgram.ts", "node/NodeProcess.ts"],
  prepare: ["cli/Program.ts", "cli/commands/Up.ts", "node/NodeProgram.ts"]
}

/** The modules that the gateway thread loads at startup. */
export const gateway: Uses = { gateway: ["gateway/ThreadServer.ts"] }

/** The parts of the library that programs use without running a node. None may pull in the rest of a node. */
export const parts: Uses = {
  functions: ["functions/Functions.ts"],
  adminApi: ["admin/AdminApi.ts"],
  membership: ["membership/Membership.ts"],
  member: ["node/NodeMember.ts"],
  services: ["node/NodeMember.ts", "cluster/Leader.ts", "peers/PeerRpc.ts", "events/Query.ts", "events/UserEvent.ts"]
}

/** Returns `roots` and everything that can be reached from them. */
export const reached = (
  roots: ReadonlyArray<string>,
  importsOf: (id: string) => ReadonlyArray<string> | undefined
): ReadonlySet<string> => {
  const found = new Set(roots)
  for (const id of found) for (const next of importsOf(id) ?? []) found.add(next)
  return found
}

type Context = Pick<PluginContext, "getModuleInfo">

export interface Library {
  readonly modules: ReadonlyArray<string>
  readonly parts: Uses
}

const maxUses = 100

interface Chunk {
  readonly name: string
  /** A group also claims its modules' imports, so every chunk ranks below the chunks that it imports. */
  readonly rank: number
}

const assign = (startup: Uses, { modules, parts }: Library, context: Context): ReadonlyMap<string, Chunk> => {
  const eager = (id: string) => context.getModuleInfo(id)?.importedIds ?? []
  const lazy = (id: string) => context.getModuleInfo(id)?.dynamicallyImportedIds ?? []
  const divide = (uses: ReadonlyArray<ReadonlyArray<string>>, offset: number): ReadonlyMap<string, Chunk> => {
    if (uses.length > maxUses) throw new Error(`there are ${uses.length} uses; raise maxUses`)
    const found = new Map<string, Chunk>()
    for (const [use, roots] of uses.entries()) {
      for (const id of reached(roots, eager)) {
        const { name, rank } = found.get(id) ?? { name: String(offset), rank: offset }
        found.set(id, { name: `${name}-${use}`, rank: rank + 1 })
      }
    }
    return found
  }
  // The library's lazy modules count as uses too. Otherwise they would import the chunk that loads them, and
  // Rolldown cannot drop such a cycle from a user's bundle.
  const loadedLater = [...reached(modules, (id) => [...eager(id), ...lazy(id)])].flatMap(lazy)
  const fine = divide([...new Set([...modules, ...loadedLater])].map((id) => [id]), 0)
  // A lazy module may import the loader of another, so those others must not share that loader's chunk either.
  const loadedLast = [...reached(loadedLater, eager)].flatMap(lazy)
  const coarse = divide([...Object.values(startup), ...Object.values(parts), modules, loadedLater, loadedLast], maxUses)
  const atStartup = reached(Object.values(startup).flat(), eager)
  return new Map([...fine, ...[...coarse].filter(([id]) => atStartup.has(id))])
}

/** Modules that no use needs are left to the bundler. */
export const groups = (startup: Uses, library: Library = { modules: [], parts: {} }): Array<CodeSplittingGroup> => {
  let chunks: ReadonlyMap<string, Chunk> | undefined
  const coarseUses = Object.keys(startup).length + Object.keys(library.parts).length + 3
  return Array.from({ length: maxUses + coarseUses }, (_, index) => ({
    priority: index + 1,
    debugName: `rank ${index + 1}`,
    name: (id, context) => {
      const chunk = (chunks ??= assign(startup, library, context)).get(id)
      return chunk?.rank === index + 1 ? chunk.name : null
    }
  }))
}

const hashed = /-[\w-]{8}\.js$/

const wordsOf = (text: string): ReadonlySet<string> => new Set(text.match(/[\w/]{5,}/g))

/** Orders files so that each one starts with many of the words that gzip has just seen. */
const bySimilarity = (files: ReadonlyMap<string, string>): ReadonlyArray<string> => {
  const left = new Map([...files].map(([name, code]) => [name, wordsOf(code.slice(0, 24_000))]))
  const ordered: Array<string> = []
  let recent = ""
  while (left.size > 0) {
    const seen = wordsOf(recent)
    const [name] = [...left]
      .map(([name, words]) =>
        [name, [...words].filter((word) => seen.has(word)).length / (words.size ** 0.6 + 1)] as const
      )
      .reduce((best, next) => next[1] > best[1] ? next : best)
    left.delete(name)
    ordered.push(name)
    recent = `${recent}${files.get(name)}`.slice(-16_000)
  }
  return ordered
}

/** Renames the chunks in `dist` so that the tarball compresses well.
 *
 * npm packs files in the order of their base names, so a number puts similar chunks next to each other. One hash for
 * the whole build replaces those of the chunks, and still keeps a running node from loading a chunk of another build. */
export const rename = (dist: string): void => {
  const files = Fs.readdirSync(dist, { recursive: true, encoding: "utf8" }).filter((file) => file.endsWith(".js"))
    .toSorted()
    .map((file) => Path.join(dist, file))
    .map((file) => ({ file, name: Path.basename(file), code: Fs.readFileSync(file, "utf8") }))
  const chunks = new Map(files.filter(({ name }) => hashed.test(name)).map(({ code, name }) => [name, code]))
  const hash = Crypto.hash("sha256", [...chunks.keys()].join(), "hex").slice(0, 8)
  const names = new Map(
    bySimilarity(chunks).map((name, index) => [name, `${String(index).padStart(3, "0")}-${hash}.js`])
  )
  const renamed = (name: string): string => names.get(name) ?? name
  for (const { code, file, name } of files) {
    Fs.rmSync(file)
    Fs.writeFileSync(Path.join(Path.dirname(file), renamed(name)), code.replace(/(?<=\/)[\w-]+\.js\b/g, renamed))
  }
}
