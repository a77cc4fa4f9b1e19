/** Measures disk space, open files, memory and port reachability for `shoal doctor`. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import { statfs } from "node:fs/promises"
import * as Net from "node:net"
import * as Memory from "../library/os/Memory.ts"
import * as OpenFiles from "../library/os/OpenFiles.ts"
import type { Probes } from "../platform/admin/doctor/Doctor.ts"

const connectMs = 2000

const freeAt = (folder: string) =>
  statfs(folder).then(({ bavail, bsize }) => ({ folder, free: bavail * bsize }), () => undefined)

/** Returns the available memory. In a container, this may be less than the host's free memory. */
const memory = (): number => Memory.makeReader()().availableMb * 2 ** 20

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

/** Creates the probes for a data directory. A simulation replaces them, because they use real I/O. */
export const Probing = Context.Reference<(folder: string) => Probes>("shoal/node/Probing", {
  defaultValue: () => probes
})

export const probes = (folder: string): Probes => ({
  accepts,
  machine: Effect.promise(async () => ({
    disk: await freeAt(folder),
    descriptors: { limit: OpenFiles.limit(), open: await OpenFiles.count() },
    memory: memory()
  }))
})
