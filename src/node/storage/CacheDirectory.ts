/** Chooses the directory that holds the asset cache, and with it the working directories of apps.
 *
 * File servers such as Express refuse a path in which any segment starts with a dot, and Node.js resolves symlinks. So
 * apps cannot run inside a data directory such as `~/.shoal`. The home directory is the best alternative: a temporary
 * directory may be in memory, loses files that go unused, and lets other users add a `node_modules` above the app. */
import { hash } from "node:crypto"
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import process from "node:process"
import type { NodeConfig } from "../../platform/config/NodeConfig.ts"

export const resolve = (path: string): string => Fs.existsSync(path) ? Fs.realpathSync(path) : Path.resolve(path)

export const isHidden = (path: string): boolean => path.includes("/.")

/** Returns the data directory's real path unless it is hidden. Otherwise, creates a directory that is named after the
 * data directory, so that the next start finds any files that a crash left behind. */
export const locate = ({ dataDir, grants = [] }: Pick<NodeConfig, "dataDir" | "grants">): string => {
  const real = resolve(dataDir)
  if (!isHidden(real)) return real
  for (const parent of [Os.homedir, () => "/var/tmp", Os.tmpdir]) {
    try {
      const path = Path.join(Fs.realpathSync(parent()), `shoal-cache-${hash("sha256", real).slice(0, 12)}`)
      if (isHidden(path) || grants.some((grant) => path.startsWith(`${resolve(grant.path)}/`))) continue
      if (!Fs.existsSync(path)) Fs.mkdirSync(path, { mode: 0o700 })
      Fs.accessSync(path, Fs.constants.W_OK)
      const stats = Fs.lstatSync(path)
      if (stats.isDirectory() && stats.uid === process.geteuid?.()) return path
    } catch {
      // The node's user cannot write there. The caller warns if no place works.
    }
  }
  return real
}
