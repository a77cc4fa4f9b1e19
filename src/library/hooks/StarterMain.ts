/** The helper process that runs handler commands for `Starter`. It ignores shutdown signals. When the node
 * disconnects, the helper kills any running commands and exits. */
import process from "node:process"
import * as Process from "./Process.ts"
import type { FromStarter, ToStarter } from "./Starter.ts"

const running = new Map<number, { readonly abort: AbortController; readonly done: Promise<unknown> }>()

const send = (message: FromStarter): void => {
  if (process.connected) process.send?.(message, undefined, {}, () => {})
}

process.on("message", (message: ToStarter) => {
  if (message._tag === "End") return running.get(message.id)?.abort.abort()
  const { id } = message
  const abort = new AbortController()
  const captured: Array<Buffer> = []
  const done = Process.run(message, abort.signal, captured).then((trouble) => {
    running.delete(id)
    send({ id, trouble, output: Buffer.concat(captured).toString() })
  })
  running.set(id, { abort, done })
})

process.on("disconnect", () => {
  for (const { abort } of running.values()) abort.abort()
  void Promise.all([...running.values()].map(({ done }) => done)).then(() => process.exit(0))
})

for (const signal of ["SIGINT", "SIGTERM", "SIGHUP", "SIGUSR1"] as const) process.on(signal, () => {})
