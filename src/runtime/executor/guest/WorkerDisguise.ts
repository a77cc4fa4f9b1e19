/** Makes a main thread behave like a worker thread, so that a handler works the same with and without isolation. */
import process from "node:process"
import { Writable } from "node:stream"
import WorkerThreads from "node:worker_threads"
import * as Control from "../channel/Control.ts"

/** Node.js delivers a signal through the `emit` that was in place when its first listener was added, and stops handling
 * it when a `removeListener` event reports that the last one is gone. */
const ignoreSignals = (): void => {
  const watchers = process.listeners("newListener")
  Object.defineProperty(process, "emit", { value: () => false, configurable: true })
  for (const watcher of watchers) for (const signal of Control.ignoredSignals) watcher(signal, () => {})
  Reflect.deleteProperty(process, "emit")
  process.removeAllListeners("removeListener").removeAllListeners("newListener")
}

export const install = (): void => {
  ignoreSignals()
  for (const name of ["stdout", "stderr"]) {
    const value = new Writable({ write: (_chunk, _encoding, done) => done() })
    Object.defineProperty(process, name, { get: () => value, configurable: true, enumerable: true })
  }
  const { port1: parentPort, port2 } = new WorkerThreads.MessageChannel()
  port2.on("message", () => {}).unref()
  Object.assign(WorkerThreads, { isMainThread: false, threadId: 1, parentPort, workerData: {} })
}

/** Assigning to `process.env.TZ` changes the time zone only in a main thread. Preventing that takes a proxy, which
 * cannot be cloned, so only a bundle that mentions the variable gets one. */
export const pinTimeZone = (source: Buffer): void => {
  if (!["env.TZ", "env[\"TZ\"]", "env['TZ']"].some((text) => source.includes(text))) return
  const zone: Record<string, string> = process.env["TZ"] === undefined ? {} : { TZ: process.env["TZ"] }
  const { env } = process
  const ownerOf = (key: unknown): object => key === "TZ" ? zone : env
  process.env = new Proxy(env, {
    get: (_, key) => Reflect.get(ownerOf(key), key),
    set: (_, key, value) => Reflect.set(ownerOf(key), key, String(value)),
    has: (_, key) => Reflect.has(ownerOf(key), key),
    deleteProperty: (_, key) => Reflect.deleteProperty(ownerOf(key), key),
    getOwnPropertyDescriptor: (_, key) => Reflect.getOwnPropertyDescriptor(ownerOf(key), key),
    ownKeys: () => [...Object.keys(env).filter((key) => key !== "TZ"), ...Object.keys(zone)]
  })
}
