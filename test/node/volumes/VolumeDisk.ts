/** A volume in a temporary directory, whose snapshots are kept in memory. */
import * as Digest from "effect/crypto/Digest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as Fs from "node:fs"
import { tmpdir } from "node:os"
import * as Path from "node:path"
import { onTestFinished } from "vitest"
import type * as Volume from "../../../src/contract/protocol/Volume.ts"
import * as NodeVolumes from "../../../src/node/volumes/NodeVolumes.ts"
import * as Directory from "../../../src/os/Directory.ts"
import * as Snapshots from "../../../src/platform/volumes/Snapshots.ts"
import * as SnapshotWriter from "../../../src/platform/volumes/SnapshotWriter.ts"

export const make = Effect.fnUntraced(function*(isCompact = true) {
  const folder = Fs.realpathSync(Fs.mkdtempSync(Path.join(tmpdir(), "shoal-disk-")))
  onTestFinished(() => Directory.remove(folder))
  const disk = NodeVolumes.makeDisk(folder, { name: "n1", isolation: undefined })
  const root = disk.location("live")
  Fs.mkdirSync(Path.join(root, "data"), { recursive: true })
  const stored = new Map<string, Uint8Array>()
  const blobs = {
    put: (digest: string, bytes: Uint8Array) => Effect.sync(() => void stored.set(digest, new Uint8Array(bytes))),
    has: (digest: string) => stored.has(digest),
    read: (digest: string) => Effect.sync(() => stored.get(digest) ?? new Uint8Array(0))
  }
  const reader = yield* disk.read("live", Stream.empty)
  let base: SnapshotWriter.Written | undefined
  /** `sent` lists the changes that the pass found. */
  const pass = Effect.fnUntraced(function*(kind: Volume.Pass) {
    const sent = yield* Stream.runCollect(reader.pass(kind))
    base = yield* SnapshotWriter.write(blobs, Stream.fromIterable(sent), { base, isCompact })
    return { ...base, ...yield* reader.outcome, sent }
  }, Effect.provide(Digest.layerWebCrypto))
  /** Returns the path of the copy's `data` directory. */
  const restore = (copy: string, options: { index: string; base?: string | undefined; isDraft?: boolean }) =>
    Effect.as(
      disk.write(copy, ["data"], Stream.provide(Snapshots.changes(blobs.read, options), Digest.layerWebCrypto), {
        isDraft: options.isDraft,
        isUpdate: options.base !== undefined
      }),
      Path.join(disk.location(copy), "data")
    )
  return { root, data: Path.join(root, "data"), pass, restore }
})
