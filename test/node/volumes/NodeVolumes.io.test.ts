import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as Path from "node:path"
import * as Launch from "../../../src/contract/Launch.ts"
import * as Volume from "../../../src/contract/protocol/Volume.ts"
import * as NodeVolumes from "../../../src/node/volumes/NodeVolumes.ts"
import { failed } from "../../../src/platform/volumes/VolumeRpc.ts"
import * as Project from "../../bundler/Project.ts"

const makeDisk = Effect.map(
  Project.of({}),
  (root) => NodeVolumes.makeDisk(root, { name: "n1", isolation: undefined })
)

it.live("seeds a database with its journal, and a directory that is named like a file", () =>
  Effect.gen(function*() {
    const project = yield* Project.of({ [Launch.fileName]: "{}", "db/a.db": "", "db/a.db-wal": "", "level.db/LOG": "" })
    const paths = ["db/a.db", "level.db"]
    const items = yield* Stream.runCollect(
      yield* (yield* makeDisk).readProject(Path.join(project, Launch.fileName), paths)
    )
    assert.deepStrictEqual(
      items.flatMap((item) => item instanceof Uint8Array ? [] : [Volume.toStored(paths, item.path)]),
      ["db%2Fa.db/a.db", "db%2Fa.db/a.db-wal", "level.db/level.db", "level.db/level.db/LOG"]
    )
  }).pipe(Effect.scoped))

it.live("names the node only once if the files to write cannot be read", () =>
  Effect.gen(function*() {
    const error = yield* Effect.flip((yield* makeDisk).write("copy", [], Stream.fail(failed("n1: unreadable"))))
    assert.strictEqual(error.message, "n1: unreadable")
  }).pipe(Effect.scoped))
