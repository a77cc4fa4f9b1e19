/** Groups modules into bundle chunks.
 *
 * Modules share a chunk when the same uses need them, which also rules out import cycles between chunks. Each public
 * module counts as a use. Individual commands do not, because loading a file costs more than loading some extra code. */
import type { CodeSplittingGroup, PluginContext } from "rolldown"

/** The modules that each use starts from. */
export type Uses = Readonly<Record<string, ReadonlyArray<string>>>

/** What the CLI and the gateway thread load at startup, relative to `src`. */
export const startup: Uses = {
  first: ["gateway/GatewayWorker.ts"],
  gateway: ["gateway/ThreadServer.ts"],
  command: ["cli/Program.ts"],
  client: ["cli/Program.ts", "cli/Root.ts", "cli/Client.ts"],
  node: ["cli/Program.ts", "cli/commands/Up.ts", "node/NodeProgram.ts", "node/NodeProcess.ts"],
  prepare: ["cli/Program.ts", "cli/commands/Up.ts", "node/NodeProgram.ts"]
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

/** Maps each module to the uses that need it. */
const usesByModule = (uses: Uses, library: ReadonlyArray<string>, context: Context) => {
  const eager = (id: string) => context.getModuleInfo(id)?.importedIds ?? []
  const lazy = (id: string) => context.getModuleInfo(id)?.dynamicallyImportedIds ?? []
  // The library's lazy modules count as uses too. Otherwise they would import the chunk that loads them, and
  // Rolldown cannot drop such a cycle from a user's bundle.
  const loadedLater = [...reached(library, (id) => [...eager(id), ...lazy(id)])].flatMap(lazy)
  const all = [...Object.values(uses), ...[...new Set([...library, ...loadedLater])].map((id) => [id])]
  if (all.length > maxUses) throw new Error(`there are ${all.length} uses; raise maxUses`)
  const found = new Map<string, ReadonlyArray<number>>()
  for (const [use, roots] of all.entries()) {
    for (const id of reached(roots, eager)) found.set(id, [...found.get(id) ?? [], use])
  }
  return found
}

const maxUses = 100

/** `library` lists the public modules. Modules that no use needs are left to the bundler. */
export const groups = (uses: Uses, library: ReadonlyArray<string> = []): Array<CodeSplittingGroup> => {
  let found: ReadonlyMap<string, ReadonlyArray<number>> | undefined
  // A group also claims its modules' imports, so the modules with the most uses must be claimed first.
  return Array.from({ length: library.length === 0 ? Object.keys(uses).length : maxUses }, (_, index) => ({
    priority: index + 1,
    debugName: `${index + 1} uses`,
    name: (id, context) => {
      found ??= usesByModule(uses, library, context)
      const own = found.get(id)
      return own?.length === index + 1 ? own.join("-") : null
    }
  }))
}
