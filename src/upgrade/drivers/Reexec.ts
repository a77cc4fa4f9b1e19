/** Makes this process another program, with the same process id.
 *
 * Job: keeps a listening socket open over the change: what connects meanwhile waits in the kernel. Node closes every descriptor but those
 * of stdin, stdout and stderr, and cannot copy one: so the socket takes the place of stdin. A helper process holds it and sends it back,
 * which gives it the lowest number that is free.
 * Boundary: everything else of this process is gone afterwards: who calls this has finished. Not on Windows. */
import { spawn } from "node:child_process"
import * as Fs from "node:fs"
import * as Net from "node:net"
import process from "node:process"

export interface Next {
  /** its `shoal.js` */
  readonly entry: string
  /** those of the command */
  readonly args: ReadonlyArray<string>
  readonly env: typeof process.env
}

/** The number that the socket has for the next program, and the variable that says so. */
const kept = 0
const variable = "SHOAL_SOCKET"

/** What tells the next program of it. */
export const told = { [variable]: String(kept) }

/** The socket that the former program of this process kept open. */
export const take = (env: typeof process.env): number | undefined => {
  const value = env[variable]
  Reflect.deleteProperty(env, variable)
  return value === undefined ? undefined : Number(value)
}

/** It must not accept what comes for the next program: so it closes the socket in the same turn in which it opens and sends it. */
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
    // it is free
  }
}

/** Holds a listening socket while this process closes its own. What is given back puts it where the next program finds it, or gives false:
 * then it is lost. */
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
    // another part of this process was faster
    return tried < tries && hold(found, tried + 1)()
  }
}

/** Ends this program. Throws where the system has no such call, or refuses it. */
export const become = ({ args, entry, env }: Next): never => {
  if (process.execve === undefined) throw new Error("this platform does not support restarting in place")
  return process.execve(process.execPath, [process.execPath, ...process.execArgv, entry, ...args], env)
}
