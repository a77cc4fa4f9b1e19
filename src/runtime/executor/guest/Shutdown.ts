/** Lets a function clean up before its instance stops. */
import process from "node:process"

const events: ReadonlySet<unknown> = new Set(["SIGTERM", "beforeExit", "exit"])

let isOwn = false

/** Adds a listener of Shoal's own, which `onFirstListener` must not attribute to the function. */
export const unnoticed = (listen: () => void): void => {
  isOwn = true
  listen()
  isOwn = false
}

const passiveListeners = new WeakSet<object>()

/** Marks a listener that only releases resources, so that nothing depends on when the instance stops. */
export const passive = (listener: () => void): () => void => {
  passiveListeners.add(listener)
  return listener
}

export const isActive = (listener: object): boolean => !passiveListeners.has(listener)

/** Calls `notify` when the function first listens for a shutdown event. Until then, its instance can be stopped
 * immediately. */
export const onFirstListener = (notify: () => void, counts: (listener: object) => boolean = () => true): void => {
  const check = (event: unknown, listener: object): void => {
    if (isOwn || !events.has(event) || !counts(listener)) return
    process.off("newListener", check)
    notify()
  }
  if (process.listenerCount("SIGTERM") > 0) notify()
  else process.on("newListener", check)
}

let isHandled = false

/** Whether the function had a SIGTERM listener of its own when the signal arrived. */
export const wasHandled = (): boolean => isHandled

export const beforeSignal = (listeners: ReadonlyArray<object>): void => void (isHandled = listeners.some(isActive))

/** Runs the `beforeExit` and `exit` listeners of a function that does not handle SIGTERM. */
export const exitUnlessHandled = (): void => {
  beforeSignal(process.listeners("SIGTERM"))
  if (process.listenerCount("SIGTERM") > 0) return
  process.emit("beforeExit", 0)
  // A `beforeExit` listener may have started asynchronous work, so exit immediately only if there are no such
  // listeners.
  if (process.listenerCount("beforeExit") === 0) process.exit(0)
  process.removeAllListeners("beforeExit")
}
