/** Once the node is stopping, sends a function's connections to `SHOAL_SERVER` to the local listener, which stays open
 * until the last instance has stopped. It is not used earlier, because no firewall rule can name its random port.
 *
 * The variable itself keeps naming the HTTP listener, because functions also use it in callback URLs, which must outlive
 * the node's process. Both listeners have the same host, so only the port changes. */
import type { Socket } from "node:net"
import process from "node:process"

/** The local listener's port, by the `host:port` of the HTTP listener. A node has at most two of those. */
const ports = new Map<string, number>()
/** The open connections to the HTTP listener. */
const direct = new Set<Socket>()
let isActive = false

/** Redirects all later connections. Returns the client ports of the earlier ones, which the node must keep open because
 * a connection pool may reuse them at any moment. */
export const activate = (): Uint8Array => {
  isActive = true
  return Buffer.from([...direct].map(({ localPort }) => localPort).join())
}

/** Applies a function's variables. */
export const route = (env: Readonly<Record<string, string>>): void => {
  const server = URL.parse(env["SHOAL_SERVER"] ?? "")
  const local = URL.parse(env["SHOAL_LOCAL_SERVER"] ?? "")
  if (server === null || server.hostname !== local?.hostname) return
  ports.set(`${server.hostname.replace(/^\[|\]$/g, "")}:${server.port || 80}`, Number(local.port))
}

export const install = (): void => {
  const { prototype } = process.getBuiltinModule("node:net").Socket
  const apply = (connect: Function, socket: Socket, values: Array<unknown>): unknown => {
    // `net.connect` passes its arguments in an array.
    const list: Array<unknown> = Array.isArray(values[0]) ? values[0] : values
    const [options] = list
    if (typeof options === "object" && options !== null && "host" in options && "port" in options) {
      const port = ports.get(`${String(options.host)}:${String(options.port)}`)
      if (port !== undefined && isActive) list[0] = { ...options, port }
      else if (port !== undefined) direct.add(socket.once("close", () => direct.delete(socket)))
    }
    return Reflect.apply(connect, socket, values)
  }
  Reflect.set(prototype, "connect", new Proxy(Reflect.get(prototype, "connect"), { apply }))
}
