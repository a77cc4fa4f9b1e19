/** Links a volume into an app's private copy of its files, and finds the data that is about to be lost with that copy. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as Volume from "../../functions/protocol/Volume.ts"
import * as LaunchFile from "./LaunchFile.ts"

/** Returns the volume's directories that a sandbox must share. */
export const attach = (root: string, mount: Volume.Mount | undefined): ReadonlyArray<string> =>
  mount?.paths.map((path) => {
    const link = Path.join(root, LaunchFile.read(root).cwd ?? "", path)
    const directory = Path.join(mount.root, Volume.directoryOf(path))
    if (!Fs.existsSync(directory)) throw new Error(`the volume has no directory for ${path}`)
    Fs.mkdirSync(Path.dirname(link), { recursive: true })
    Fs.rmSync(link, { recursive: true, force: true })
    Fs.symlinkSync(Volume.isDatabase(path) ? Path.join(directory, Path.basename(path)) : directory, link)
    return directory
  }) ?? []

const disposable = /^(?:node_modules|site-packages|__pycache__|te?mp|caches?|logs?|\.(?!data$).*)$/
const database = /^(.*\.(?:db|sqlite3?|duckdb|rdb|ldb|nedb))(?:-wal)?$|^(?:.*\/)?(?:db|database|data)\.json$/
const uploads = /^(?:.*?\/)??(?:uploads?|media|storage|\.?data|attachments)(?=\/)/
const maxEntries = 20_000
const maxFound = 5

/** Returns the path that a volume would need in order to keep a file, if the file looks like data. */
const keeperOf = (path: string, mount: Volume.Mount | undefined): string | undefined => {
  // The app has replaced a volume's link with a file or directory.
  const replaced = mount?.paths.find((each) => `${path}/`.startsWith(`${each}/`))
  const match = database.exec(path)
  return replaced ?? uploads.exec(path)?.[0] ??
    (match === null ? undefined : path.includes("/") ? Path.dirname(path) : match[1] ?? path)
}

/** Lists the databases and upload directories that were written after `since`. Every process that could change `cwd`
 * must have exited. */
export const findDiscarded = async (
  { cwd, since }: { readonly cwd: string; readonly since: number },
  mount: Volume.Mount | undefined
): Promise<ReadonlyArray<string>> => {
  const [found, directories] = [new Set<string>(), [""]]
  let entries = 0
  if (await Fs.promises.realpath(cwd).catch(() => undefined) !== cwd) return []
  for (const directory of directories) {
    // The app may have removed or locked its own directories.
    for (const entry of await Fs.promises.readdir(Path.join(cwd, directory), { withFileTypes: true }).catch(() => [])) {
      const path = Path.join(directory, entry.name)
      if (++entries > maxEntries || found.size >= maxFound) return [...found]
      if (disposable.test(entry.name)) continue
      if (entry.isDirectory()) directories.push(path)
      const keeper = entry.isFile() ? keeperOf(path, mount) : undefined
      if (keeper === undefined || found.has(keeper)) continue
      const stats = await Fs.promises.lstat(Path.join(cwd, path)).catch(() => undefined)
      if (stats !== undefined && stats.mtimeMs >= since && stats.size > 0) found.add(keeper)
    }
  }
  return [...found]
}
