/** Intercepts calls such as `app.listen(3000)`, so that many instances of an app can run on one machine.
 *
 * An intercepted server appears to listen but opens no port, and `HandlerDetection` can use it as the handler. Port 0
 * and non-HTTP servers are not intercepted. In the process runtime, a server that asks for the port assigned to the
 * instance does open that port, but only on the loopback interface. */
import * as Net from "node:net"
import process from "node:process"
import * as FunctionScope from "./FunctionScope.ts"

type Values = ReadonlyArray<unknown>

interface PendingServer {
  readonly server: Net.Server
  readonly port: number
  /** Performs the real `listen` call. */
  readonly open: () => void
}

interface State {
  readonly pending: Array<PendingServer>
  isReleased: boolean
  onListen?: () => void
}

const state = FunctionScope.local((): State => ({ pending: [], isReleased: false }))
/** The instance's own port, and the HTTP server that listens on it. */
let assigned: { readonly port: number; readonly followsVariable: boolean; server?: Net.Server } | undefined
const watchers: Array<() => void> = []
const listening = Promise.withResolvers<void>()

/** The default `PORT` of a handler. It is never opened, so every instance can use it. */
export const simulatedPort = "3000"

/** Resolves once an HTTP server listens on the instance's own port. */
export const opened: Promise<void> = listening.promise

const onOpened = (): void => {
  listening.resolve()
  state().onListen?.()
}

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

type Listen = (this: Net.Server, ...values: Values) => Net.Server

export const wrap = (listen: Listen): Listen =>
  function listenOrKeep(...values) {
    const port = portOf(values)
    const isAlias = assigned?.followsVariable === true && assigned.server === undefined && isHttp(this) &&
      port !== 0 && port === Number(process.env["PORT"])
    if (assigned !== undefined && (port === assigned.port || isAlias)) {
      if (isHttp(this) && assigned.server === undefined) {
        assigned.server = this.once("listening", onOpened)
        for (const watcher of watchers) watcher()
      }
      return listen.call(this, assigned.port, "127.0.0.1", values.find((value) => typeof value === "function"))
    }
    if (state().isReleased || port === 0 || !isHttp(this)) return listen.apply(this, [...values])
    const open = (): void => {
      restore(this)
      this.on("error", (error) => console.error(`the function could not listen on port ${port}: ${error.message}`))
      listen.apply(this, [...values].filter((value) => typeof value !== "function"))
    }
    state().pending.push({ server: this, port, open })
    simulateListen(this, port, values)
    state().onListen?.()
    for (const watcher of watchers) watcher()
    return this
  }

export const install = (): void => {
  state().isReleased = false
  const prototype: object = Net.Server.prototype
  Reflect.set(prototype, "listen", wrap(Reflect.get(prototype, "listen")))
}

/** Waits for the function to call `listen` on a server. This can take a while, because many apps connect to a
 * database first. */
export const wait = (timeoutMs: number): Promise<undefined> =>
  new Promise((resolve) => {
    if (first() !== undefined) return resolve(undefined)
    const onListen = state().onListen = () => resolve(undefined)
    setTimeout(onListen, timeoutMs).unref()
  })

/** Returns the server on the instance's own port, or else the first one that called `listen`. */
export const first = (): Net.Server | undefined => assigned?.server ?? state().pending[0]?.server

/** Sets the instance's own port. With `followsVariable`, that port also replaces any other value of `PORT`. */
export const assign = (port: number, { followsVariable }: { readonly followsVariable: boolean }): void => {
  assigned = { port, followsVariable }
}

/** Calls `watcher` whenever an HTTP server becomes a candidate for `first`. */
export const watch = (watcher: () => void): void => void watchers.push(watcher)

/** Lists the ports that servers asked for but did not get. */
export const fixedPorts = (): ReadonlyArray<number> =>
  state().pending.filter(({ server }) => server.listening).map(({ port }) => port)

export const hasAssigned = (): boolean => assigned?.server !== undefined

/** Stops intercepting `listen` and performs the deferred calls. Used when the function's handler turns out not to be
 * a server. */
export const release = (): void => {
  state().isReleased = true
  for (const { open } of state().pending.splice(0)) open()
}
