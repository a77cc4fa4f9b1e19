/** Servers that a function tells to listen on a port, as `app.listen(3000)` does.
 *
 * Job: a function is reached through its node, by any number of instances on one machine, so an app opens no port of its
 * own: its server is told that it listens, and `Shape` finds it here when the module exports nothing else.
 * Boundary: only servers of `node:http` and only ports that are named: port 0 is for the function itself. Until it is known
 * whether the function is such an app, none is opened; those of a function of another shape are opened then. */
import * as Net from "node:net"

type Values = ReadonlyArray<unknown>

interface Kept {
  readonly server: Net.Server
  /** Opens the port after all. */
  readonly open: () => void
}

const kept: Array<Kept> = []
let keeps = false
let told: (() => void) | undefined

/** The port in the arguments of `listen`, if it is named. */
const portOf = ([first]: Values): number => {
  const port = typeof first === "object" && first !== null && "port" in first ? first.port : first
  const number = typeof port === "string" ? Number(port) : port
  return typeof number === "number" && Number.isInteger(number) ? number : 0
}

/** Lets a server believe that it listens. */
const pretend = (server: Net.Server, port: number, values: Values): void => {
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

/** From now on, in this thread. */
export const install = (): void => {
  keeps = true
  const prototype: object = Net.Server.prototype
  const listen: (this: Net.Server, ...values: Values) => Net.Server = Reflect.get(prototype, "listen")
  const listenOrKeep = function(this: Net.Server, ...values: Values): Net.Server {
    const port = portOf(values)
    // Only servers of http and https have this field.
    if (!keeps || port === 0 || !("requestTimeout" in this)) return listen.apply(this, [...values])
    const open = (): void => {
      Reflect.deleteProperty(this, "address")
      Reflect.deleteProperty(this, "listening")
      this.on("error", (error) => console.error(`the function could not open port ${port}: ${error.message}`))
      listen.apply(this, [...values].filter((value) => typeof value !== "function"))
    }
    kept.push({ server: this, open })
    pretend(this, port, values)
    told?.()
    return this
  }
  Reflect.set(prototype, "listen", listenOrKeep)
}

/** The first server that was told to listen, or will be within this time: many apps connect to a database before. */
export const first = async (patienceMs: number): Promise<Net.Server | undefined> => {
  if (kept.length === 0) {
    await new Promise<void>((resolve) => {
      told = resolve
      setTimeout(resolve, patienceMs)
    })
  }
  return kept[0]?.server
}

/** The function does not need its servers to be reached: those that were told to listen do, and later ones too. */
export const release = (): void => {
  keeps = false
  for (const { open } of kept.splice(0)) open()
}
