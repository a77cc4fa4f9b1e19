/** Runs clones, copied files and changes of destination through the planner and real uploads. It judges each deletion
 * by a plain list of the backups in each cluster's past. */
import { assert, it } from "@effect/vitest"
import * as DateTime from "effect/DateTime"
import * as Effect from "effect/Effect"
import * as Random from "effect/Random"
import { defaults, movesToAmazon } from "../../../../src/platform/api/OffsiteSchemas.ts"
import * as Archive from "../../../../src/platform/backup/Archive.ts"
import * as Lineage from "../../../../src/platform/backup/Lineage.ts"
import * as BackupPlan from "../../../../src/platform/backup/offsite/BackupPlan.ts"
import * as Pruning from "../../../../src/platform/backup/offsite/Pruning.ts"
import * as RetentionFile from "../../../../src/platform/backup/offsite/RetentionFile.ts"
import * as Upload from "../../../../src/platform/backup/offsite/Upload.ts"
import * as Kind from "../../../../src/platform/catalog/Kind.ts"
import * as MemoryDestination from "./MemoryDestination.ts"

const clusterId = "a".repeat(12)
const passphrase = { salt: "1".repeat(32), key: "2".repeat(64) }
const dayMs = 86_400_000
const body = Archive.write({ createdAt: DateTime.makeUnsafe(0), functions: [], load: () => Effect.succeedNone })

/** `promised` is the `keep` of the last backup that could prune there. */
type Disk = ReturnType<typeof MemoryDestination.make> & { promised?: number }

interface Cluster {
  lineage: Lineage.Lineage
  writer: string | undefined
  disk: Disk
  keep: number
  readonly past: Set<string>
}

const listingOf = ({ objects }: Disk): RetentionFile.Listing => ({ clusterId, names: [...objects.keys()] })
const storedIn = (disk: Disk) => Pruning.storedBy(clusterId, listingOf(disk).names)
const oneOf = <A>(items: ReadonlyArray<A>) =>
  Effect.map(Random.next, (roll) => items[Math.floor(roll * items.length)] ?? assert.fail())

const backUp = Effect.fnUntraced(function*(cluster: Cluster, now: number, fresh: string) {
  const { disk, keep, past, writer } = cluster
  const before = storedIn(disk)
  const origin = Lineage.next(cluster.lineage, before, { now, writer, fresh })
  const lineage = cluster.lineage = Lineage.add(cluster.lineage, [origin])
  cluster.writer = origin.writer
  const { name, warnings } = yield* Upload.store(disk.destination, body, {
    ...origin,
    clusterId,
    keep,
    lineage,
    passphrase,
    round: fresh
  })
  past.add(name)
  const isShared = before.some(({ name }) => !past.has(name))
  const deleted = before.filter(({ name }) => !disk.objects.has(name))
  assert.deepStrictEqual(deleted, isShared ? [] : before.filter(({ mark }) => mark !== undefined).slice(keep - 1))
  assert.strictEqual(warnings.length, isShared ? 1 : 0)
  if (isShared) return "stopped"
  yield* RetentionFile.write(disk.destination, listingOf(disk), { ...defaults, keep })
  disk.promised = keep
  return deleted.length > 0 ? "pruned" : "kept"
})

const switchTo = Effect.fnUntraced(function*(cluster: Cluster, disk: Disk, isActive: boolean) {
  const recorded = yield* RetentionFile.read(disk.destination, listingOf(disk))
  const complete = storedIn(disk).length
  const carried = isActive ? { ...defaults, keep: cluster.keep } : defaults
  cluster.keep = BackupPlan.retentionFor(carried, { recorded, complete, isActive }).keep
  cluster.disk = disk
  assert.isAtLeast(cluster.keep, disk.promised ?? complete)
})

it.effect.each([1, 2, 3, 4, 5, 6])(
  "deletes exactly its own expired backups, with seed %i",
  (seed) =>
    Effect.gen(function*() {
      const disks: Array<Disk> = Array.from({ length: 4 }, MemoryDestination.make)
      const clusters: Array<Cluster> = [{
        lineage: Lineage.empty,
        writer: undefined,
        disk: yield* oneOf(disks),
        keep: 2,
        past: new Set()
      }]
      const outcomes = new Set<string>()
      for (let step = 0; step < 150; step++) {
        const cluster = yield* oneOf(clusters)
        const other = yield* oneOf(disks)
        const event = yield* oneOf([
          "clone",
          "restart",
          "keep",
          "switch",
          "copy",
          "adopt",
          "replace",
          "clock",
          "none",
          "none"
        ])
        if (event === "clone") {
          clusters[yield* oneOf([0, 1])] = { ...cluster, writer: undefined, past: new Set(cluster.past) }
        }
        if (event === "restart") {
          cluster.writer = undefined
        }
        if (event === "keep") cluster.keep = yield* oneOf([1, 2, 5, 20])
        if (event === "switch") yield* switchTo(cluster, other, yield* Random.nextBoolean)
        if (event === "replace") disks[disks.indexOf(other)] = MemoryDestination.make()
        if (event === "copy") {
          const pattern = yield* oneOf([/\.backup$/, /\.backup/])
          for (const [name, bytes] of cluster.disk.objects) if (pattern.test(name)) other.objects.set(name, bytes)
        }
        if (event === "adopt") {
          // Adopting a backup also adopts its writer's earlier ones, so this takes them all.
          const all = [...disks, ...clusters.map(({ disk }) => disk)].flatMap(storedIn)
          cluster.lineage = Lineage.add(cluster.lineage, all)
          for (const { name } of all) cluster.past.add(name)
        }
        const day = 1000 + step + (event === "clock" ? yield* oneOf([-30, 30]) : 0)
        outcomes.add(yield* backUp(cluster, day * dayMs, `${step}`.padStart(8, "0")))
      }
      assert.sameMembers([...outcomes], ["kept", "pruned", "stopped"])
    }).pipe(Random.withSeed(seed))
)

it("does not claim the backup of a clone that has the same memory", () => {
  const lineage = Lineage.add(Lineage.empty, [{ writer: "old", at: 1 }])
  const cloned = { writer: "old", at: 2 }
  const origin = Lineage.next(lineage, [cloned], { now: 3, writer: "old", fresh: "new" })
  assert.isFalse(Lineage.includes(Lineage.add(lineage, [origin]), cloned))
})

it("merges lineages in any order, within the size of a catalog value", () => {
  const make = (from: number) =>
    Lineage.add(
      { writers: {}, inheritedUntil: from },
      Array.from({ length: 900 }, (_, i) => ({ writer: `${from + i}`.padStart(8, "a"), at: 2e12 + i * 37 % 500 }))
    )
  const all = [0, 400, 800].map(make)
  const merged = all.reduce(Lineage.merge)
  assert.deepStrictEqual([...all, ...all].reduceRight(Lineage.merge), merged)
  assert.isBelow(Lineage.kind.encode(merged).length, Kind.maxLength)
})

it("drops a bucket's endpoint for a new key in a new region, but not for either alone", () => {
  const current = { ...defaults, url: "s3://backups/shop", endpoint: "https://old.example.test" }
  const moves = (accessKeyId: string, more: { region?: string }) =>
    movesToAmazon(current, "old", { url: current.url, credentials: { accessKeyId, secretAccessKey: "s" }, ...more })
  const region = "eu-central-1"
  assert.deepStrictEqual([moves("new", { region }), moves("new", {}), moves("old", { region })], [true, false, false])
})
