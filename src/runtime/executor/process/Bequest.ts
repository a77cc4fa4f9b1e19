/** Copies the files of an app that has exited to the new paths of its volume. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as Volume from "../../../contract/protocol/Volume.ts"
import * as AppDirectory from "./AppDirectory.ts"

const remove = (path: string): Promise<void> => Fs.promises.rm(path, { recursive: true, force: true })

/** Copies over the deployed files instead of replacing them, because a sandbox's directory has only the app's changes.
 * Any other directory began as a copy of `deployed`, so the app has deleted what it lacks. */
export const copy = async (from: string, to: string, deployed: string | undefined): Promise<void> => {
  const stats = await Fs.promises.lstat(from)
  if (stats.isDirectory()) {
    if (Fs.statSync(to, { throwIfNoEntry: false })?.isDirectory() === false) await remove(to)
    await Fs.promises.mkdir(to, { recursive: true })
    const names = await Fs.promises.readdir(from)
    const hadFiles = deployed !== undefined && Fs.statSync(deployed, { throwIfNoEntry: false })?.isDirectory() === true
    const deleted = new Set(hadFiles ? await Fs.promises.readdir(deployed) : []).difference(new Set(names))
    for (const name of deleted) await remove(Path.join(to, name))

    // A database comes before its journals, so that only the deployed ones are removed.
    for (const name of names.sort()) {
      await copy(Path.join(from, name), Path.join(to, name), hadFiles ? Path.join(deployed, name) : undefined)
    }
    return
  }
  await Promise.all(["", ...Volume.sidecars].map((suffix) => remove(to + suffix)))
  // Any other kind of file is a socket, a pipe, or the mark of a file that a sandboxed app has deleted.
  if (!stats.isFile() && !stats.isSymbolicLink()) return
  await Fs.promises.cp(from, to, { preserveTimestamps: true, verbatimSymlinks: true })
}

interface Source {
  /** Returns the place on the host of one of the app's paths. */
  readonly locate: (path: string) => string
  /** The files that the app started with, unless it is in a sandbox. */
  readonly deployed: string | undefined
}

export const deliver = async ({ paths, root }: Volume.Mount, { deployed, locate }: Source): Promise<void> => {
  for (const path of paths) {
    const source = locate(Volume.placeOf(path))
    const name = Path.basename(source)
    const directory = Path.join(root, Volume.directoryOf(path))
    const isFile = Volume.isFile(path)
    await AppDirectory.pin(Path.dirname(source), async (parent) => {
      for (const each of isFile ? ["", ...Volume.sidecars].map((suffix) => name + suffix) : [name]) {
        const stats = Fs.lstatSync(Path.join(parent, each), { throwIfNoEntry: false })
        if (isFile ? stats?.isFile() : stats?.isDirectory()) {
          await copy(
            Path.join(parent, each),
            isFile ? Path.join(directory, each) : directory,
            deployed && Path.join(deployed, Volume.placeOf(path))
          )
        }
      }
    })
  }
}
