/** Compares the health that a simulated cluster reports with the copies that its files really hold. */
import { describe, expect, it } from "@effect/vitest"
import type { Finding } from "../../../src/platform/api/Schemas.ts"
import * as Paths from "../../../src/platform/kv/Paths.ts"
import { KvCluster, namespace } from "../../simulation/kv/KvCluster.ts"
import { healthy, type MemoryFile } from "../../simulation/kv/MemoryFile.ts"
import { addBallast } from "../../simulation/kv/Placements.ts"
import { grow, slowDown } from "../../simulation/kv/Strains.ts"

const MiB = 2 ** 20
const ballastMiB = 3

/** Each disk, and whether it can hold a copy. */
const disks = {
  good: [{}, true],
  /** Smaller than twice the store, with the headroom. */
  tight: [{ capacity: (16.5 + ballastMiB) * MiB }, true],
  slow: [{ speed: { ...healthy, syncMs: 300 } }, true],
  small: [{ capacity: 17 * MiB }, false],
  full: [{ free: 0 }, false],
  absent: [{ failure: "no such file or directory" }, false]
} satisfies Record<string, readonly [Partial<MemoryFile>, boolean]>

type Disk = keyof typeof disks

/** The first node has a good disk. The others all have one kind, or all but the last. */
const cases = [1, 2, 3, 4, 5].flatMap((size): Array<Array<Disk>> => {
  const kinds = Object.keys(disks).slice(1) as Array<Disk>
  const others = (kind: Disk, count: number) => Array<Disk>(count).fill(kind)
  if (size === 1) return [["good"]]
  return kinds.flatMap((kind) => [
    ["good", ...others(kind, size - 1)],
    ...size > 2 ? [["good", ...others(kind, size - 2), "good"] satisfies Array<Disk>] : []
  ])
})

const examine = (cluster: KvCluster) => {
  const [master = 0] = cluster.withRole("master")
  const { findings }: { findings: Array<Finding> } = JSON.parse(cluster.request(master, "/system/doctor").body)
  const own = findings.filter(({ check }) => check === "kv")
  const { body } = cluster.request(master, "/metrics")
  const gauge = (name: string) => Number(body.split("\n").find((line) => line.startsWith(name))?.split(" ").at(-1))
  return {
    text: own.map(({ remedy, text }) => `${text}. ${remedy}`).join("\n"),
    fails: own.some(({ isWell }) => !isWell),
    shortfall: gauge("shoal_kv_copy_shortfall"),
    missing: gauge(`shoal_kv_copies{state="missing"}`)
  }
}

const hasEverything = ({ database }: MemoryFile): boolean =>
  database?.prepare("SELECT 1 FROM rows WHERE path = ?").get(Paths.of(namespace, "last")) !== undefined &&
  Number(database.prepare("SELECT sum(length(data)) AS bytes FROM parts").get()?.["bytes"]) === ballastMiB * MiB

const open = (size: number) => {
  const cluster = new KvCluster(1)
  cluster.growTo(size)
  return Object.assign(cluster, { [Symbol.dispose]: () => cluster.close() })
}

describe("doctor", () => {
  it.each(cases.map((kinds) => [kinds.join(", "), kinds] as const))("tells the truth about %s", (_, kinds) => {
    using cluster = open(kinds.length)
    const files = cluster.running.map((machine) => cluster.machine(machine).storage.kv)
    for (const file of files.slice(1)) file.free = 0
    addBallast(cluster, 1, ballastMiB)
    kinds.forEach((kind, at) => Object.assign(files[at] ?? {}, { free: 2 ** 34 }, disks[kind][0]))
    cluster.world.runFor(20_000)
    expect(cluster.put(1, "last", "")._tag).toBe("Written")
    cluster.world.runFor(2000)

    const copies = files.filter(hasEverything).length
    expect(copies).toBe(Math.min(3, kinds.filter((kind) => disks[kind][1]).length))

    const shortfall = Math.min(3, kinds.length) - copies
    const { text, ...health } = examine(cluster)
    expect(health).toMatchObject({ shortfall, missing: shortfall })
    // A node reports its own broken disk, even if the store can do without it.
    if (shortfall > 0 || !kinds.includes("absent")) expect(health.fails, text).toBe(shortfall > 0)
    if (shortfall === 0) return

    expect(text).toContain(`has ${copies} complete`)
    kinds.forEach((kind, at) => {
      if (!disks[kind][1]) {
        expect(text).toMatch(RegExp(`n${at + 1} ${kind === "absent" ? "cannot use" : "needs \\d+ MiB"}`))
      }
    })
  })

  it("names the space that is enough", () => {
    using cluster = open(2)
    const { kv } = cluster.machine(2).storage
    kv.capacity = MiB
    addBallast(cluster, 1, ballastMiB)
    cluster.world.runFor(3000)

    kv.capacity += MiB * Number(/n2 needs (\d+) MiB/.exec(examine(cluster).text)?.[1])
    expect(cluster.settle()).toHaveLength(2)
    expect(examine(cluster)).toMatchObject({ text: expect.not.stringContaining("MiB"), fails: false, shortfall: 0 })
  })

  it("fails while writes wait for a verification, before any write is tried", () => {
    using cluster = open(3)
    grow(cluster, 1)
    cluster.settle()
    for (const machine of [3, 2]) cluster.stop([machine])
    cluster.put(1, "missed", "")
    cluster.stop([1])
    cluster.machine(1).storage.kv.database?.exec("DELETE FROM changes")

    using _ = slowDown(cluster, [1], { scrubMs: 20 })
    cluster.start([1, 2, 3])
    cluster.world.runFor(8000)
    expect(examine(cluster)).toMatchObject({ fails: true, shortfall: 3, text: expect.stringContaining("are waiting") })

    cluster.settle()
    cluster.world.runFor(2000)
    expect(examine(cluster)).toMatchObject({ text: "", shortfall: 0 })
  })

  it("reports no conflict after an absence of more terms than the history has marks", () => {
    using cluster = open(3)
    for (let index = 0; index < 10; index++) cluster.put(1, `key ${index}`, "old")
    cluster.settle()
    cluster.crash([3])
    cluster.put(1, "key 0", "new")

    for (let round = 0; round < 265; round++) {
      cluster.stop([2])
      if (round % 2 === 0) cluster.put(1, "key 1", `${round}`)
      cluster.start([2])
      cluster.settle()
    }
    expect(cluster.review(1)?.layout?.term).toBeGreaterThan(530)
    cluster.start([3])
    cluster.settle()
    expect([cluster.get(3, "key 0"), cluster.review(1)?.conflicts]).toEqual(["new", 0])
  })
})
