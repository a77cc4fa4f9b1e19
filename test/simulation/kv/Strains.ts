/** The steps in which the store is large, busy or on a slow disk. A costly row stands in for many rows. */
import type * as KvLink from "../../../src/contract/protocol/KvLink.ts"
import type { Outcome } from "../../../src/platform/kv/Client.ts"
import type { CopyState } from "../../../src/platform/kv/CopyState.ts"
import { encode, type KvCluster, selectState } from "./KvCluster.ts"
import { healthy, limitsOf } from "./MemoryFile.ts"
import {
  always,
  continueAlone,
  deleteSome,
  expect,
  expectWrite,
  lessOne,
  othersThan,
  type Step,
  withSurvivors
} from "./Step.ts"

/** Outside the checked namespace. */
const namespace = "bulk"
const bulkKeys = 1500

const runAll = (cluster: KvCluster, machine: number, operations: ReadonlyArray<KvLink.Operation>) => {
  const results: Array<Outcome> = []
  for (const operation of operations) cluster.post(machine, operation, (result) => results.push(result))
  cluster.until("answer a burst [responds]", () => results.length === operations.length)
  return results
}

export const grow = (cluster: KvCluster, machine: number): void => {
  if (cluster.get(machine, "key 0", namespace) !== null) return
  const value = encode("")
  runAll(
    cluster,
    machine,
    Array.from({ length: bulkKeys }, (_, i) => ({ _tag: "Put", namespace, key: `key ${i}`, value }))
  )
  cluster.world.runFor(2000)
}

export const slowDown = (
  cluster: KvCluster,
  machines: ReadonlyArray<number>,
  speed: Partial<typeof healthy>
): Disposable => {
  const disks = machines.map((machine) => cluster.machine(machine).storage.kv)
  for (const disk of disks) Object.assign(disk, { speed: { ...healthy, ...speed }, isLarge: true })
  return { [Symbol.dispose]: () => disks.forEach((disk) => Object.assign(disk, { speed: healthy, isLarge: false })) }
}

const loseRows = (cluster: KvCluster, machine: number): void =>
  cluster.machine(machine).storage.kv.database?.exec(`DELETE FROM rows WHERE path LIKE '${namespace} key 7%'`)

const expectLostRow = (cluster: KvCluster, machine: number, property: string): void => {
  const found = cluster.get(machine, "key 77", namespace)
  expect(found === "", `[${property}] a row that one file lost is ${JSON.stringify(found)}`)
}

/** Starts counting the rows that each machine's disk reads for these commands. */
const countRows = (cluster: KvCluster, ...commands: ReadonlyArray<string>): (machine: number) => number => {
  const total = (machine: number): number =>
    commands.reduce((sum, command) => sum + (cluster.machine(machine).storage.kv.rowsByCommand.get(command) ?? 0), 0)
  const before = new Map(cluster.running.map((machine) => [machine, total(machine)]))
  return (machine) => total(machine) - (before.get(machine) ?? 0)
}

/** Of two holders that have lost contact, only the tiebreaker writes. */
const writerOf = (cluster: KvCluster, preferred: number, other: number): number => {
  if (cluster.running.length > 2) return preferred

  const state = cluster.machine(other).storage.kv.database?.prepare(selectState).get()?.["json"]
  const { copy, layout }: CopyState = JSON.parse(String(state))
  return layout?.tiebreaker === copy ? other : preferred
}

/** The master avoids these machines for an hour. */
export const onceSlow = new WeakSet<object>()

