/** Measures the files from `memfd_create` that processes hold open, on Linux. Unless they are mapped, their pages are
 * part of no process's resident size. */
import * as Fs from "node:fs"

/** Each descriptor costs a system call, and a server may have thousands of sockets. */
const maxDescriptors = 1024

/** Returns undefined if the process has exited, has closed the file, or may not be inspected. */
const attempt = <A>(read: () => A): A | undefined => {
  try {
    return read()
  } catch {
    return undefined
  }
}

/** Counts each file once, without its holes. */
export const bytesOf = (pids: ReadonlyArray<number>): number => {
  const links = pids.values()
    .flatMap((pid) => attempt(() => Fs.readdirSync(`/proc/${pid}/fd`))?.map((fd) => `/proc/${pid}/fd/${fd}`) ?? [])
  const sizes = new Map<number, number>()
  for (const link of links.take(maxDescriptors)) {
    // Any other file could be on a share that hangs.
    const stats = attempt(() => Fs.readlinkSync(link).startsWith("/memfd:") ? Fs.statSync(link) : undefined)
    if (stats !== undefined) sizes.set(stats.ino, 512 * stats.blocks)
  }
  return sizes.values().reduce((total, bytes) => total + bytes, 0)
}
