/** Chooses the address of the local listeners, by which the gateway recognizes the node's instances.
 *
 * A visitor who can make a function fetch any URL could try every port of 127.0.0.1. The address is therefore one of the
 * 16 million others in 127.0.0.0/8, at random, if the system has those. */
import { randomInt } from "node:crypto"
import * as Net from "node:net"

const connectMs = 3000

/** False if the system lacks the address, as macOS does, or if a firewall blocks its random ports. */
const isUsable = (host: string): Promise<boolean> =>
  new Promise((resolve) => {
    const server = Net.createServer((socket) => socket.destroy())
    server.on("error", () => resolve(false))
    server.listen({ host, port: 0 }, () => {
      const address = server.address()
      const port = typeof address === "object" ? address?.port ?? 0 : 0
      const socket = Net.connect({ host, port, timeout: connectMs })
      const finish = (isConnected: boolean): void => {
        socket.destroy()
        server.close()
        resolve(isConnected)
      }
      socket.on("connect", () => finish(true)).on("error", () => finish(false))
      // After a stall, the timer fires before the connection is noticed.
      socket.on("timeout", () => setImmediate(finish, false))
    })
  })

export const fallback = "127.0.0.1"

const random = (): string => `127.${randomInt(1, 255)}.${randomInt(256)}.${randomInt(1, 255)}`

/** Returns an address that is as usable as the chosen one, but does not reveal it. */
export const another = (chosen: string): string => chosen === fallback ? fallback : random()

/** Returns undefined if no program on this machine could reach such a listener. */
export const choose = async (): Promise<string | undefined> => {
  for (const host of [random(), fallback]) {
    if (await isUsable(host)) return host
  }
  return undefined
}