export const strains = {
  /** Each node is ready long before it has verified its file. */
  "large-restart": {
    minSize: 3,
    isSeamless: always,
    copies: () => 2,
    run: ({ cluster, holders, wait }) => {
      grow(cluster, cluster.pick(holders))
      using _ = slowDown(cluster, holders, { rowMs: 2, scrubMs: 4 })
      for (const machine of cluster.shuffle(holders).slice(0, 2)) {
        // A file from 0.8.0 is read whole before it is used.
        cluster.machine(machine).storage.kv.isLarge = cluster.below(3) === 0
        cluster.stop([machine])
        const complete = cluster.review(cluster.pick(cluster.running))?.holders
          .filter(({ state }) => state === "primary" || state === "current")
        expect((complete?.length ?? 0) >= 2, `[copies] a restart left ${complete?.length} complete`)
        cluster.start([machine])
        cluster.until("become ready [converges]", () => cluster.request(machine, "/readyz").status === 200)
        wait(1000)
      }
    }
  },
  "large-start": {
    run: ({ cluster, holders }) => {
      grow(cluster, cluster.pick(holders))
      using _ = slowDown(cluster, holders, { scrubMs: 12 })
      for (const machine of holders) cluster.machine(machine).storage.kv.isLarge = false
      const all = cluster.running
      cluster.powerOff(all)
      cluster.start(all)
      cluster.world.runFor(8000)
      const { obstacle = "" } = cluster.review(cluster.pick(all)) ?? {}
      const isPremature = obstacle.includes("shoal kv recover") && !obstacle.includes("only if")
      expect(!isPremature, `[advice] every node is running, but ${obstacle}`)
    }
  },
  /** The store serves before any file has been verified, and one of them turns out to be damaged. */
  "late-damage": {
    run: ({ cluster, holders, wait }) => {
      grow(cluster, cluster.pick(holders))
      using _ = slowDown(cluster, holders, { scrubMs: 10 })
      const all = cluster.running
      cluster.powerOff(all)
      const [victim = 0, ...intact] = cluster.shuffle(holders)
      const { kv } = cluster.machine(victim).storage
      const setAside = kv.damaged().length
      if (intact.length > 0) loseRows(cluster, victim)
      cluster.start(all)
      expectWrite(cluster, cluster.pick(all), 12_000)
      wait(3000)

      if (intact.length > 0 && cluster.below(2) === 0) {
        cluster.join(intact.length - 1)
        cluster.stop(intact)
        cluster.join(1)
      }
      cluster.until("verify its files [converges]", () => {
        cluster.world.runFor(1000)
        const status = cluster.review(cluster.pick(cluster.running))
        return status?.holders.every(({ verification }) => verification === undefined) === true
      })
      for (const machine of cluster.settle()) expectLostRow(cluster, machine, "durable")
      expect(kv.damaged().length === setAside + Math.min(1, intact.length), "[durable] the wrong file was set aside")
    }
  },
  /** The last holder to stop has lost rows, and is the first to start. */
  "lone-damage": {
    minSize: 2,
    acceptsLoss: true,
    run: ({ cluster, load }) => {
      const all = cluster.shuffle(cluster.running)
      const [last = 0, ...others] = all
      if (others.length > 2) return
      grow(cluster, last)
      load.stop()
      for (const machine of all.toReversed()) cluster.stop([machine])
      loseRows(cluster, last)

      using _ = slowDown(cluster, [last], { scrubMs: 10 })
      cluster.start([last])
      const result = cluster.put(last, "key 77", "new", { namespace, ifVersion: null })
      expect(result._tag === "Failure", "[atomic] a write rested on a lost row")
      cluster.start(others)
      cluster.world.runFor(5000)
      cluster.recover(last)
      for (const machine of cluster.settle()) expectLostRow(cluster, machine, "durable")
    }
  },
  /** The same, but the outdated holders are back first, and have no log to catch up from. */
  "damaged-source": {
    minSize: 2,
    acceptsLoss: true,
    run: ({ cluster, load }) => {
      const [last = 0, ...others] = cluster.shuffle(cluster.running)
      if (others.length > 2) return
      grow(cluster, last)
      load.stop()
      for (const machine of others) cluster.stop([machine])
      cluster.put(last, "missed", "", { namespace })
      cluster.stop([last])
      loseRows(cluster, last)
      cluster.machine(last).storage.kv.database?.exec("DELETE FROM changes")

      using _ = slowDown(cluster, [last], { scrubMs: 10 })
      cluster.start([...others, last])
      cluster.world.runFor(5000)
      cluster.put(last, "key 77", "new", { namespace, ifVersion: null })
      cluster.world.runFor(20_000)
      cluster.recover(last)
      for (const machine of cluster.settle()) expectLostRow(cluster, machine, "durable")
    }
  },
  /** A damaged holder returns to others that are verified. */
  "damaged-return": {
    minSize: 2,
    isSeamless: withSurvivors,
    run: ({ cluster, holders }) => {
      const victim = cluster.pick(holders)
      grow(cluster, victim)
      using _ = slowDown(cluster, [victim], { scrubMs: 4 })
      cluster.crash([victim])
      loseRows(cluster, victim)
      cluster.start([victim])
      for (let left = 20; left > 0; left--) {
        expectLostRow(cluster, victim, "fresh")
        cluster.world.runFor(500)
      }
    }
  },
  /** A holder is cut off for a while. */
  "short-absence": {
    minSize: 2,
    run: (scene) => {
      const { cluster, holders, wait } = scene
      const [away = 0, other = 0] = cluster.shuffle(holders)
      grow(cluster, other)
      const compared = countRows(cluster, "compare", "verify")
      const filled = countRows(cluster, "fill")
      cluster.split([away])
      deleteSome(scene, writerOf(cluster, other, away))
      wait(5000)
      cluster.heal()
      cluster.settle()

      // A spare that takes the seat loads the whole store from one holder. That is left out, and the rest is bounded.
      const fills = cluster.running.filter((machine) => !holders.includes(machine) && filled(machine) > 0).length
      const others = cluster.running.filter((machine) => machine !== away).map(compared).sort((a, b) => b - a)
      const rows = others.slice(fills).reduce((sum, each) => sum + each, compared(away))
      const isLogShort = limitsOf(cluster.world).logBytes < 2 ** 20
      expect(isLogShort || rows < bulkKeys, `[recovery] a short absence cost ${rows} rows`)
    }
  },
  /** The logs lose entries while a holder is away, as they do while 0.8.0 writes to the files. */
  "truncated-log": {
    minSize: 2,
    run: (scene) => {
      const { cluster, holders, wait } = scene
      const [away = 0, other = 0] = cluster.shuffle(holders)
      cluster.split([away])
      deleteSome(scene, writerOf(cluster, other, away))
      cluster.world.runFor(8000)
      wait(3000)

      const damage = cluster.pick(["UPDATE changes SET paths = 'x'", "DELETE FROM changes WHERE position % 3 = 0"])
      for (const machine of holders) cluster.machine(machine).storage.kv.database?.exec(damage)
    }
  },
  /** Two sides write after a recovery, and their logs may lose entries before they meet again. */
  "short-divergence": {
    minSize: 2,
    acceptsLoss: true,
    run: (scene) => {
      const { cluster, holders, wait } = scene
      if (holders.length !== 2) return
      const [away = 0, other = 0] = cluster.shuffle(holders)
      grow(cluster, other)
      const compared = countRows(cluster, "compare", "verify")
      cluster.split([away])
      for (const machine of holders) continueAlone(cluster, machine)
      deleteSome(scene, other)
      wait(5000)

      const isDamaged = cluster.below(2) === 0
      for (const machine of isDamaged ? holders : []) {
        cluster.machine(machine).storage.kv.database?.exec("DELETE FROM changes WHERE position % 3 = 0")
      }
      cluster.heal()
      cluster.settle()
      const rows = compared(away) + compared(other)
      const isLogShort = limitsOf(cluster.world).logBytes < 2 ** 20
      expect(isDamaged || isLogShort || rows < bulkKeys, `[recovery] a short divergence cost ${rows} rows`)
    }
  },
  /** Without their logs, two sides compare every key. */
  "long-merge": {
    minSize: 2,
    acceptsLoss: true,
    run: ({ cluster, holders }) => {
      if (holders.length !== 2) return
      grow(cluster, cluster.pick(holders))
      cluster.split(holders.slice(1))
      cluster.world.runFor(15_000)
      for (const machine of holders) continueAlone(cluster, machine)
      const label = String(cluster.world.now)
      for (const machine of holders) {
        cluster.put(machine, `side ${machine}`, label, { namespace })
        cluster.machine(machine).storage.kv.database?.exec("DELETE FROM changes")
      }

      using _ = slowDown(cluster, holders, { commandMs: 40 })
      cluster.heal()
      const isMerging = (machine: number) => cluster.review(machine)?.layout?.diverged.length === 1
      cluster.until("start to merge [converges]", () => holders.every(isMerging))
      for (let left = 20; left > 0; left--) {
        const machine = cluster.pick(holders)
        const began = cluster.world.now
        const found = cluster.get(machine, `side ${machine}`, namespace, { allowsStale: true })
        expect(cluster.world.now < began + 5000, "[available] a read waited for a long merge")
        expect(found === label, `[fresh] a side's own write is ${JSON.stringify(found)}`)
        cluster.world.runFor(500)
      }
    }
  },
  listings: {
    isSeamless: always,
    run: ({ cluster, holders }) => {
      const machine = cluster.pick(cluster.running)
      const queue = Array.from({ length: 400 }, (_, i) => ({ _tag: "Delete", namespace, key: `q:${i}` }) as const)
      runAll(cluster, machine, [...queue, { _tag: "Put", namespace, key: "q:last", value: encode("") }])

      using _ = slowDown(cluster, holders, { rowMs: 2 })
      const listing = { _tag: "List", namespace, prefix: "q:", limit: 1 } as const
      for (const page of runAll(cluster, machine, Array.from({ length: 30 }, () => listing))) {
        expect(page._tag === "Page" && page.keys.length === 1, `[listing] ${JSON.stringify(page)}`)
      }
      expectWrite(cluster, machine, 2000)
    }
  },
  /** One read occupies a disk for seconds. */
  "busy-disk": {
    isSeamless: always,
    run: ({ cluster, holders }) => {
      const machine = cluster.pick(cluster.running)
      grow(cluster, machine)
      using _ = slowDown(cluster, holders, { rowMs: 2.5 })
      const rowsRead = () =>
        holders.map((each) => cluster.machine(each).storage.kv.rowsByCommand.get("readConsistently") ?? 0)
      const before = rowsRead()

      const page = cluster.call(machine, { _tag: "List", namespace, prefix: "key", limit: 1000 })
      cluster.world.runFor(3000)
      const most = Math.max(...rowsRead().map((rows, index) => rows - (before[index] ?? 0)))
      expect(page._tag === "Page" && most < 2000, `[overload] a ${page._tag} cost one disk ${most} rows`)
    }
  },
  /** A node has several submissions in flight when a holder crashes, and they all retry. */
  pipeline: {
    minSize: 3,
    isSeamless: always,
    run: ({ cluster, holders }) => {
      const victim = cluster.pick(holders)
      const caller = cluster.pick(othersThan(cluster, victim))
      const increment = { _tag: "Increment", namespace, key: `ordered ${cluster.world.now}`, by: 1 } as const
      const { conditions, conditions: { latency } } = cluster.net
      conditions.latency = [10, 25]
      cluster.world.runFor(31_000)

      const counts: Array<number | undefined> = []
      for (let sent = 0; sent < 40; sent++) {
        if (sent === 10) cluster.crash([victim])
        cluster.post(caller, increment, (result) => counts[sent] = result._tag === "Written" ? result.count : 0)
        cluster.world.runFor(10 + cluster.below(30))
      }
      cluster.until("answer the increments [responds]", () => Object.keys(counts).length === 40)
      expect(counts.every((count, at) => count === at + 1), `[order] the increments returned ${counts.join()}`)
      conditions.latency = latency
      cluster.start([victim])
    }
  },
  /** The last writes of a burst wait for longer than a call's deadline. */
  flood: {
    isSeamless: always,
    run: ({ cluster, holders }) => {
      using _ = slowDown(cluster, holders, { syncMs: 1500 })
      // Each batch holds about 30 of these.
      const put = { _tag: "Put", namespace, key: "flooded", value: encode("", 60_000) } as const
      const results = runAll(cluster, cluster.pick(cluster.running), Array.from({ length: 400 }, () => put))
      const failed = results.filter(({ _tag }) => _tag !== "Written")
      expect(failed.length === 0, `[overload] ${failed.length} writes failed: ${JSON.stringify(failed[0])}`)
    }
  },
  "slow-disk": {
    minSize: 3,
    isSeamless: always,
    copies: () => 3,
    run: ({ cluster, holders }) => {
      const victim = cluster.pick(holders)
      const other = cluster.pick(othersThan(cluster, victim))
      using _ = slowDown(cluster, [victim], { syncMs: cluster.pick([500, 1500]) })
      cluster.world.runFor(35_000)

      onceSlow.add(cluster.machine(victim))
      const hasSpare = othersThan(cluster, ...holders).some((machine) => !onceSlow.has(cluster.machine(machine)))
      if (hasSpare) return expectWrite(cluster, other, 400)
      const { body } = cluster.request(other, "/system/doctor")
      expect(body.includes(`n${victim} takes`), "[advice] the doctor does not name the slow holder")
    }
  },
  "sick-disk": {
    minSize: 3,
    isSeamless: always,
    copies: lessOne,
    run: ({ cluster, holders }) => {
      const victim = cluster.pick(holders)
      using _ = slowDown(cluster, [victim], { syncMs: 5000 })
      cluster.world.runFor(12_000)
      for (let left = 20; left > 0; left--) {
        expectWrite(cluster, cluster.pick(cluster.running), 1000)
        cluster.world.runFor(1000)
      }
    }
  }
} satisfies Record<string, Step>
