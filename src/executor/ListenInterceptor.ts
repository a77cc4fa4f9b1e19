/** Intercepts calls such as `app.listen(3000)`, so that many instances of an app can run on one machine.
 *
 * The server appears to listen, and `HandlerDetection` can use it as the handler. Port 0 and non-HTTP servers are
 * not intercepted. */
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

/** Returns the port passed to `listen`, or 0 if there is none. */
const portOf = ([first]: Values): number => {
  const port = typeof first === "object" && first !== null && "port" in first ? first.port : first
  const number = typeof port === "string" ? Number(port) : port
  return typeof number === "number" && Number.isInteger(number) ? number : 0
}

const simulateListen = (server: Net.Server, port: number, values: Values): void => {
  const host = values.find((value) => typeof value === "string" && Number.isNaN(Number(value)))
  const address = { address: typeof host === "string" ? host : "::", family: "IPv6", port }
  const own = { address: () => address, listening: true }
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
    // Only HTTP and HTTPS servers have this property.
    if (!isIntercepting || port === 0 || !("requestTimeout" in this)) return listen.apply(this, [...values])
    const open = (): void => {
      Reflect.deleteProperty(this, "address")
      Reflect.deleteProperty(this, "listening")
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
export const first = async (timeoutMs: number): Promise<Net.Server | undefined> => {
  if (pending.length === 0) {
    await new Promise<void>((resolve) => {
      onListen = resolve
      setTimeout(resolve, timeoutMs)
    })
  }
  return pending[0]?.server
}

/** Stops intercepting `listen` and performs the deferred calls. Used when the function's handler turns out not to be
 * a server. */
export const release = (): void => {
  isIntercepting = false
  for (const { open } of pending.splice(0)) open()
}
