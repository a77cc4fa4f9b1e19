/** The faults and changes of a history. Each step starts on a settled cluster, and leaves every machine able to join. */
import { leaseMs, short } from "../../../src/platform/kv/Contacts.ts"
import { addressesOf } from "../lifecycle/SimMachine.ts"
import { encode, type KvCluster, selectState } from "./KvCluster.ts"
import { placements } from "./Placements.ts"
import {
  always,
  continueAlone,
  deleteSome,
  expect,
  expectWrite,
  lessOne,
  othersThan,
  type Scene,
  type Step,
  withPeers,
  withSurvivors,
  write
} from "./Step.ts"
import { strains } from "./Strains.ts"

const damages = [
  "DELETE FROM rows WHERE rowid % 2 = 0",
  "UPDATE rows SET value = x'2a' WHERE rowid % 3 = 0",
  "UPDATE records SET json = replace(json, '1', '2')"
]

const causeChaos = ({ cluster, wait }: Scene): void => {
  const all = cluster.running
  for (let left = 4 + cluster.below(6); left > 0; left--) {
    const machine = cluster.pick([...all, ...cluster.withCopy, ...cluster.withCopy])
    if (cluster.paused.has(machine)) cluster.setPaused(machine, false)
    else if (!cluster.machine(machine).isRunning) cluster.start([machine])
    else {
      cluster.pick([
        () => cluster.crash([machine]),
        () => cluster.powerOff([machine]),
        () => cluster.setPaused(machine, true),
        () => cluster.split([machine]),
        () => cluster.heal()
      ])()
    }
    wait(9000)
  }
  for (const machine of cluster.paused) cluster.setPaused(machine, false)
  cluster.heal()
  cluster.start(all.filter((machine) => !cluster.machine(machine).isRunning))
}

/** Puts a firewall that rejects packets between two sides. It also blocks gossip, so each believes that the other has
 * exited. */
const wallOff = (cluster: KvCluster, side: ReadonlyArray<number>): void => {
  cluster.split(side)
  for (const from of othersThan(cluster, ...side).flatMap(addressesOf)) {
    for (const to of side.flatMap(addressesOf)) cluster.net.reject(from, to)
  }
}

const separate = (cluster: KvCluster, side: ReadonlyArray<number>): void =>
  cluster.below(2) === 0 ? cluster.split(side) : wallOff(cluster, side)

/** Reads through the machines for the length of a change of term, none of which may wait. */
const expectReads = (cluster: KvCluster, machines: ReadonlyArray<number>): void => {
  for (let left = 40; left > 0; left--) {
    const began = cluster.world.now
    cluster.get(cluster.pick(machines), "probe", "probes")
    expect(cluster.world.now < began + 300, `[read-pause] a read took ${cluster.world.now - began} ms`)
    cluster.world.runFor(100)
  }
}

/** Splits a cluster that has no store yet, and uses it on every node. */
export const useFirstWhileSplit = (cluster: KvCluster): void => {
  const all = cluster.shuffle(cluster.running)
  const side = all.slice(0, all.length >> 1)
  separate(cluster, side)
  cluster.world.runFor(cluster.pick([0, 3000, 15_000]))
  if (cluster.below(2) === 0) {
    cluster.crash(side)
    cluster.start(side)
    cluster.world.runFor(cluster.pick([0, 15_000]))
  }
  const increment = (machine: number) =>
    cluster.call(machine, { _tag: "Increment", namespace: "probes", key: "uses", by: 1 })
  const counts = [...all, ...all].map(increment).flatMap((result) => result._tag === "Written" ? [result.count] : [])
  expect(new Set(counts).size === counts.length, `[founding] both sides created a store, and counted ${counts}`)
  cluster.heal()
  cluster.until("use the store [available]", () => all.every((machine) => write(cluster, machine)._tag === "Written"))
  cluster.settle()
}

