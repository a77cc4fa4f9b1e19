/** Copies the files of an app that has exited to the new paths of its volume. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as Volume from "../../../contract/protocol/Volume.ts"
import * as AppDirectory from "./AppDirectory.ts"

const remove = (path: string): Promise<void> => Fs.promises.rm(path, { recursive: true, force: true })

/** Copies over the deployed files instead of replacing them, because a sandbox's directory has only the app's changes. */
const copy = async (from: string, to: string): Promise<void> => {
  const stats = await Fs.promises.lstat(from)
  if (stats.isDirectory()) {
    if (Fs.statSync(to, { throwIfNoEntry: false })?.isDirectory() === false) await remove(to)
    await Fs.promises.mkdir(to, { recursive: true })
    // A database comes before its journals, so that only the deployed ones are removed.
    for (const name of (await Fs.promises.readdir(from)).sort()) await copy(Path.join(from, name), Path.join(to, name))
    return
  }
  await Promise.all(["", ...Volume.sidecars].map((suffix) => remove(to + suffix)))
  // Any other kind of file is a socket, a pipe, or the mark of a file that a sandboxed app has deleted.
  if (!stats.isFile() && !stats.isSymbolicLink()) return
  await Fs.promises.cp(from, to, { preserveTimestamps: true, verbatimSymlinks: true })
}

/** `locate` returns the place on the host of one of the app's paths. */
export const deliver = async ({ paths, root }: Volume.Mount, locate: (path: string) => string): Promise<void> => {
  for (const path of paths) {
    const source = locate(Volume.placeOf(path))
    const name = Path.basename(source)
    const directory = Path.join(root, Volume.directoryOf(path))
    const isFile = Volume.isFile(path)
    await AppDirectory.pin(Path.dirname(source), async (parent) => {
      for (const each of isFile ? ["", ...Volume.sidecars].map((suffix) => name + suffix) : [name]) {
        const stats = Fs.lstatSync(Path.join(parent, each), { throwIfNoEntry: false })
        if (isFile ? stats?.isFile() : stats?.isDirectory()) {
          await copy(Path.join(parent, each), isFile ? Path.join(directory, each) : directory)
        }
      }
    })
  }
}
