/** Writes real archives from a store that fails, and plans restores from their summaries. */
import { expect, it } from "@effect/vitest"
import * as DateTime from "effect/DateTime"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import { Inventory } from "../../../src/cli/input/BackupFile.ts"
import * as RestoreKeys from "../../../src/cli/restore/RestoreKeys.ts"
import * as KvLink from "../../../src/contract/protocol/KvLink.ts"
import * as Archive from "../../../src/platform/backup/Archive.ts"
import * as KvBackup from "../../../src/platform/backup/KvBackup.ts"
import * as BackupPlan from "../../../src/platform/backup/offsite/BackupPlan.ts"
import { Kv } from "../../../src/platform/kv/Kv.ts"

const down = KvLink.failure("unavailable", "its holder is down")
const entry = (key: string) => ({ key, value: Uint8Array.of(1, 2), metadata: "[1]", expiresAt: 1234 })

/** `failures` says how many scans of each namespace fail after their first key. Without it, the store is down. */
const backUp = Effect.fnUntraced(function*(failures: Record<string, number> | undefined) {
  const left = { ...failures }
  const store = Layer.mock(Kv)({
    awaitChange: () => () => {},
    namespaces: failures === undefined
      ? Effect.fail(down)
      : Effect.succeed(Object.keys(left).map((namespace) => ({ namespace, keys: 2, bytes: 4 }))),
    scan: (name) =>
      (left[name] = (left[name] ?? 0) - 1) < 0
        ? Stream.make(entry("a"), entry("b"))
        : Stream.concat(Stream.make(entry("deleted since")), Stream.fail(down))
  })
  const kv = yield* Effect.provide(KvBackup.prepare(() => Effect.void), store)
  yield* Effect.forkScoped(Effect.forever(TestClock.adjust("1 second")))
  const archive = Archive.write({
    createdAt: DateTime.makeUnsafe(0),
    functions: [],
    kv,
    load: () => Effect.succeedNone
  })
  const inventory = new Inventory()
  const events = yield* Stream.runCollect(Stream.tap(Archive.read(archive), inventory.add))
  return { events, inventory, summary: inventory.contents.summary }
}, Effect.scoped)

it.effect("starts an interrupted copy again, and names a namespace that keeps failing", () =>
  Effect.gen(function*() {
    const { events, inventory } = yield* backUp({ broken: 9, flaky: 2 })
    const decode = RestoreKeys.makeDecoder()
    const copy = inventory.namespaces[1]?.copy
    expect(events.flatMap((_) => _._tag === "KvPart" && _.copy === copy ? [...decode(_.bytes)] : []))
      .toEqual([entry("a"), entry("b")])
    expect(inventory.missing()).toEqual(["the namespace broken"])
    expect((yield* backUp(undefined)).inventory.missing()).toEqual(["the key-value store"])
  }))

it.effect("keeps and restores each namespace's newest copy, even after backups of a store that was down", () =>
  Effect.gen(function*() {
    const taken = yield* Effect.forEach(
      [undefined, undefined, { a: 9, b: 0 }, { a: 0, b: 9 }, { a: 0, b: 9 }],
      (_) => backUp(_)
    )
    const backups = taken.map(({ summary }, i) => ({
      summary,
      name: `${5 - i}`,
      clusterId: "",
      at: 0,
      writer: "",
      mark: "incomplete" as const
    }))
    const plan = (count: number) => BackupPlan.restore(backups.slice(0, count), { names: [], allowMissing: false })
    expect([1, 2, 3, 4].map((count) => plan(count).isFinal)).toEqual([false, false, false, true])
    expect(plan(4).choices.map(({ backup, name }) => [name, backup.name])).toEqual([["a", "2"], ["b", "3"]])
    expect(plan(2).choices).toMatchObject([{ gap: { state: "unusable" } }])
    expect(
      BackupPlan.expired(backups, backups[0] ?? expect.fail(), { keep: 1, lineage: { writers: {}, inheritedUntil: 1 } })
        .map(({ name }) => name)
    ).toEqual(["4", "1"])
  }))
