/** Brings a writable copy of an app's files in line with an extracted version.
 *
 * Copying a large app takes seconds, while comparing its metadata takes a fraction of that. So a copy is reused:
 * whatever an instance added or changed is deleted, and only the files that are missing or differ are copied. A process
 * cannot change a file without changing its `ctime`. The asset cache hard-links the files that versions have in common,
 * so an unchanged source file keeps its inode. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import { setImmediate as nextTurn } from "node:timers/promises"

/** Synchronous calls are several times faster, but must yield this often to avoid stalling proxied calls. */
const TurnMs = 4
const MaxSyncBytes = 1024 * 1024

/** For each path in a copy, fingerprints of the source and of the copy, taken when it was made. */
export type Fingerprints = ReadonlyMap<string, readonly [source: string, copy: string]>

const sourcePrint = (stats: Fs.Stats): string =>
  stats.isDirectory() ? "" : `${stats.ino} ${stats.size} ${stats.mtimeMs}`

const copyPrint = (stats: Fs.Stats): string =>
  `${stats.mode} ${stats.isDirectory() ? "" : `${sourcePrint(stats)} ${stats.ctimeMs} ${stats.nlink}`}`

const copyFile = async (from: string, to: string, stats: Fs.Stats): Promise<void> => {
  const mode = stats.mode | 0o200
  if (stats.size > MaxSyncBytes) {
    await Fs.promises.copyFile(from, to, Fs.constants.COPYFILE_FICLONE)
    Fs.chmodSync(to, mode)
  } else Fs.writeFileSync(to, Fs.readFileSync(from), { mode, flag: "wx" })
  // File servers derive ETags from the modification time, so it must not differ between instances.
  Fs.utimesSync(to, stats.atime, stats.mtime)
}

/** Makes the directory `target` identical to `source`. `known` describes the files that an earlier call left there. */
export const update = async (source: string, target: string, known: Fingerprints): Promise<Fingerprints> => {
  const prints = new Map<string, readonly [string, string]>()
  let yieldedAt = performance.now()
  const directories = [""]
  for (const directory of directories) {
    const present = new Set(Fs.readdirSync(target + directory))
    for (const name of Fs.readdirSync(source + directory)) {
      const path = directory + Path.sep + name
      const from = source + path
      const to = target + path
      const old = known.get(path)
      const stats = Fs.lstatSync(from)
      if (!stats.isDirectory() && !stats.isFile()) continue
      if (stats.isDirectory()) directories.push(path)
      const exists = present.delete(name)
      if (exists && old?.[0] === sourcePrint(stats) && old[1] === copyPrint(Fs.lstatSync(to))) prints.set(path, old)
      else {
        if (exists) await Fs.promises.rm(to, { recursive: true })
        if (stats.isDirectory()) Fs.mkdirSync(to)
        else await copyFile(from, to, stats)
        prints.set(path, [sourcePrint(stats), copyPrint(Fs.lstatSync(to))])
      }
      if (performance.now() - yieldedAt < TurnMs) continue
      await nextTurn()
      yieldedAt = performance.now()
    }
    for (const name of present) await Fs.promises.rm(Path.join(target, directory, name), { recursive: true })
  }
  return prints
}
