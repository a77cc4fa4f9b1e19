/** A Unix socket in the data directory. Processes in other containers cannot see the lock holder's PID, so they
 * connect to this socket to check whether the holder is alive. Available only on Linux, and only on file systems
 * that support sockets. */
import * as Crypto from "node:crypto"
import * as Fs from "node:fs"
import * as Net from "node:net"
import * as Path from "node:path"
import process from "node:process"

export interface LockSocket {
  /** The socket's file name. */
  readonly name: string
  /** Stops listening and deletes the socket file. */
  readonly close: () => Promise<void>
}

const pattern = /^\.lock-[0-9a-f-]{36}\.s$/

/** Socket paths are limited to about 100 bytes, so the path refers to the directory by its file descriptor instead of
 * its name. */
const socketPath = (descriptor: number, name: string): string => `/proc/self/fd/${descriptor}/${name}`

export const open = async (folder: string): Promise<LockSocket | undefined> => {
  if (process.platform !== "linux") return undefined
  const descriptor = Fs.openSync(folder, "r")
  const name = `.lock-${Crypto.randomUUID()}.s`
  const server = Net.createServer((connection) => connection.destroy())
  const isOpen = await new Promise<boolean>((resolve) => {
    server.once("error", () => resolve(false))
    server.listen(socketPath(descriptor, name), () => resolve(true))
  })
  if (!isOpen) {
    Fs.closeSync(descriptor)
    return undefined
  }
  server.on("error", () => {})
  server.unref()
  return {
    name,
    close: () =>
      new Promise((resolve) =>
        server.close(() => {
          Fs.closeSync(descriptor)
          resolve()
        })
      )
  }
}

const notListeningCodes: ReadonlySet<string | undefined> = new Set(["ECONNREFUSED", "ENOENT", "ENOTSOCK"])

/** Checks whether a process is listening on the socket. Returns true even if that process is suspended. */
export const isListening = async (folder: string, name: string): Promise<boolean> => {
  if (process.platform !== "linux" || !pattern.test(name)) return false
  const descriptor = Fs.openSync(folder, "r")
  const connection = Net.connect(socketPath(descriptor, name))
  const isConnected = await new Promise<boolean>((resolve) => {
    connection.once("connect", () => resolve(true))
    connection.once("error", (error: NodeJS.ErrnoException) => resolve(!notListeningCodes.has(error.code)))
  })
  connection.destroy()
  Fs.closeSync(descriptor)
  return isConnected
}

/** Deletes a socket file left behind by a killed process. */
export const remove = async (folder: string, name: string): Promise<void> => {
  if (pattern.test(name)) await Fs.promises.rm(Path.join(folder, name), { force: true })
}
