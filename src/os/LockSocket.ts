/** Shows processes in other containers that the holder of a folder lives: it listens on a socket in that folder.
 *
 * Boundary: Linux only, where containers have process ids of their own; elsewhere, and on file systems that take no sockets, there is
 * none. Other machines that share the folder do not reach it. */
import * as Crypto from "node:crypto"
import * as Fs from "node:fs"
import * as Net from "node:net"
import * as Path from "node:path"
import process from "node:process"

export interface LockSocket {
  /** Of its file in the folder. */
  readonly name: string
  /** Removes it. */
  readonly close: () => Promise<void>
}

const pattern = /^\.lock-[0-9a-f-]{36}\.s$/

/** The path of a socket has about 100 bytes, that of a folder any number: the folder is named by its descriptor. */
const within = (descriptor: number, name: string): string => `/proc/self/fd/${descriptor}/${name}`

export const open = async (folder: string): Promise<LockSocket | undefined> => {
  if (process.platform !== "linux") return undefined
  const descriptor = Fs.openSync(folder, "r")
  const name = `.lock-${Crypto.randomUUID()}.s`
  const server = Net.createServer((connection) => connection.destroy())
  const isOpen = await new Promise<boolean>((resolve) => {
    server.once("error", () => resolve(false))
    server.listen(within(descriptor, name), () => resolve(true))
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

const gone: ReadonlySet<string | undefined> = new Set(["ECONNREFUSED", "ENOENT", "ENOTSOCK"])

/** Whether a process listens on it, also one that stands still. */
export const answers = async (folder: string, name: string): Promise<boolean> => {
  if (process.platform !== "linux" || !pattern.test(name)) return false
  const descriptor = Fs.openSync(folder, "r")
  const connection = Net.connect(within(descriptor, name))
  const isThere = await new Promise<boolean>((resolve) => {
    connection.once("connect", () => resolve(true))
    connection.once("error", (error: NodeJS.ErrnoException) => resolve(!gone.has(error.code)))
  })
  connection.destroy()
  Fs.closeSync(descriptor)
  return isThere
}

/** Removes the file that a killed holder left. */
export const remove = async (folder: string, name: string): Promise<void> => {
  if (pattern.test(name)) await Fs.promises.rm(Path.join(folder, name), { force: true })
}
