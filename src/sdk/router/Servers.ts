/** Keeps the handlers' modules from opening ports, which would bypass the routes. Many call `listen` for local use. */
import type * as Http from "node:http"
import * as Adapter from "./Adapter.ts"

/** How long a module that exports no handler may take to call `listen`. */
const listenMs = 5000

let onListen: ((server: Http.Server) => void) | undefined

export const intercept = (): void => {
  const { prototype } = process.getBuiltinModule("node:http").Server
  const listen = Adapter.fieldOf(prototype, "listen")
  Reflect.set(prototype, "listen", function(this: Http.Server, ...values: ReadonlyArray<unknown>): unknown {
    const port = Number(Adapter.fieldOf(values[0], "port") ?? values[0])
    // Some packages that run an app on Lambda reach it through a Unix socket.
    const isSocket = Number.isNaN(port) && typeof (Adapter.fieldOf(values[0], "path") ?? values[0]) === "string"
    if ((port === 0 || isSocket) && Adapter.isFunction(listen)) return listen.apply(this, [...values])
    const done = values.at(-1)
    if (Adapter.isFunction(done)) this.once("listening", done)
    this.address = () => ({ address: "127.0.0.1", family: "IPv4", port })
    process.nextTick(() => this.emit("listening"))
    onListen?.(this)
    return this
  })
}

/** Returns a function that waits for the next server to listen. */
export const watch = (): () => Promise<Http.Server | undefined> => {
  const { promise, resolve } = Promise.withResolvers<Http.Server | undefined>()
  onListen = resolve
  return () => {
    const timer = setTimeout(resolve, listenMs, undefined)
    return promise.finally(() => clearTimeout(timer))
  }
}
