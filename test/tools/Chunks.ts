/** Which modules of the command stand in one file.
 *
 * To find a file takes longer than to load some more code, and a node loads nearly all that it has. So there is a file for what
 * each thread and command needs, one for all commands, one for those that ask a node, and one for nodes. What is loaded
 * when it is needed stays apart. */
import * as Path from "node:path"
import type { CodeSplittingGroup } from "rolldown"

type Find = (id: string) => { readonly importedIds: ReadonlyArray<string> } | null

/** The files that are loaded at once with these. */
const reached = (roots: ReadonlyArray<string>, find: Find): ReadonlySet<string> => {
  const found = new Set(roots)
  for (const id of found) for (const next of find(id)?.importedIds ?? []) found.add(next)
  return found
}

/** Each takes what those before it have left, with all that it imports. */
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
