/** Gives each sandbox a socket directory of its own, and connects to the sockets in it. */
import * as Fs from "node:fs"
import type * as Net from "node:net"
import * as Path from "node:path"
import * as Directory from "../../../os/Directory.ts"
import type { SocketDirectory } from "../pool/SocketDirectory.ts"

/** Linux's `O_PATH`, which opens a file only to refer to it. Node.js has no constant for it. */
const pathOnly = 0o10000000

/** Returns the path for an instance's socket, in a new directory. */
export const makePath = (folder: SocketDirectory): string => Path.join(Fs.mkdtempSync(`${folder.path}/`), "i.s")

/** Removes a directory that `makePath` created. Whatever remains is removed with the node's socket directory. */
export const remove = (directory: string): Promise<void> => Directory.remove(directory).catch(() => {})

/** Connects without following a symlink, with which a sandbox could direct the node to any socket on the host. */
export const connect = (socket: Net.Socket, path: string): void => {
  let descriptor: number | undefined
  try {
    descriptor = Fs.openSync(path, pathOnly | Fs.constants.O_NOFOLLOW)
    if (!Fs.fstatSync(descriptor).isSocket()) throw new Error("the instance replaced its socket with another file")
    socket.connect(`/proc/self/fd/${descriptor}`) // For a Unix socket, the system call is made before this returns.
  } catch (error) {
    socket.destroy(error as Error)
  } finally {
    if (descriptor !== undefined) Fs.closeSync(descriptor)
  }
}
