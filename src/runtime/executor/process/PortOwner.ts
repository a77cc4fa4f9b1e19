/** Verifies that a sandboxed app is the one listening on its port. Sandboxes share the host's network, so another app
 * could open the port first and receive this app's calls. Linux only. */
import * as Fs from "node:fs/promises"

/** Returns nothing for a process that has exited, and for the IPv6 table on a machine without IPv6. */
const orEmpty = <A>(reading: Promise<A>): Promise<A | ""> => reading.catch(() => "")

/** Rejects unless `port` has a listener, and all of its listeners belong to `pids`. Inside a sandbox, omit `pids`,
 * because only the sandbox's own processes are visible. */
export const verify = async (port: number, pids?: ReadonlyArray<number>): Promise<void> => {
  const row = new RegExp(`:${port.toString(16).padStart(4, "0")} 0+:0000 0A(?: +\\S+){5} +(\\d+)`, "gi")
  const tables = await Promise.all(["tcp", "tcp6"].map((name) => orEmpty(Fs.readFile(`/proc/net/${name}`, "latin1"))))
  const listeners = new Set(Array.from(tables.join("").matchAll(row), ([, inode]) => `socket:[${inode}]`))
  for (const pid of pids ?? (await Fs.readdir("/proc")).map(Number).filter(Number.isInteger)) {
    for (const name of await orEmpty(Fs.readdir(`/proc/${pid}/fd`))) {
      if (listeners.delete(await orEmpty(Fs.readlink(`/proc/${pid}/fd/${name}`))) && listeners.size === 0) return
    }
  }
  throw new Error(
    `port ${port} was opened, but not by a process in the app's sandbox. The app itself must listen on $PORT`
  )
}
