/** Builds small Shoal releases as archives and directories. */
import * as Effect from "effect/Effect"
import * as Tar from "effect/encoding/Tar"
import * as Stream from "effect/Stream"
import { createHash } from "node:crypto"
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import * as Zlib from "node:zlib"

export const folder = Effect.acquireRelease(
  Effect.sync(() => Fs.mkdtempSync(Path.join(Os.tmpdir(), "releases-"))),
  (path) => Effect.sync(() => Fs.rmSync(path, { recursive: true, force: true }))
)

export type Files = Readonly<Record<string, string>>

export const filesOf = (version: string, manifest: object = {}): Files => ({
  "cli/shoal.js": `console.log("${version}")\n`,
  "package.json": JSON.stringify({ name: "shoal", version, bin: { shoal: "./cli/shoal.js" }, ...manifest })
})

export const archive = (entries: ReadonlyArray<Tar.Entry>): Effect.Effect<Uint8Array<ArrayBuffer>> =>
  Stream.fromIterable(entries).pipe(
    Stream.pipeThroughChannel(Tar.encode<never>()),
    Stream.runCollect,
    Effect.map((parts) => new Uint8Array(Zlib.gzipSync(Buffer.concat(parts)))),
    Effect.orDie
  )

/** Builds an archive in the `npm pack` format. */
export const pack = (files: Files): Effect.Effect<Uint8Array<ArrayBuffer>> =>
  archive(Object.entries(files).map(([path, text]) => Tar.file(`package/${path}`, text)))

export const write = (root: string, files: Files): void => {
  for (const [path, text] of Object.entries(files)) {
    Fs.mkdirSync(Path.dirname(Path.join(root, path)), { recursive: true })
    Fs.writeFileSync(Path.join(root, path), text)
  }
}

export const digestOf = (bytes: Uint8Array): string => `sha256:${createHash("sha256").update(bytes).digest("hex")}`
