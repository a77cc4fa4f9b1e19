/** Replaces this process with another release through `execve`, keeping the PID and the listening socket. Not
 * available on Windows.
 *
 * Node closes every descriptor except stdio on exec and has no `dup2`, so the socket must replace stdin. A helper
 * process holds the socket and sends it back after stdin is closed. The kernel then gives the socket the lowest
 * free descriptor, which is 0. */
import { spawn } from "node:child_process"
import * as Fs from "node:fs"
import * as Net from "node:net"
import process from "node:process"

export interface Next {
  /** The path to the new release's `shoal.js`. */
  readonly entry: string
  readonly args: ReadonlyArray<string>
  readonly env: typeof process.env
}

/** The socket's file descriptor after the exec. */
const kept = 0
const variable = "SHOAL_SOCKET"

/** The environment that tells the new release where to find the socket. */
export const socketEnv = { [variable]: String(kept) }

/** Returns the descriptor of the socket inherited across the exec, and unsets its variable. */
export const take = (env: typeof process.env): number | undefined => {
  const value = env[variable]
  Reflect.deleteProperty(env, variable)
  return value === undefined ? undefined : Number(value)
}

/** The helper opens, sends and closes the socket in one tick, so that it never accepts a connection. */
const helper = `process.on("disconnect", () => process.exit())
process.on("message", () => {
  const server = require("node:net").createServer()
  server.listen({ fd: 4 }, () => {
    process.send("", server)
    server.close()
  })
})`

const tries = 5

const descriptorOf = (server: unknown): number | undefined => {
  const handle: unknown = server instanceof Net.Server ? Reflect.get(server, "_handle") : undefined
  const fd: unknown = typeof handle === "object" && handle !== null ? Reflect.get(handle, "fd") : undefined
  return typeof fd === "number" && fd >= 0 ? fd : undefined
}

const release = (descriptor: number): void => {
  try {
    Fs.closeSync(descriptor)
  } catch {
    // The descriptor is already closed.
  }
}

/** Keeps a listening socket open in a helper process. The returned function moves the socket to descriptor 0, and
 * resolves to false if that fails. */
export const hold = (descriptor: number, tried = 0): () => Promise<boolean> => {
  const child = spawn(process.execPath, ["-e", helper], {
    stdio: ["ignore", "ignore", "ignore", "ipc", descriptor],
    detached: true
  })
  child.unref()
  child.channel?.unref()
  const received = new Promise<number | undefined>((resolve) => {
    child.once("message", (_, server) => resolve(descriptorOf(server)))
    child.once("exit", () => resolve(undefined))
    child.once("error", () => resolve(undefined))
  })
  return async () => {
    child.channel?.ref()
    release(kept)
    if (child.connected) child.send("")
    const found = await received
    if (found === undefined || found === kept) return found === kept
    // Something else in this process took descriptor 0 first.
    return tried < tries && hold(found, tried + 1)()
  }
}

/** Executes the new release. Throws if `execve` is unavailable or fails. */
export const exec = ({ args, entry, env }: Next): never => {
  if (process.execve === undefined) throw new Error("this platform does not support restarting a node in place")
  return process.execve(process.execPath, [process.execPath, ...process.execArgv, entry, ...args], env)
}