export const steps = {
  crash: {
    isSeamless: withSurvivors,
    copies: lessOne,
    run: ({ cluster, holders, load, wait }) => {
      const victim = cluster.pick(holders)
      const isCalm = holders.length > 2 && cluster.below(4) === 0
      if (isCalm) cluster.world.runFor(short.afterMs + leaseMs)
      cluster.crash([victim])
      // The next term waits for the victim's lease.
      const withinMs = 500 + (isCalm ? short.leaseMs : leaseMs)
      if (holders.length > 2) {
        cluster.pick([
          () => expectWrite(cluster, cluster.pick(cluster.running), withinMs),
          () => expectReads(cluster, holders.filter((machine) => machine !== victim)),
          () => {}
        ])()
      }
      wait(5000)
      cluster.start([victim])
      load.probe(victim)
    }
  },
  freeze: {
    copies: lessOne,
    run: ({ cluster, holders, load, wait }) => {
      const victim = cluster.pick(holders)
      const isTimed = holders.length > 2 && cluster.below(2) === 0
      // A witness that has just been paused gives the master up to ten seconds. See `Patience`.
      if (isTimed && cluster.world.now < Math.max(...cluster.resumedAt.values()) + 10_000) cluster.world.runFor(10_000)
      cluster.setPaused(victim, true)
      if (isTimed) expectWrite(cluster, cluster.pick(othersThan(cluster, victim)), 9000)
      wait(10_000)
      cluster.setPaused(victim, false)
      load.probe(victim)
    }
  },
  /** The primary freezes while it drafts a batch, and sends it after it has been replaced. */
  "deposed-primary": {
    minSize: 3,
    copies: lessOne,
    run: ({ cluster, holders: [primary = 0], load, wait }) => {
      cluster.world.runFor(200)
      load.increment(primary)
      cluster.world.runFor(cluster.world.random())
      cluster.setPaused(primary, true)
      cluster.world.runFor(12_000)
      cluster.setPaused(primary, false)
      wait(200)
    }
  },
  /** A holder is cut off just after it has synced a batch, which the others may go on without. */
  "lost-batch": {
    minSize: 2,
    run: ({ cluster, holders: [primary = 0, victim = 0] }) => {
      const key = `lost ${cluster.world.now}`
      const row = cluster.machine(victim).storage.kv.database?.prepare("SELECT 1 FROM rows WHERE instr(path, ?)")
      cluster.post(victim, { _tag: "Put", namespace: "probes", key, value: encode("lost") }, () => {})
      for (let left = 2000; left > 0 && row?.get(key) === undefined; left--) cluster.world.runFor(0.1)
      cluster.split([victim])

      const seen = cluster.get(victim, key, "probes")
      cluster.world.runFor(12_000)
      const kept = cluster.get(primary, key, "probes")
      expect(seen !== "lost" || kept !== null, "[undone] a read returned a write that was then dropped")
      cluster.heal()
    }
  },
  /** Two holders crash, perhaps before a term has started without the first. */
  "two-crashes": {
    minSize: 3,
    run: ({ cluster, holders, wait }) => {
      const [first = 0, second = 0] = cluster.shuffle(holders)
      cluster.crash([first])
      wait(2000)
      cluster.crash([second])
      wait(8000)
      cluster.start([first, second])
    }
  },
  /** Two holders crash, and restart where the survivor cannot reach them. */
  "hidden-restart": {
    minSize: 3,
    run: ({ cluster, holders }) => {
      if (cluster.running.length > 3) return
      const [survivor = 0, ...others] = cluster.shuffle(holders)
      cluster.crash(others)
      cluster.world.runFor(5000)
      cluster.split([survivor])
      cluster.start(others)
      cluster.world.runFor(5000)
      if (write(cluster, cluster.pick(others))._tag !== "Written") return

      const result = cluster.call(survivor, { _tag: "Get", namespace: "probes", key: "probe" })
      expect(result._tag === "Failure", "[strict] a consistent read ignored the side that wrote")
    }
  },
  /** The holders crash one after the other, and the first of them return first. */
  "stale-return": {
    minSize: 2,
    run: ({ cluster, holders, load, wait }) => {
      const order = cluster.shuffle(holders)
      for (const victim of order) {
        cluster.crash([victim])
        if (cluster.running.length > 1) cluster.settle()
        else if (cluster.running.length > 0) cluster.world.runFor(5000)
        cluster.world.runFor(1500)
      }
      for (const machine of order) {
        cluster.start([machine])
        load.probe(machine)
        wait(8000)
      }
    }
  },
  minority: {
    minSize: 3,
    run: (scene) => {
      const { cluster, holders, load, settled } = scene
      const [alone = 0, other = 0] = cluster.shuffle(holders)
      const side = [alone, ...othersThan(cluster, ...holders).filter(() => cluster.below(2) === 0)]
      cluster.split(side)
      expect(write(cluster, cluster.pick(side))._tag === "Failure", "[minority] a minority wrote")
      for (const [key, value] of [...settled].slice(0, 1)) {
        const found = cluster.get(cluster.pick(side), key, undefined, { allowsStale: true })
        expect(found === value, "[available] a minority could not read its own copy")
      }
      deleteSome(scene, other)
      load.probe(alone)
      cluster.world.runFor(500)
    }
  },
  partitions: {
    minSize: 2,
    run: ({ cluster, wait }) => {
      for (let left = 1 + cluster.below(3); left > 0; left--) {
        const count = cluster.pick([2, 2, 3])
        cluster.split(...Map.groupBy(cluster.running, () => cluster.below(count)).values())
        wait(15_000)
      }
    }
  },
  "broken-link": {
    minSize: 3,
    run: ({ cluster, holders, wait }) => {
      cluster.net.partition(...cluster.shuffle(holders).slice(0, 2).map(addressesOf))
      cluster.world.runFor(8000)
      wait(6000)
    }
  },
  /** A firewall refuses connections to a running holder, and perhaps its own too. Gossip still passes. */
  refused: {
    minSize: 3,
    run: ({ cluster, holders, load, wait }) => {
      const victim = cluster.pick(holders)
      const isOneWay = cluster.below(2) === 0
      for (const from of othersThan(cluster, victim).flatMap(addressesOf)) {
        for (const to of addressesOf(victim)) cluster.net.reject(from, to, { isOneWay })
      }
      for (let left = 12; left > 0; left--) {
        load.burst()
        load.probe(victim)
        cluster.world.runFor(250)
      }
      wait(6000)
    }
  },
  "feigned-exit": {
    minSize: 2,
    run: ({ cluster, holders, load, wait }) => {
      const victim = cluster.pick(holders)
      const others = othersThan(cluster, victim)
      wallOff(cluster, [victim])
      for (let left = 20; left > 0; left--) {
        load.burst()
        load.probe(victim)
        load.probe(cluster.pick(others))
        cluster.world.runFor(250)
      }
      wait(6000)
    }
  },
  "power-failure": {
    run: ({ cluster, wait }) => {
      const all = cluster.shuffle(cluster.running)
      cluster.powerOff(all)
      while (all.length > 0) {
        cluster.start(all.splice(0, 1 + cluster.below(all.length)))
        wait(8000)
      }
    }
  },
  shutdown: {
    run: ({ cluster, wait }) => {
      const all = cluster.shuffle(cluster.running)
      while (cluster.running.length > 0) {
        cluster.stop(cluster.shuffle(cluster.running).slice(cluster.below(cluster.running.length)))
      }
      while (all.length > 0) {
        cluster.start(all.splice(0, 1 + cluster.below(all.length)))
        wait(3000)
      }
    }
  },
  "rolling-restart": {
    isSeamless: withPeers,
    run: ({ cluster, holders, wait }) => {
      for (const machine of cluster.shuffle(holders)) {
        cluster.stop([machine])
        cluster.start([machine])
        cluster.until("become ready [converges]", () => cluster.request(machine, "/readyz").status === 200)
        wait(1000)
      }
    }
  },
  replacement: {
    isSeamless: always,
    copies: (size) => Math.min(3, size),
    run: ({ cluster, holders, wait }) => {
      for (const old of cluster.below(2) === 0 ? [holders] : holders.map((machine) => [machine])) {
        cluster.join(old.length)
        wait(1000)
        cluster.stop(old)
        const named = cluster.review(cluster.pick(cluster.running))?.holders.map(({ node }) => node)
        expect(!old.some((machine) => named?.includes(`n${machine}`)), "[handover] a node that left is still a holder")
      }
    }
  },
  /** The master fails in the middle of a change of term. */
  "interrupted-term": {
    minSize: 3,
    run: ({ cluster, holders, wait }) => {
      const [master = 0] = cluster.withRole("master")
      const { kv } = cluster.machine(cluster.pick(holders)).storage
      const state = () => kv.database?.prepare(selectState).get()?.["json"]
      const before = state()
      // Touching the file ends the term.
      kv.snapshot()()
      for (let i = 0; i < 3000 && state() === before; i++) cluster.world.runFor(1)
      cluster.world.runFor(20 * cluster.world.random())
      const isPause = cluster.below(2) === 0
      if (isPause) cluster.setPaused(master, true)
      else cluster.crash([master])
      if (cluster.below(2) === 0) expectWrite(cluster, cluster.pick(othersThan(cluster, master)), 12_000)
      wait(5000)
      if (isPause) cluster.setPaused(master, false)
      else cluster.start([master])
    }
  },
  /** The primary crashes while it fills a new copy. */
  "interrupted-copy": {
    minSize: 3,
    run: ({ cluster, holders: [primary = 0, wiped = 0], load }) => {
      const before = cluster.withCopy.length
      cluster.machine(wiped).storage.kv.remove()
      for (let i = 0; i < 1000 && cluster.withCopy.length < before; i++) cluster.world.runFor(5)
      load.burst()
      cluster.crash([primary])
      cluster.world.runFor(3000)
      cluster.start([primary])
    }
  },
  "bad-file": {
    minSize: 2,
    run: ({ cluster, holders, wait }) => {
      const victim = cluster.pick(holders)
      const { kv } = cluster.machine(victim).storage
      const rollBack = kv.snapshot()
      wait(3000)
      const down = cluster.pick([[], [victim], cluster.running])
      cluster.powerOff(down)
      // Rows cannot vanish from an open file without changing its modification time.
      const damage = cluster.pick(down.length > 0 ? damages : damages.slice(1, 2))
      cluster.pick([rollBack, kv.remove, () => kv.database?.exec(damage)])()
      cluster.start(down)
      cluster.world.runFor(2500)
    }
  },
  /** A pair loses power, and one holder returns first, with an older file. */
  "rolled-back-tiebreaker": {
    minSize: 2,
    run: ({ cluster, holders }) => {
      if (cluster.running.length > 2) return
      const [first = 0, second = 0] = cluster.shuffle(holders)
      const rollBack = cluster.machine(first).storage.kv.snapshot()
      cluster.world.runFor(3000)
      cluster.powerOff(holders)
      rollBack()
      cluster.start([first])
      cluster.world.runFor(15_000)
      expect(write(cluster, first)._tag === "Failure", "[rollback] a restarted half of a pair wrote alone")
      cluster.start([second])
    }
  },
  /** The primary's file loses rows, and would then be the source of a new copy. */
  "lost-rows": {
    minSize: 3,
    run: ({ cluster, holders: [primary = 0, wiped = 0] }) => {
      const all = cluster.running
      cluster.powerOff(all)
      cluster.machine(primary).storage.kv.database?.exec("DELETE FROM rows WHERE rowid % 2 = 0")
      cluster.machine(wiped).storage.kv.remove()
      cluster.start(all)
    }
  },
  "bad-disk": {
    minSize: 3,
    isSeamless: always,
    copies: lessOne,
    run: ({ cluster, holders, wait }) => {
      const { kv } = cluster.machine(cluster.pick(holders)).storage
      const { free } = kv
      Object.assign(kv, cluster.pick([{ free: 0 }, { failure: "disk I/O error" }]))
      cluster.world.runFor(2500)
      expectWrite(cluster, cluster.pick(cluster.running), 2000)
      wait(3000)
      Object.assign(kv, { free, failure: undefined })
    }
  },
  "wrong-clock": {
    minSize: 3,
    run: ({ cluster, holders, wait }) => {
      const { skew } = cluster.machine(cluster.pick(holders))
      const victim = cluster.pick(holders)
      skew.offset = cluster.pick([-1, 1]) * 86_400_000
      wait(3000)
      cluster.crash([victim])
      wait(3000)
      cluster.start([victim])
      cluster.settle()
      skew.offset = 0
    }
  },
  /** Plays its fault before the store exists. See `useFirstWhileSplit`. */
  "first-use": { minSize: 2, run: ({ wait }) => wait(1000) },
  /** The operator forgets nodes that are still running, on both sides of a partition. */
  forget: {
    minSize: 2,
    run: ({ cluster, holders, wait }) => {
      const all = cluster.running
      const side = [cluster.pick(holders), ...othersThan(cluster, ...holders).filter(() => cluster.below(2) === 0)]
      separate(cluster, side)
      for (let left = 3; left > 0; left--) {
        cluster.world.runFor(6000)
        for (const machine of cluster.shuffle(all)) {
          for (const other of all.filter((each) => side.includes(each) !== side.includes(machine))) {
            cluster.request(machine, "/system/forget", { name: `n${other}` })
          }
        }
      }
      wait(3000)
      cluster.heal()
      // Gossip does not look for forgotten nodes.
      cluster.crash(side)
      cluster.start(side)
    }
  },
  /** The operator recovers the store without nodes that are still running. */
  "two-sides": {
    minSize: 2,
    acceptsLoss: true,
    run: (scene) => {
      const { cluster, holders, wait } = scene
      const [alone = 0, other = 0] = cluster.shuffle(holders)
      cluster.split([alone])
      for (const machine of [alone, other]) continueAlone(cluster, machine)
      deleteSome(scene, cluster.pick([alone, other]))
      wait(3000)
      cluster.heal()
      wait(5000)
    }
  },
  chaos: { run: causeChaos },
  /** Two holders are left, and lose contact. The third may then return to either side. */
  tie: {
    minSize: 2,
    run: ({ cluster, holders, wait }) => {
      const [first = 0, second = 0, ...third] = cluster.shuffle(holders)
      const spares = othersThan(cluster, ...holders)
      cluster.stop(spares)
      cluster[cluster.pick(["stop", "crash", "powerOff"] as const)](third)
      cluster.settle()

      cluster.split([first])
      wait(8000)
      if (cluster.below(2) === 0) cluster.start(third.splice(0))
      cluster.world.runFor(10_000)
      const writes = (machine: number) => {
        cluster.world.runFor(500)
        return write(cluster, machine)._tag === "Written"
      }
      cluster.until("let one side write [tie]", () => writes(first) || writes(second))
      expect(!writes(first) || !writes(second), "[tie] both sides wrote")
      cluster.heal()
      cluster.start([...third, ...spares])
    }
  },
  ...strains,
  ...placements
} satisfies Record<string, Step>
