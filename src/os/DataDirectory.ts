/** Makes the folder that a node, or `shoal dev`, keeps its data in.
 *
 * Boundary: only the folders; what is in them and who holds them is for `NodeStore` and `FolderLock`. */
import * as Crypto from "node:crypto"
import * as Fs from "node:fs/promises"
import * as Path from "node:path"
import * as SystemError from "./SystemError.ts"

/** Makes the entries of a folder durable. */
export const sync = async (folder: string): Promise<void> => {
  const handle = await Fs.open(folder, "r")
  try {
    await handle.sync()
  } finally {
    await handle.close()
  }
}

/** Puts a file into a folder that is there, durably and whole, in place of the one that had its name. */
export const put = async (file: string, content: string | Uint8Array): Promise<void> => {
  const temporary = `${file}.${Crypto.randomUUID()}.tmp`
  await Fs.writeFile(temporary, content, { mode: 0o600, flush: true })
  await Fs.rename(temporary, file)
  await sync(Path.dirname(file))
}

/** Creates the folders that are missing, durably. One by one, because Node's own `recursive` never ends where the
 * system reports a missing folder although its parent exists, as below `/proc`. */
export const make = async (folder: string): Promise<void> => {
  try {
    await makeOne(folder)
  } catch (cause) {
    const parent = Path.dirname(folder)
    if (SystemError.codeOf(cause) !== "ENOENT" || parent === folder) throw cause
    // Retry even if the parent exists by now: another process may have just created it.
    await make(parent)
    await makeOne(folder)
  }
}

const makeOne = async (folder: string): Promise<void> => {
  try {
    await Fs.mkdir(folder, { mode: 0o700 })
  } catch (cause) {
    if (await isFolder(folder)) return
    throw cause
  }
  await sync(Path.dirname(folder))
}

const isFolder = (path: string): Promise<boolean> => Fs.stat(path).then((found) => found.isDirectory(), () => false)
