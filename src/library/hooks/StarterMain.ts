/** The helper process that runs handler commands for `Starter`. It ignores shutdown signals. When the node
 * disconnects, the helper kills any running commands and exits. */
import process from "node:process"
import * as Channel from "../../os/Channel.ts"
import * as Process from "./Process.ts"
import type { StarterApi } from "./Starter.ts"

const running = new Map<AbortController, Promise<void>>()
const channel = new Channel.Channel<unknown, StarterApi>((message) =>
  process.connected && process.send?.(message, undefined, {}, () => {})
)

channel.handle({
  run: (input, reply) => {
    const abort = new AbortController()
    const captured: Array<Buffer> = []
    reply.onCancel = () => abort.abort()
    const done = Process.run(input, abort.signal, captured).then((trouble) => {
      running.delete(abort)
      reply.end({ trouble, output: Buffer.concat(captured).toString() })
    })
    running.set(abort, done)
  }
})

process.on("message", channel.receive)

process.on("disconnect", () => {
  for (const abort of running.keys()) abort.abort()
  void Promise.all(running.values()).then(() => process.exit(0))
})

for (const signal of ["SIGINT", "SIGTERM", "SIGHUP", "SIGUSR1"] as const) process.on(signal, () => {})
