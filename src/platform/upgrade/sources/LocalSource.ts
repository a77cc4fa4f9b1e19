/** Finds releases on the local file system, as `npm pack` archives or package directories. An archive is read again
 * only if it has changed. */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import { createHash } from "node:crypto"
import { createReadStream } from "node:fs"
import * as Fs from "node:fs/promises"
import * as Path from "node:path"
import * as SystemError from "../../../os/SystemError.ts"
import type { Release } from "../Release.ts"
import { SourceError } from "../ReleaseSource.ts"
import type { Candidate, List } from "./Candidate.ts"
import * as Package from "./Package.ts"
import * as Signature from "./Signature.ts"

const maxEntries = 1000
const maxSignatureBytes = 1000

const isArchive = (name: string): boolean => /\.(?:tgz|tar\.gz)$/i.test(name)

/** Where to look for the package within a directory. Covers extracted archives and npm installs. */
const packageFolders = ["", "package", "node_modules/shoal"]

const unreadable = (path: string) => (cause: unknown): SourceError =>
  new SourceError({
    reason: SystemError.codeOf(cause) === "ENOENT" ? "not-found" : "unreachable",
    message: `${SystemError.explainRead(cause, "the release source", path)}: specify an existing directory or .tgz file`
  })

const attempt = <A>(path: string, run: () => Promise<A>): Effect.Effect<A, SourceError> =>
  Effect.tryPromise({ try: run, catch: unreadable(path) })

const checkSize = (path: string): Effect.Effect<void, SourceError> =>
  Effect.flatMap(
    attempt(path, () => Fs.stat(path)),
    ({ size }) => size > Package.maxArchive ? Effect.fail(Package.tooLarge(path)) : Effect.void
  )

/** Reads a file. Returns undefined if the file is unreadable or larger than `maxBytes`. */
const readSmall = (path: string, maxBytes: number): Promise<Uint8Array | undefined> =>
  Fs.stat(path).then((stat) => stat.isFile() && stat.size <= maxBytes ? Fs.readFile(path) : undefined)
    .catch(() => undefined)

/** Streams an archive to determine its version and digest, which are needed to verify its signature. No files are
 * extracted at this stage. */
const identify = Effect.fnUntraced(function*(path: string): Effect.fn.Return<Release, SourceError> {
  yield* checkSize(path)
  yield* attempt(path, () => Fs.access(path, Fs.constants.R_OK))
  const chunks = (): AsyncIterable<Uint8Array> => createReadStream(path, { end: Package.maxArchive })
  // Read the version first. This fails if the archive is still being copied, which avoids recording the digest of a
  // partial file.
  const version = yield* Package.versionOf(chunks, path)
  const digest = yield* attempt(path, async () => {
    const hash = createHash("sha256")
    for await (const chunk of chunks()) hash.update(chunk)
    return `sha256:${hash.digest("hex")}`
  })
  return { version, digest, location: path }
})

/** Reads a package and computes its digest, bypassing the cache. */
export const read = (
  path: string
): Effect.Effect<{ readonly package: Package.Package; readonly digest: string }, SourceError> =>
  Effect.gen(function*() {
    if ((yield* attempt(path, () => Fs.stat(path))).isDirectory()) {
      const found = yield* Package.readDirectory(path)
      return { package: found, digest: yield* Package.digestOfFiles(found.files) }
    }
    yield* checkSize(path)
    const bytes = yield* attempt(path, () => Fs.readFile(path))
    return { package: yield* Package.unpack(bytes, path), digest: yield* Package.digestOf(bytes) }
  })

interface Archive {
  readonly state: string
  readonly candidate: Result.Result<Candidate, SourceError>
}

/** Attaches the signature from `PATH.sig`, if that file exists. */
const attachSignature = (release: Release): Effect.Effect<Release> =>
  Effect.promise(async () => {
    const bytes = await readSmall(`${release.location}.sig`, maxSignatureBytes)
    return bytes === undefined
      ? release
      : { ...release, signature: Signature.textOf(bytes) }
  })

export const make = (source: string): List => {
  let archives = new Map<string, Archive>()

  const archive = (path: string, state: string): Effect.Effect<Archive> => {
    const former = archives.get(path)
    if (former?.state === state) return Effect.succeed(former)
    return Effect.map(Effect.result(identify(path)), (result) => ({
      state,
      candidate: Result.map(result, (release) => ({ version: release.version, release: attachSignature(release) }))
    }))
  }

  const folder = (path: string): Effect.Effect<Candidate | undefined> =>
    Effect.promise(async () => {
      for (const inside of packageFolders) {
        const own = Path.join(path, inside)
        const manifest = await readSmall(Path.join(own, "package.json"), Package.maxManifest)
        const version = manifest === undefined ? undefined : Package.describe(manifest)?.version
        if (version === undefined) continue
        const release = Effect.flatMap(read(own), ({ digest }) => attachSignature({ version, digest, location: own }))
        return { version, release }
      }
      return undefined
    })

  const places = attempt(source, async () => {
    if (!(await Fs.stat(source)).isDirectory()) return [source]
    const names = await Fs.readdir(source)
    return names.sort().filter((name) => !name.startsWith(".")).map((name) => Path.join(source, name))
  })

  return Effect.gen(function*() {
    const offers: Array<Candidate> = []
    const problems: Array<SourceError> = []
    const seen = new Map<string, Archive>()
    const own = yield* folder(source)
    if (own !== undefined) return { offers: [own], problems }
    const paths = yield* places
    if (paths.length > maxEntries) {
      return yield* Package.malformed(
        `${source} has more than ${maxEntries} entries: keep releases in a dedicated directory`
      )
    }
    for (const path of paths) {
      const stat = yield* Effect.promise(() => Fs.stat(path).catch(() => undefined))
      if (stat?.isDirectory() === true) {
        const candidate = yield* folder(path)
        if (candidate !== undefined) offers.push(candidate)
      } else if (stat?.isFile() === true && (isArchive(path) || path === source)) {
        const inspected = yield* archive(path, `${stat.ino} ${stat.size} ${stat.mtimeMs}`)
        seen.set(path, inspected)
        if (inspected.candidate._tag === "Success") offers.push(inspected.candidate.success)
        else problems.push(inspected.candidate.failure)
      }
    }
    archives = seen
    return { offers, problems }
  })
}
