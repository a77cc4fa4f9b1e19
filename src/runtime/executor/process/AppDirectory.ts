/** Gives the supervisor access to a directory that a running app can change. */
import * as Fs from "node:fs"
import process from "node:process"

/** Calls `use` with a path that keeps referring to `directory`, even if the app swaps it or a parent for a symlink.
 * Returns undefined if the app has already done so, or has removed or locked the directory. */
export const pin = async <A>(directory: string, use: (path: string) => Promise<A>): Promise<A | undefined> => {
  const handle = await Fs.promises.open(directory, Fs.constants.O_DIRECTORY).catch(() => undefined)
  if (handle === undefined) return undefined
  try {
    // Only Linux has sandboxes.
    if (process.platform !== "linux") return await use(directory)
    const pinned = `/proc/self/fd/${handle.fd}`
    return Fs.readlinkSync(pinned) === directory ? await use(pinned) : undefined
  } finally {
    await handle.close()
  }
}
