/** Prepares a start script, and lets one of its Node.js processes claim the instance (see `PreloadMain`). */
import { once } from "node:events"
import * as Net from "node:net"
import * as Path from "node:path"
import * as Scripts from "../../../contract/Scripts.ts"
import type * as Control from "../channel/Control.ts"
import * as CommandLine from "./CommandLine.ts"
import * as Ports from "./Ports.ts"
import * as ScriptRunner from "./ScriptRunner.ts"

export const prepare = (
  options: CommandLine.Options & { readonly command: string; readonly cwd: string },
  data: Control.ProcessData & { readonly claimPath: string }
): CommandLine.Prepared => {
  const { command, cwd, env, root } = options
  const files = ScriptRunner.filesIn(root)
  const expansion = Scripts.expand(command, cwd, files)
  // If commands run side by side, any of them could be the server.
  const main = expansion.commands.some(({ isBackground }) => isBackground) ? undefined : Scripts.mainCommand(expansion)
  const script: Control.ScriptData = { ...data, words: main?.words ?? [] }
  const address = { PORT: String(data.port), SHOAL_INSTANCE: JSON.stringify(script) }
  // Shoal chooses the address of a Node.js server itself, so such an app may use HOST and PORT for other purposes.
  const isNode = files.read(Path.join(cwd, "package.json")) !== undefined &&
    !expansion.commands.some(({ words }) => words.some((word) => /\$\{?HOST\b/.test(word)))
  return CommandLine.prepare({
    ...options,
    env: isNode ? { ...address, ...env } : { HOST: Ports.loopback, ...env, ...address }
  })
}

/** Accepts the first claim that arrives at `path`. Closing the server rejects all later claims. */
export const acceptClaim = async (path: string, onClaim: (socket: Net.Socket) => void): Promise<Net.Server> => {
  const server = Net.createServer((socket) => {
    socket.on("error", () => {})
    if (!server.listening) return void socket.destroy()
    server.close()
    socket.write("\n")
    onClaim(socket)
  })
  await once(server.listen(path), "listening")
  return server
}
