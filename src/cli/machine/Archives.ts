/** Prepares the archives that a machine receives: an official Node.js build, Shoal, and the PostgreSQL driver. */
import * as Effect from "effect/Effect"
import * as Tar from "effect/encoding/Tar"
import * as Stream from "effect/Stream"
import { hash } from "node:crypto"
import * as Fs from "node:fs"
import { createRequire } from "node:module"
import * as Path from "node:path"
import { gzipSync } from "node:zlib"
import * as SystemError from "../../os/SystemError.ts"
import * as TextFile from "../../os/text/TextFile.ts"
import * as Http from "../../platform/upgrade/sources/Http.ts"
import * as Network from "../../platform/upgrade/sources/Network.ts"
import * as Package from "../../platform/upgrade/sources/Package.ts"
import { CommandError } from "../Failure.ts"
import { Session } from "../Session.ts"

export interface Archive {
  readonly bytes: Uint8Array
  readonly sha256: string
}

export interface NodeSource {
  readonly nodeMirror?: string | undefined
  readonly nodeArchive?: string | undefined
}

const archiveOf = (bytes: Uint8Array): Archive => ({ bytes, sha256: hash("sha256", bytes) })

const readFile = (path: string) =>
  Effect.tryPromise({
    try: () => Fs.promises.readFile(path),
    catch: (cause) => new CommandError({ message: SystemError.explainRead(cause, "the file", path) })
  })

const download = Effect.fnUntraced(function*(url: string) {
  const network = Network.read((yield* Session).env)
  const failed = (message: string) =>
    new CommandError({
      reason: "download-failed",
      message: `cannot download Node.js: ${message}`,
      remedy: "Try again, or pass --node-version, --node-mirror or --node-archive."
    })
  const { bytes, status } = yield* Effect.mapError(
    Http.execute({ url, network, isArchive: url.endsWith(".gz"), maxBytes: 256 * 1024 * 1024, within: "20 minutes" }),
    ({ message }) => failed(message)
  )
  return status === 200 ? bytes : yield* failed(`${Http.redactUrl(url)} responded with status ${status}`)
})

/** Reads or downloads a Node.js build, and verifies it against the checksums that are published next to it. */
export const node = Effect.fnUntraced(
  function*(version: string, arch: string, { nodeArchive, nodeMirror }: NodeSource) {
    const name = `node-v${version}-linux-${arch}.tar.gz`
    const mirror = nodeMirror ?? ((yield* Session).env["SHOAL_NODE_MIRROR"] || "https://nodejs.org/dist")
    const get = (file: string): Effect.Effect<Uint8Array, CommandError, Session> =>
      nodeArchive === undefined
        ? download(`${mirror.replace(/\/+$/, "")}/v${version}/${file}`)
        : readFile(Path.join(Path.dirname(nodeArchive), file))
    if (nodeArchive !== undefined && Path.basename(nodeArchive) !== name) {
      return yield* new CommandError({
        reason: "unsupported-machine",
        message: `--node-archive: the machine needs ${name}`
      })
    }
    const sums = TextFile.decodeLossy(yield* get("SHASUMS256.txt")).split(/[\r\n]/)
    const expected = sums.map((line) => line.trim().split(/\s+\*?/)).find(([, file]) => file === name)?.[0]
      ?.toLowerCase()
    const archive = expected === undefined ? undefined : archiveOf(yield* get(name))
    return archive !== undefined && archive.sha256 === expected ? archive : yield* new CommandError({
      reason: "bad-checksum",
      message: `${name} ${archive === undefined ? "is not listed" : "does not match its checksum"} in SHASUMS256.txt`,
      remedy: "Nothing was installed. Download both files again, or use another mirror."
    })
  }
)

const pack = (files: ReadonlyArray<Package.File>): Effect.Effect<Archive> =>
  Stream.fromIterable(files.filter(({ path }) => !path.endsWith(".d.ts"))).pipe(
    Stream.map(({ bytes, path }) => Tar.file(`package/${path}`, bytes)),
    Stream.pipeThroughChannel(Tar.encode()),
    Stream.runCollect,
    Effect.map((chunks) => archiveOf(gzipSync(Buffer.concat(chunks)))),
    Effect.orDie
  )

const toRelease = (read: Effect.Effect<Package.Package, { readonly message: string }>) =>
  Effect.flatMap(
    Effect.mapError(read, ({ message }) => new CommandError({ message })),
    ({ entry, files, version }) =>
      Effect.map(pack(files), (archive) => ({
        ...archive,
        version,
        /** The file that the launcher loads, which is the one that the unit names. */
        entry:
          [entry.replace(/shoal\.js$/, "main.js"), "dist/cli/main.js"].find((main) =>
            files.some(({ path }) => path === main)
          ) ?? entry
      }))
  )

/** Packs the CLI that is running. A source checkout provides its last build. */
export const shoal = Effect.gen(function*() {
  const { entry, version } = yield* Session
  const above = Path.resolve(entry, "../..")
  const folder = entry.endsWith(".ts")
    ? Path.resolve(above, "../dist")
    : Fs.existsSync(Path.join(above, "package.json"))
    ? above
    : Path.dirname(above)
  const release = Fs.existsSync(folder) ? yield* toRelease(Package.readDirectory(folder)) : undefined
  return release?.version === version ? release : yield* new CommandError({
    message: `${folder} does not contain a build of Shoal ${version}`,
    remedy: "Run `npm run build` in the checkout."
  })
})

/** Validates and repacks a release that was copied from a member. */
export const copied = (bytes: Uint8Array, name: string) => toRelease(Package.unpack(bytes, name))

const dependenciesOf = (manifest: string): ReadonlyArray<string> =>
  Object.keys((JSON.parse(Fs.readFileSync(manifest, "utf8")) as { dependencies?: object }).dependencies ?? {})

/** Packs `pg` and its dependencies as the contents of a `node_modules` directory. */
export const pg = Effect.flatMap(Effect.service(Session), ({ entry }) =>
  Effect.flatMap(
    Effect.try({
      try: () => {
        const files: Array<Package.File> = []
        const users = new Map([["pg", entry]])
        for (const [name, user] of users) {
          const places = createRequire(user).resolve.paths(name) ?? []
          const found = places.map((place) => Path.join(place, name, "package.json")).find(Fs.existsSync)
          const manifest = Fs.realpathSync(found ?? name)
          for (const each of dependenciesOf(manifest)) if (!users.has(each)) users.set(each, manifest)
          const folder = Path.dirname(manifest)
          for (const path of Fs.readdirSync(folder, { recursive: true, encoding: "utf8" })) {
            if (!/\.(?:[cm]?js|json)$/.test(path)) continue
            files.push({
              path: `${name}/${path.replaceAll("\\", "/")}`,
              bytes: Fs.readFileSync(Path.join(folder, path))
            })
          }
        }
        return files
      },
      catch: () =>
        new CommandError({
          message: "cannot read the package pg, which the machine needs for PostgreSQL",
          remedy: "Install it next to Shoal, for example with `npm install --global pg`."
        })
    }),
    pack
  ))
