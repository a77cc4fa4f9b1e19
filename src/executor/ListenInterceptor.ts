/** Intercepts calls such as `app.listen(3000)`, so that many instances of an app can run on one machine.
 *
 * An intercepted server appears to listen but opens no port, and `HandlerDetection` can use it as the handler. Port 0
 * and non-HTTP servers are not intercepted. In the process runtime, a server that asks for the port assigned to the
 * instance does open that port, but only on the loopback interface. */
import * as Net from "node:net"

type Values = ReadonlyArray<unknown>

interface PendingServer {
  readonly server: Net.Server
  /** Performs the real `listen` call. */
  readonly open: () => void
}

const pending: Array<PendingServer> = []
let isIntercepting = false
let onListen: (() => void) | undefined
/** The instance's own port, and the HTTP server that listens on it. */
let assigned: { readonly port: number; readonly onListening: () => void; server?: Net.Server } | undefined

/** Only HTTP and HTTPS servers have this property. */
const isHttp = (server: Net.Server): boolean => "requestTimeout" in server

/** Returns the port passed to `listen`, or 0 if there is none. */
const portOf = ([first]: Values): number => {
  const port = typeof first === "object" && first !== null && "port" in first ? first.port : first
  const number = typeof port === "string" ? Number(port) : port
  return typeof number === "number" && Number.isInteger(number) ? number : 0
}

const restore = (server: Net.Server): void => {
  for (const name of ["address", "listening", "close"]) Reflect.deleteProperty(server, name)
}

const simulateListen = (server: Net.Server, port: number, values: Values): void => {
  const host = values.find((value) => typeof value === "string" && Number.isNaN(Number(value)))
  const address = { address: typeof host === "string" ? host : "::", family: "IPv6", port }
  const close = (done?: unknown): Net.Server => {
    if (typeof done === "function") server.once("close", () => done())
    restore(server)
    return server.close()
  }
  const own = { address: () => address, listening: true, close }
  for (const [name, value] of Object.entries(own)) {
    Object.defineProperty(server, name, { value, configurable: true, writable: true })
  }
  const done = values.at(-1)
  if (typeof done === "function") server.once("listening", () => done.call(server))
  process.nextTick(() => server.emit("listening"))
}

export const install = (): void => {
  isIntercepting = true
  const prototype: object = Net.Server.prototype
  const listen: (this: Net.Server, ...values: Values) => Net.Server = Reflect.get(prototype, "listen")
  const listenOrKeep = function(this: Net.Server, ...values: Values): Net.Server {
    const port = portOf(values)
    if (port === assigned?.port) {
      if (isHttp(this)) assigned.server ??= this.once("listening", assigned.onListening)
      return listen.call(this, port, "127.0.0.1", values.find((value) => typeof value === "function"))
    }
    if (!isIntercepting || port === 0 || !isHttp(this)) return listen.apply(this, [...values])
    const open = (): void => {
      restore(this)
      this.on("error", (error) => console.error(`the function could not listen on port ${port}: ${error.message}`))
      listen.apply(this, [...values].filter((value) => typeof value !== "function"))
    }
    pending.push({ server: this, open })
    simulateListen(this, port, values)
    onListen?.()
    return this
  }
  Reflect.set(prototype, "listen", listenOrKeep)
}

/** Waits for the function to call `listen` on a server. This can take a while, because many apps connect to a
 * database first. */
export const wait = (timeoutMs: number): Promise<undefined> =>
  new Promise((resolve) => {
    if (first() !== undefined) return resolve(undefined)
    onListen = () => resolve(undefined)
    setTimeout(onListen, timeoutMs).unref()
  })

/** Returns the server on the instance's own port, or else the first one that called `listen`. */
export const first = (): Net.Server | undefined => assigned?.server ?? pending[0]?.server

/** Sets the instance's own port. Resolves once an HTTP server listens on it. */
export const assign = (port: number): Promise<void> =>
  new Promise((resolve) => {
    const onListening = (): void => {
      resolve()
      onListen?.()
    }
    assigned = { port, onListening }
  })

export const hasAssigned = (): boolean => assigned?.server !== undefined

/** Stops intercepting `listen` and performs the deferred calls. Used when the function's handler turns out not to be
 * a server. */
export const release = (): void => {
  isIntercepting = false
  for (const { open } of pending.splice(0)) open()
}
