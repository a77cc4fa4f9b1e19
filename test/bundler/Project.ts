/** Helpers that write sources to disk and unpack bundles the way a node does. */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import { pathToFileURL } from "node:url"
import type * as Bundler from "../../src/bundler/Bundler.ts"
import * as AssetIndex from "../../src/functions/AssetIndex.ts"

const make = (prefix: string): string => Fs.realpathSync(Fs.mkdtempSync(Path.join(Os.tmpdir(), prefix)))

export const write = (folder: string, files: Record<string, string | Uint8Array>): void => {
  for (const [name, content] of Object.entries(files)) {
    Fs.mkdirSync(Path.dirname(Path.join(folder, name)), { recursive: true })
    Fs.writeFileSync(Path.join(folder, name), content)
  }
}

/** Creates a directory with these files and removes it when the scope closes. */
export const of = (files: Record<string, string | Uint8Array>) =>
  Effect.acquireRelease(
    Effect.sync(() => {
      const folder = make("shoal-sources-")
      write(folder, files)
      return folder
    }),
    (folder) => Effect.sync(() => Fs.rmSync(folder, { recursive: true, force: true }))
  )

export const indexOf = ({ parcel }: Bundler.Bundled): AssetIndex.Index => {
  const index = Result.getOrThrow(AssetIndex.decode(parcel?.index ?? new Uint8Array(0)))
  if (index === undefined) throw new Error("there are no files")
  return index
}

/** Unpacks a bundle into a new directory and calls its default export. */
export const run = (bundled: Bundler.Bundled) =>
  Effect.acquireUseRelease(
    Effect.sync(() => make("shoal-laid-out-")),
    (folder) =>
      Effect.promise(async () => {
        const { parts } = bundled.parcel ?? { parts: new Map<string, Uint8Array>() }
        const index = indexOf(bundled)
        for (const { path, slices } of index.files) {
          const pieces = slices.map(([at, start, length]) =>
            parts.get(index.parts[at]?.digest ?? "")?.subarray(start, start + length) ?? new Uint8Array(0)
          )
          const text = Buffer.concat(pieces)
          // Strip source maps, or the test runner would look for their sources.
          const end = text.indexOf("\n//# sourceMappingURL=")
          write(folder, { [path]: end === -1 ? text : text.subarray(0, end) })
        }
        const module = await import(pathToFileURL(Path.join(folder, index.entry)).href)
        return await module.default()
      }),
    (folder) => Effect.sync(() => Fs.rmSync(folder, { recursive: true }))
  )
