/** Chooses the ports for a replacement node on the same machine. If another process binds a chosen port before the
 * new node does, the launch fails and is retried. */
import * as Dgram from "node:dgram"
import * as Net from "node:net"

const tries = 64

const isFreeForStreams = (host: string, port: number): Promise<boolean> =>
  new Promise((resolve) => {
    const server = Net.createServer()
    server.once("error", () => resolve(false))
    server.listen({ host, port }, () => server.close(() => resolve(true)))
  })

const isFreeForDatagrams = (host: string, port: number): Promise<boolean> =>
  new Promise((resolve) => {
    const socket = Dgram.createSocket(host.includes(":") ? "udp6" : "udp4")
    socket.once("error", () => socket.close(() => resolve(false)))
    socket.bind({ address: host, port }, () => socket.close(() => resolve(true)))
  })

/** A node's cluster ports; 0 means any free port. */
export type Ports = Readonly<Record<"bind" | "rpc" | "data", number>>

const firstFree = async (host: string, port: number, reserved: ReadonlySet<number>): Promise<number> => {
  if (port === 0) return 0
  for (let candidate = port; candidate <= Math.min(port + tries, 65_535); candidate++) {
    if (candidate !== port && reserved.has(candidate)) continue
    if (await isFreeForStreams(host, candidate) && await isFreeForDatagrams(host, candidate)) return candidate
  }
  return 0
}

/** Assigns each listener its configured port. If that port is in use, picks the next free port that is not reserved for
 * another listener. Successive replacements therefore alternate between two sets of ports. */
export const choose = async (
  configured: Ports,
  listeners: Readonly<Record<keyof Ports, { readonly host: string }>>
): Promise<Ports> => {
  const reserved = new Set(Object.values(configured))
  const take = async (name: keyof Ports): Promise<number> => {
    const port = await firstFree(listeners[name].host, configured[name], reserved)
    reserved.add(port)
    return port
  }
  return { bind: await take("bind"), rpc: await take("rpc"), data: await take("data") }
}
