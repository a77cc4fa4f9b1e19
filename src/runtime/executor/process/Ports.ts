/** Assigns loopback ports to apps and detects when they start listening. */
import { once } from "node:events"
import * as Fs from "node:fs/promises"
import * as Net from "node:net"
import { setTimeout as sleep } from "node:timers/promises"
import * as ResponseParser from "../adapters/ResponseParser.ts"

export const loopback = "127.0.0.1"
const PollMs = 10
const greetingMs = 3000

/** The ports assigned to apps. The OS considers a port free until the app listens on it, so it could offer the same
 * port twice. */
const reserved = new Set<number>()

export const reserve = async (): Promise<number> => {
  const server = Net.createServer((socket) => socket.destroy()).listen(0, loopback)
  await once(server, "listening")
  const { port } = server.address() as Net.AddressInfo
  await once(server.close(), "close")
  if (reserved.has(port)) return reserve()
  reserved.add(port)
  return port
}

export const release = (port: number): void => void reserved.delete(port)

const isOpen = async (host: string, port: number): Promise<boolean> => {
  const socket = Net.connect({ host, port })
  // A socket can connect to itself if the OS picks the target port as its local port.
  const isConnected = await once(socket, "connect").then(() => socket.localPort !== port, () => false)
  socket.destroy()
  return isConnected
}

/** Resolves to the loopback address that accepts connections, if there is one. */
export const findOpen = async (port: number): Promise<string | undefined> => {
  for (const host of [loopback, "::1"]) if (await isOpen(host, port)) return host
  return undefined
}

/** Repeats `findOpen` until it succeeds. Resolves to undefined once `signal` is aborted. */
export const waitUntilOpen = async (port: number, signal: AbortSignal): Promise<string | undefined> => {
  const pause = () => sleep(PollMs, undefined, { ref: false })
  for (await pause(); !signal.aborted; await pause()) {
    const host = await findOpen(port)
    if (host !== undefined) return host
  }
  return undefined
}

/** Calls `warn` if a server greets a new connection in HTTP/2. Other servers see a connection that closes at once. */
export const checkProtocol = (host: string, port: number, warn: (text: string) => void): void => {
  const socket = Net.connect({ host, port }).setTimeout(greetingMs).unref().end()
  socket.on("error", () => {}) // The app's first call reports a connection that fails.
  socket.once("timeout", () => socket.destroy()).once("data", (bytes: Buffer) => {
    socket.destroy()
    if (ResponseParser.isHttp2(bytes)) warn(ResponseParser.http2Only)
  })
}

/** Checks whether a server listens on `port` on all interfaces. Always false outside Linux. */
export const isExposed = async (port: number): Promise<boolean> => {
  const listener = new RegExp(`: 0+:${port.toString(16).padStart(4, "0")} 0+:0000 0A `, "i")
  const tables = ["tcp", "tcp6"].map((name) => Fs.readFile(`/proc/net/${name}`, "latin1").catch(() => ""))
  return (await Promise.all(tables)).some((table) => listener.test(table))
}
