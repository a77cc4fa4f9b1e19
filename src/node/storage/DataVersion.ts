/** Detects whether a newer release wrote the data directory. Without this check, the node would mistake files in a
 * newer format for corrupt files and quarantine them.
 *
 * The `version` file holds the format number. If it is missing, the format is 1. Format 2 has the same files, and marks
 * a cluster with volumes, because a release that reads only format 1 would run their apps with empty directories. */
import { existsSync, readFileSync } from "node:fs"
import * as Fs from "node:fs/promises"
import * as Path from "node:path"
import * as Store from "../../library/cluster/Store.ts"
import * as DataDirectory from "../../os/DataDirectory.ts"

const current = 2

/** The format check reads one file from each of these directories. */
const sampledDirectories = ["cluster", "membership", "records"]

const read = (file: string): Promise<Uint8Array | undefined> => Fs.readFile(file).catch(() => undefined)

/** Returns the reason this release cannot use the directory, if there is one. */
export const findIncompatibility = async (root: string): Promise<string | undefined> => {
  const text = new TextDecoder().decode(await read(Path.join(root, "version"))).trim()
  if (!["", "1", String(current)].includes(text)) {
    return describeNewerFormat(
      `its version is ${text.slice(0, 20)}, but this release reads only versions 1 and ${current}`
    )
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

export const hasVolumes = (root: string): boolean => {
  const file = Path.join(root, "version")
  return existsSync(file) && readFileSync(file, "utf8").trim() === String(current)
}

export const mark = async (root: string, withVolumes: boolean): Promise<void> => {
  if (withVolumes !== hasVolumes(root)) {
    await DataDirectory.put(Path.join(root, "version"), `${withVolumes ? current : 1}\n`)
  }
}

const describeNewerFormat = (evidence: string): string =>
  `it was written by a newer release of Shoal (${evidence}); run that release, or use another data directory`
