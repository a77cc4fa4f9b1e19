/** Stores verified releases in directories named by version and digest. Several nodes may share the cache.
 *
 * A release is written to a temporary directory, synced and renamed, so a power failure never leaves a partial
 * install. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import { randomBytes } from "node:crypto"
import * as Fs from "node:fs/promises"
import * as Path from "node:path"
import * as DataDirectory from "../../../os/DataDirectory.ts"
import * as SystemError from "../../../os/SystemError.ts"
import type { Release } from "../Release.ts"
import { type Installed, SourceError } from "../ReleaseSource.ts"
import * as Package from "./Package.ts"

const unfinished = ".unfinished-"
const unfinishedForMs = 3_600_000

const nameOf = ({ digest, version }: Release): string => `${version}-${digest.slice("sha256:".length, 23)}`

const attempt = <A>(folder: string, run: () => Promise<A>): Effect.Effect<A, SourceError> =>
  Effect.tryPromise({
    try: run,
    catch: (cause) =>
      new SourceError({
        reason: "unsupported",
        message: `the release could not be installed: ${SystemError.explainFile(cause, folder)}`
      })
  })

/** Returns the release if it is already installed. */
export const find = (folder: string, release: Release): Effect.Effect<Installed | undefined> =>
  Effect.promise(async () => {
    const own = Path.join(folder, nameOf(release))
    const manifest = await Fs.readFile(Path.join(own, "package.json")).catch(() => undefined)
    const described = manifest === undefined ? undefined : Package.describe(manifest)
    return described === undefined ? undefined : { release, entry: Path.join(own, described.entry) }
  })

const write = async (folder: string, files: ReadonlyArray<Package.File>): Promise<void> => {
  const written: Array<string> = []
  const folders = new Set<string>()
  for (const { bytes, path } of files) {
    if (path.endsWith(".d.ts")) continue // Type declarations are not needed at runtime.
    const file = Path.join(folder, ...path.split("/"))
    const above = Path.dirname(file)
    if (!folders.has(above)) await Fs.mkdir(above, { recursive: true, mode: 0o700 })
    folders.add(above)
    await Fs.writeFile(file, bytes, { mode: 0o600 })
    written.push(file)
  }
  // Sync one file at a time to avoid tying up libuv's small thread pool.
  for (const path of [...written, ...folders]) await DataDirectory.sync(path)
}

const removeOld = async (folder: string, now: number): Promise<void> => {
  for (const name of await Fs.readdir(folder)) {
    if (!name.startsWith(unfinished)) continue
    const found = await Fs.stat(Path.join(folder, name)).catch(() => undefined)
    if (found !== undefined && now - found.mtimeMs > unfinishedForMs) await remove(Path.join(folder, name))
  }
}

const remove = (folder: string): Promise<void> => Fs.rm(folder, { recursive: true, force: true })

export const install = (
  folder: string,
  release: Release,
  { entry, files }: Package.Package
): Effect.Effect<Installed, SourceError> =>
  Effect.gen(function*() {
    const now = yield* Clock.currentTimeMillis
    const target = Path.join(folder, nameOf(release))
    const temporary = Path.join(folder, `${unfinished}${randomBytes(8).toString("hex")}`)
    yield* attempt(folder, async () => {
      await DataDirectory.make(folder)
      await removeOld(folder, now)
      await write(temporary, files)
      await Fs.rename(temporary, target).catch(async (cause: unknown) => {
        // Another node on this machine may have installed the release first.
        if (!["ENOTEMPTY", "EEXIST"].includes(SystemError.codeOf(cause) ?? "")) throw cause
      })
      await DataDirectory.sync(folder)
    }).pipe(Effect.uninterruptible, Effect.ensuring(Effect.promise(() => remove(temporary).catch(() => undefined))))
    return { release, entry: Path.join(target, entry) }
  })

/** Deletes all cached releases except `releases`. Releases are matched by version, because a node does not know the
 * digest of the release that it runs. */
export const keep = (folder: string, releases: ReadonlyArray<Release>): Effect.Effect<void> =>
  Effect.promise(async () => {
    const kept = new Set(releases.map(({ version }) => version))
    for (const name of await Fs.readdir(folder).catch((): ReadonlyArray<string> => [])) {
      const version = /^(\d.*)-[0-9a-f]{16}$/.exec(name)?.[1]
      if (version !== undefined && !kept.has(version)) await remove(Path.join(folder, name)).catch(() => undefined)
    }
  })
