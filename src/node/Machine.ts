/** What the operating system tells of a running node: its disk, its files and its memory, and which ports it reaches.
 *
 * Boundary: numbers only; `admin/doctor` judges them. */
import * as Effect from "effect/Effect"
import { statfs } from "node:fs/promises"
import * as Net from "node:net"
import * as Os from "node:os"
import process from "node:process"
import type { Probes } from "../admin/doctor/Doctor.ts"
import * as OpenFiles from "../os/OpenFiles.ts"

const connectMs = 2000

const freeAt = (folder: string) =>
  statfs(folder).then(({ bavail, bsize }) => ({ folder, free: bavail * bsize }), () => undefined)

/** A container may have less than its machine. */
const memory = (): number => Math.min(Os.freemem(), process.availableMemory())

const accepts = ({ host, port }: { readonly host: string; readonly port: number }): Effect.Effect<boolean> =>
  Effect.callback((resume) => {
    const socket = Net.connect({ host, port, timeout: connectMs })
    const end = (isOpen: boolean) => () => {
      socket.destroy()
      resume(Effect.succeed(isOpen))
    }
    socket.on("connect", end(true)).on("error", end(false)).on("timeout", end(false))
    return Effect.sync(() => socket.destroy())
  })

/** For a node with this data folder. */
export const probes = (folder: string): Probes => ({
  accepts,
  machine: Effect.promise(async () => ({
    disk: await freeAt(folder),
    descriptors: { limit: OpenFiles.limit(), open: await OpenFiles.count() },
    memory: memory()
  }))
})
