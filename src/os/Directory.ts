/** Removes directories that apps and sandboxes have written to.
 *
 * Only root can empty a read-only or unreadable directory, such as Go's module cache or an overlay's work directory.
 * Its owner must restore the permissions first. Files keep their modes, because they may have other hard links. */
import * as Fs from "node:fs"

const everything = { recursive: true, force: true }
/** Names are read as bytes, because they need not be valid UTF-8. */
const listing = { withFileTypes: true, encoding: "buffer" } as const

const concurrentUnlinks = 16

const join = (parent: Buffer, { name }: Fs.Dirent<Buffer>): Buffer => Buffer.concat([parent, Buffer.from("/"), name])

const subdirectories = (parent: Buffer, entries: ReadonlyArray<Fs.Dirent<Buffer>>): ReadonlyArray<Buffer> =>
  entries.filter((entry) => entry.isDirectory()).map((entry) => join(parent, entry))

/** Deletes a few files at a time. `rm` queues them all at once, which takes memory for each, and makes every other file
 * operation in the process wait. */
const clear = async (path: Buffer): Promise<void> => {
  try {
    const stats = await Fs.promises.lstat(path)
    if (!stats.isDirectory()) return
    if ((stats.mode & 0o700) !== 0o700) await Fs.promises.chmod(path, 0o700)
    const entries = await Fs.promises.readdir(path, listing)
    const files = entries.filter((entry) => !entry.isDirectory())
    while (files.length > 0) {
      await Promise.allSettled(files.splice(-concurrentUnlinks).map((file) => Fs.promises.unlink(join(path, file))))
    }
    for (const child of subdirectories(path, entries)) await clear(child)
    await Fs.promises.rmdir(path)
  } catch {
    // If the directory is still in the way, the removal reports it.
  }
}

const unlockSync = (path: Buffer): void => {
  try {
    if (!Fs.lstatSync(path).isDirectory()) return
    Fs.chmodSync(path, 0o700)
    for (const child of subdirectories(path, Fs.readdirSync(path, listing))) unlockSync(child)
  } catch {
    // If the directory is still in the way, the removal reports it.
  }
}

/** Removes `path` if it exists, whatever the modes of the directories in it. Does not follow symlinks. */
export const remove = async (path: string): Promise<void> => {
  await clear(Buffer.from(path))
  await Fs.promises.rm(path, { ...everything, maxRetries: 2 })
}

/** Like `remove`, for small directories and for a process that is exiting. */
export const removeSync = (path: string): void => {
  try {
    Fs.rmSync(path, everything)
  } catch {
    unlockSync(Buffer.from(path))
    Fs.rmSync(path, everything)
  }
}
