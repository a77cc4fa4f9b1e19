/** Holds virtual time while a function waits for a file operation or for `node:crypto`. */
import { createHook } from "node:async_hooks"
import { clearTimeout, setTimeout } from "node:timers"
import type { Timeline } from "./Timeline.ts"

const requestType = /^(?:FSREQ\w+|FILEHANDLECLOSEREQ|(?!HTTP)[A-Z\d]+REQUEST)$/
/** A read from a pipe may never end. */
const maxWaitMs = 4000

/** Returns the function that stops following. */
export const follow = (current: () => Timeline | undefined): () => void => {
  const running = new Map<number, () => void>()
  const end = (id: number): void => {
    running.get(id)?.()
    running.delete(id)
  }

  const init = (id: number, type: string, _: number, request: object): void => {
    const release = type !== "PROMISE" && requestType.test(type) ? current()?.hold("transfers") : undefined
    if (release === undefined) return

    const timer = setTimeout(end, maxWaitMs, id).unref()
    running.set(id, () => {
      clearTimeout(timer)
      release()
    })
    // A synchronous crypto call creates a request too, but gives it no callback.
    if (type.endsWith("REQUEST")) queueMicrotask(() => "ondone" in request || end(id))
  }

  // Older releases of Node.js ignore `trackPromises`, which only saves time.
  const options = { init, after: end, trackPromises: false }
  const hook = createHook(options).enable()
  return () => void hook.disable()
}
