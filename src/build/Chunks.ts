/** Groups modules into bundle chunks.
 *
 * Modules share a chunk when the same uses need them, which also rules out import cycles between chunks. Loading a
 * file costs more than loading some extra code, so the modules that run at startup are divided by only a few uses.
 * The rest are divided by public module, which lets users' bundlers drop them. */
import type { CodeSplittingGroup, PluginContext } from "rolldown"

/** The modules that each use starts from. */
export type Uses = Readonly<Record<string, ReadonlyArray<string>>>

/** The modules that the CLI loads at startup, relative to `src`. */
export const command: Uses = {
  first: ["runtime/gateway/GatewayWorker.ts"],
  command: ["cli/Program.ts"],
  client: ["cli/Program.ts", "cli/Root.ts", "cli/client/Client.ts"],
  deploy: ["cli/Program.ts", "cli/commands/Deploy.ts", "bundler/Bundler.ts"],
  node: ["cli/Program.ts", "cli/commands/Up.ts", "node/NodeProgram.ts", "node/NodeProcess.ts"],
  prepare: ["cli/Program.ts", "cli/commands/Up.ts", "node/NodeProgram.ts"]
}

/** The modules that the gateway thread loads at startup. */
export const gateway: Uses = { gateway: ["runtime/gateway/ThreadServer.ts"] }

/** The modules that a program loads to embed a node. */
export const embedded: Uses = { node: ["node/Node.ts"] }

/** The parts of the library that programs use without running a node. None may pull in the rest of a node. */
export const parts: Uses = {
  functions: ["sdk/Functions.ts", "sdk/effect/KvNamespace.ts"],
  kv: ["sdk/kv/Kv.ts"],
  sql: ["sdk/sql/Sql.ts"],
  workflows: ["sdk/workflow/effect/Engine.ts"],
  plain: ["sdk/workflow/plain/Workflows.ts"],
  adminApi: ["platform/api/AdminApi.ts"],
  membership: ["library/membership/Membership.ts"],
  member: ["library/member/NodeMember.ts"],
  services: [
    "library/member/NodeMember.ts",
    "library/cluster/Leader.ts",
    "library/peers/PeerRpc.ts",
    "library/events/Query.ts",
    "library/events/UserEvent.ts"
  ],
  roles: [
    "library/member/NodeMember.ts",
    "library/cluster/Roles.ts",
    "library/cluster/Handover.ts",
    "library/cluster/SharedMap.ts"
  ]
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

const maxUses = 120

const isRolldown = (id: string): boolean => /^rolldown(?:\/|$)/.test(id)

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
  const loadedNext = [...reached(loadedLater, eager)].flatMap(lazy)
  const loadedLast = [...reached(loadedNext, eager)].flatMap(lazy)
  const atStartup = reached(Object.values(startup).flat(), eager)
  // Machines have no `node_modules`, so code that can run without Rolldown must not share a chunk with code that cannot.
  const portable = [...atStartup].filter((id) => !reached([id], eager).values().some(isRolldown))
  const stages = [modules, loadedLater, loadedNext, loadedLast]
  const uses = [...Object.values(startup), ...Object.values(parts), ...stages, portable]
  const coarse = divide(uses, maxUses)
  return new Map([...fine, ...[...coarse].filter(([id]) => atStartup.has(id))])
}

/** Modules that no use needs are left to the bundler. */
export const groups = (startup: Uses, library: Library = { modules: [], parts: {} }): Array<CodeSplittingGroup> => {
  let chunks: ReadonlyMap<string, Chunk> | undefined
  const coarseUses = Object.keys(startup).length + Object.keys(library.parts).length + 5
  return Array.from({ length: maxUses + coarseUses }, (_, index) => ({
    priority: index + 1,
    debugName: `rank ${index + 1}`,
    name: (id, context) => {
      const chunk = (chunks ??= assign(startup, library, context)).get(id)
      return chunk?.rank === index + 1 ? chunk.name : null
    }
  }))
}
