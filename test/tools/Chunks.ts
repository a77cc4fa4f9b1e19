/** Groups the CLI's modules into bundle chunks.
 *
 * Resolving a file costs more than loading some extra code, so there are only a few chunks: code shared with
 * threads, common CLI code, client commands and the node. Lazily loaded modules stay separate. */
import * as Path from "node:path"
import type { CodeSplittingGroup } from "rolldown"

type Find = (id: string) => { readonly importedIds: ReadonlyArray<string> } | null

/** Returns the modules that `roots` import statically, including transitive imports. */
const reached = (roots: ReadonlyArray<string>, find: Find): ReadonlySet<string> => {
  const found = new Set(roots)
  for (const id of found) for (const next of find(id)?.importedIds ?? []) found.add(next)
  return found
}

/** Each group claims its modules and their imports, unless an earlier group already has. */
export const groups = (src: string): Array<CodeSplittingGroup> => {
  let parts: ReadonlyMap<string, (id: string) => boolean> | undefined
  const prepare = (find: Find) => {
    const from = (...files: ReadonlyArray<string>) => reached(files.map((file) => Path.join(src, file)), find)
    const first = from("gateway/GatewayWorker.ts")
    const gateway = from("gateway/ThreadServer.ts", "gateway/GatewayThread.ts")
    const command = from("cli/Program.ts")
    const client = from("cli/Root.ts", "cli/Client.ts")
    const node = from("cli/commands/Up.ts", "node/NodeProgram.ts", "node/NodeProcess.ts")
    return new Map([
      ["first", (id: string) => first.has(id)],
      ["thread", (id: string) => gateway.has(id) && (command.has(id) || node.has(id))],
      ["command", (id: string) => command.has(id)],
      ["client", (id: string) => client.has(id) && node.has(id)],
      ["node", (id: string) => node.has(id)]
    ])
  }
  return ["first", "thread", "command", "client", "node"].map((part, i) => ({
    name: (id, context) => {
      parts ??= prepare((of) => context.getModuleInfo(of))
      return parts.get(part)?.(id) === true ? part : null
    },
    debugName: part,
    priority: 5 - i
  }))
}
