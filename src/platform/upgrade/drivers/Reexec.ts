/** Replaces this process with another release through `execve`, keeping the PID and the listening sockets. Not
 * available on Windows.
 *
 * On exec, Node closes every descriptor except stdio. The only way to keep a socket is therefore to put it in place of
 * stdin, and Node has no `dup2` to do that. Instead, a helper process holds the socket while this process closes stdin,
 * and then sends the socket back. The kernel assigns it the lowest free descriptor, which is now 0.
 *
 * This preserves only one socket. A node without public listeners preserves its HTTP socket. A node
 * with public listeners gives all of its listeners to a second helper, and preserves the IPC channel to
 * that helper. The new release then requests the listeners over that channel. */
import { type ChildProcess, spawn } from "node:child_process"
import * as Fs from "node:fs"
import process from "node:process"
import type { Sockets } from "../../../os/process/ServiceManager.ts"

type Env = typeof process.env
type Name = keyof Sockets

export interface Next {
  /** The path to the new release's `shoal.js`. */
  readonly entry: string
  readonly args: ReadonlyArray<string>
  readonly env: Env
}

/** The surviving socket's file descriptor after the exec. */
const kept = 0
const socketVariable = "SHOAL_SOCKET"
/** The environment variable that names the sockets that the helper will send, in order. */
const namesVariable = "SHOAL_SOCKETS"
const names: ReadonlyArray<Name> = ["http", "public", "publicTls"]

/** Lists the descriptors to pass to a child process. `inherited` gives each socket's descriptor number in the child,
 * counting up from `first`. */
export const renumber = (sockets: Sockets, first: number): {
  readonly descriptors: ReadonlyArray<number>
  readonly inherited: { readonly [N in Name]?: number }
} => {
  const present = names.filter((name) => sockets[name] !== undefined)
  return {
    descriptors: present.flatMap((name) => sockets[name] ?? []),
    inherited: Object.fromEntries(present.map((name, at) => [name, first + at]))
  }
}

/** The source code of the helper process. It sends raw handles instead of socket objects, so that neither process
 * starts accepting or reading on them. It exits on request, or when its parent exits. */
const helper = `process.on("disconnect", () => process.exit())
process.on("message", (message) => {
  if (message === "exit") process.exit()
  for (let at = 0; at < Number(process.argv[1]); at++) {
    process.send(at, new (require("node:net").Socket)({ fd: 4 + at, readable: false, writable: false })._handle)
  }
})`

const startHelper = (descriptors: ReadonlyArray<number>): ChildProcess => {
  const child = spawn(process.execPath, ["-e", helper, String(descriptors.length)], {
    stdio: ["ignore", "ignore", "ignore", "ipc", ...descriptors],
    detached: true
  })
  child.on("error", () => {}).unref()
  child.channel?.unref()
  return child
}

const descriptorOf = (handle: unknown): number | undefined => {
  const fd: unknown = typeof handle === "object" && handle !== null ? Reflect.get(handle, "fd") : undefined
  return typeof fd === "number" && fd >= 0 ? fd : undefined
}

/** Asks a helper for its sockets. The result is shorter than `count` if the helper has died. */
const receive = (peer: NodeJS.EventEmitter & Pick<typeof process, "connected" | "send">, count: number) =>
  new Promise<ReadonlyArray<number | undefined>>((resolve) => {
    const received: Array<number | undefined> = []
    const finish = () => {
      peer.off("message", onMessage).off("disconnect", finish)
      resolve(received)
    }
    const onMessage = (_: unknown, handle: unknown) => {
      if (received.push(descriptorOf(handle)) < count) return
      peer.send?.("exit", () => finish())
    }
    if (!peer.connected) return finish()
    peer.on("message", onMessage).on("disconnect", finish)
    peer.send?.("send", (error: Error | null) => error === null || finish())
  })

/** Returns the sockets inherited across the exec, and unsets their variables. */
export const take = async (env: Env): Promise<Sockets | undefined> => {
  const socket = env[socketVariable]
  const sent = env[namesVariable]?.split(",")
  Reflect.deleteProperty(env, socketVariable)
  Reflect.deleteProperty(env, namesVariable)
  if (sent === undefined) return socket === undefined ? undefined : { http: Number(socket) }
  const descriptors = await receive(process, sent.length)
  return Object.fromEntries(sent.map((name, at) => [name, descriptors[at]]))
}

const tries = 5

const release = (descriptor: number): void => {
  try {
    Fs.closeSync(descriptor)
  } catch {
    // The descriptor is already closed.
  }
}

/** Keeps a socket open in a helper process. The returned function moves the socket to descriptor 0, and resolves to
 * false if that fails. */
const holdOne = (descriptor: number, tried = 0): () => Promise<boolean> => {
  const child = startHelper([descriptor])
  return async () => {
    child.channel?.ref()
    release(kept)
    const [found] = await receive(child, 1)
    if (found === undefined || found === kept) return found === kept
    // Something else in this process took descriptor 0 first.
    return tried < tries && holdOne(found, tried + 1)()
  }
}

/** Keeps listening sockets open while the node shuts down. Call the returned function just before `exec`. It resolves
 * to the environment variables that tell the new release where to find the sockets. If the sockets were lost, the
 * result is empty. */
export const hold = (sockets: Sockets): () => Promise<Env> => {
  const { descriptors, inherited } = renumber(sockets, 0)
  const isHttpOnly = sockets.public === undefined && sockets.publicTls === undefined
  const survivor = isHttpOnly ? sockets.http : descriptorOf(startHelper(descriptors).channel)
  if (survivor === undefined) return () => Promise.resolve({})
  const env = isHttpOnly
    ? { [socketVariable]: String(kept) }
    : { [namesVariable]: Object.keys(inherited).join(","), NODE_CHANNEL_FD: String(kept) }
  const move = holdOne(survivor)
  return async () => await move() ? env : {}
}

/** Executes the new release. Throws if `execve` is unavailable or fails. */
export const exec = ({ args, entry, env }: Next): never => {
  if (process.execve === undefined) throw new Error("this platform does not support restarting a node in place")
  return process.execve(process.execPath, [process.execPath, ...process.execArgv, entry, ...args], env)
}
