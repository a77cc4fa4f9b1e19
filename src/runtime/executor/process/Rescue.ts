/** Sets aside the data that an app had outside its volume when it exited, whatever stopped it.
 *
 * Invariants: M5 (the copies are bounded in number and in age). */
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as Volume from "../../../contract/protocol/Volume.ts"
import * as Directory from "../../../os/Directory.ts"
import * as AppDirectory from "./AppDirectory.ts"
import * as Bequest from "./Bequest.ts"

const maxPerFunction = 10
const maxAgeMs = 30 * 86_400_000

/** Names sort by time. */
const nameAt = (ms: number): string => new Date(ms).toISOString().replaceAll(":", "")

const prune = async (root: string): Promise<void> => {
  const oldest = nameAt(Date.now() - maxAgeMs)
  for (const [name, copies] of Map.groupBy(Fs.globSync("*/*", { cwd: root }).sort(), Path.dirname)) {
    const expired = copies.filter((copy, at) => at < copies.length - maxPerFunction || Path.basename(copy) < oldest)
    for (const path of expired.length === copies.length ? [name] : expired) {
      await Directory.remove(Path.join(root, path))
    }
  }
}

interface Request {
  /** The parent directory, with a subdirectory for each function. */
  readonly root: string
  readonly name: string
  readonly paths: ReadonlyArray<string>
  /** Returns the place on the host of one of the app's paths. */
  readonly locate: (path: string) => string
}

/** The copy has the project's layout, as `shoal volume import` expects. */
export const save = async ({ locate, name, paths, root }: Request): Promise<void> => {
  await Fs.promises.mkdir(Path.join(root, name), { recursive: true, mode: 0o700 })
  const target = await Fs.promises.mkdtemp(Path.join(root, name, `${nameAt(Date.now())}-`))
  for (const path of paths) {
    const source = locate(path.replace(/\/$/, ""))
    await AppDirectory.pin(Path.dirname(source), async (parent) => {
      for (const file of ["", ...Volume.sidecars].map((suffix) => Path.basename(source) + suffix)) {
        if (!Fs.existsSync(Path.join(parent, file))) continue
        await Bequest.copy(Path.join(parent, file), Path.join(target, Path.dirname(path), file), undefined)
      }
    })
  }
  await prune(root)
}
