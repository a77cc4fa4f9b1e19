/** Recognises a data folder that a later release has written, before anything in it is touched.
 *
 * Boundary: what the files mean is up to their owners. The file `version` holds the number of the folder's layout; without it the
 * layout is 1, the only one there is. Files that a later release has sealed in another way count as well: here they would pass for
 * damaged ones, and be set aside. */
import * as Fs from "node:fs/promises"
import * as Path from "node:path"
import * as Store from "../cluster/Store.ts"

const current = 1

/** Some file of each kind is enough. */
const folders = ["cluster", "membership", "records"]

const read = (file: string): Promise<Uint8Array | undefined> => Fs.readFile(file).catch(() => undefined)

/** Why this release cannot use the folder. */
export const problem = async (root: string): Promise<string | undefined> => {
  const text = new TextDecoder().decode(await read(Path.join(root, "version"))).trim()
  if (text !== "" && text !== String(current)) {
    return later(`its version is ${text.slice(0, 20)}, this release reads ${current}`)
  }
  for (const folder of folders) {
    const [first] = await Fs.readdir(Path.join(root, folder)).catch(() => [])
    const bytes = first === undefined ? undefined : await read(Path.join(root, folder, first))
    if (bytes !== undefined && Store.isSealedLater(bytes)) return later(`${folder}/${first} has a format of its own`)
  }
  return undefined
}

const later = (evidence: string): string =>
  `a later release of Shoal has written it (${evidence}); start that release on it, or name another folder`
