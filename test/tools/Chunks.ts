/** Groups modules into bundle chunks.
 *
 * Loading a file costs more than loading some extra code, so chunks follow a few typical uses rather than every entry
 * point. Modules share a chunk when the same uses need them, which also rules out import cycles between chunks. */
import type { CodeSplittingGroup } from "rolldown"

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

const protocol = ["swim/Swim.ts", "wire/Codec.ts", "wire/Packet.ts"]
const membership = [...protocol, "membership/Membership.ts", "membership/Broadcast.ts", "node/NodeTransport.ts"]
const member = [...membership, "node/NodeMember.ts", "cluster/Leader.ts", "events/Query.ts", "events/UserEvent.ts"]

/** The levels of the library. A program that uses one level does not load or bundle the levels above it. */
export const levels: Uses = { protocol, membership, member }

/** Returns `roots` and everything that can be reached from them. */
export const reached = (
  roots: ReadonlyArray<string>,
  importsOf: (id: string) => ReadonlyArray<string> | undefined
): ReadonlySet<string> => {
  const found = new Set(roots)
  for (const id of found) for (const next of importsOf(id) ?? []) found.add(next)
  return found
}

/** Modules that no use imports statically are left to the bundler. Modules that `library` can reach, even lazily, never
 * share a chunk with the others, which keeps the CLI out of users' bundles. */
export const groups = (uses: Uses, library: ReadonlyArray<string> = []): Array<CodeSplittingGroup> => {
  let needed: ReadonlyArray<readonly [use: string, modules: ReadonlySet<string>]> | undefined
  let shared: ReadonlySet<string> | undefined
  // A group also claims its modules' imports, so the modules with the most uses must be claimed first.
  return Array.from({ length: Object.keys(uses).length + 1 }, (_, index) => ({
    priority: index + 1,
    debugName: `${index + 1} uses`,
    name: (id, context) => {
      needed ??= Object.entries(uses).map((
        [use, roots]
      ) => [use, reached(roots, (from) => context.getModuleInfo(from)?.importedIds)])
      shared ??= reached(library, (from) => {
        const module = context.getModuleInfo(from)
        return module?.importedIds.concat(module.dynamicallyImportedIds)
      })
      const names = needed.filter(([, modules]) => modules.has(id)).map(([use]) => use)
      if (names.length > 0 && shared.has(id)) names.push("library")
      return names.length === index + 1 ? names.join("+") : null
    }
  }))
}
