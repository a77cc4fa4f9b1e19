/** Detects whether a newer release wrote the data directory. Without this check, the node would mistake files in a
 * newer format for corrupt files and quarantine them.
 *
 * The `version` file holds the format number. If it is missing, the format is 1. */
import * as Fs from "node:fs/promises"
import * as Path from "node:path"
import * as Store from "../../library/cluster/Store.ts"
import * as StoredDirectory from "../../platform/stored/Directory.ts"

/** The format check reads one file from each of these directories. */
const sampledDirectories = ["cluster", "membership", "records"]

const read = (file: string): Promise<Uint8Array | undefined> => Fs.readFile(file).catch(() => undefined)

/** Returns the reason this release cannot use the directory, if there is one. */
export const findIncompatibility = async (root: string): Promise<string | undefined> => {
  const text = new TextDecoder().decode(await read(Path.join(root, "version"))).trim()
  if (!StoredDirectory.formats.includes(text)) {
    const newest = StoredDirectory.formats.at(-1)
    return describeNewerFormat(`its version is ${text.slice(0, 20)}, but this release reads only up to ${newest}`)
  }
  for (const folder of sampledDirectories) {
    const [first] = await Fs.readdir(Path.join(root, folder)).catch(() => [])
    const bytes = first === undefined ? undefined : await read(Path.join(root, folder, first))
    if (bytes !== undefined && Store.isSealedLater(bytes)) {
      return describeNewerFormat(`${folder}/${first} has an unknown format`)
    }
  }
  return undefined
}

const describeNewerFormat = (evidence: string): string =>
  `it was written by a newer release of Shoal (${evidence}); run that release, or use another data directory`
