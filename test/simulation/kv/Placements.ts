/** The steps in which the master has to choose among nodes that differ in their copies or their disks. */
import { encode, type KvCluster } from "./KvCluster.ts"
import { always, expect, lessOne, othersThan, type Step } from "./Step.ts"
import { grow, onceSlow, slowDown } from "./Strains.ts"

const MiB = 2 ** 20

/** Makes the store far larger than the workload does, with values that a file holds without much overhead. */
export const addBallast = (cluster: KvCluster, machine: number, mebibytes: number): void => {
  for (let index = 0; index < mebibytes; index++) {
    const isWritten = () =>
      cluster.put(machine, `key ${index}`, "", { namespace: "ballast", value: encode("", MiB) })._tag === "Written"
    cluster.until("write a large value [available]", isWritten)
  }
}

const rowsFilled = (cluster: KvCluster, machines: ReadonlyArray<number>): number =>
  machines.reduce((sum, each) => sum + (cluster.machine(each).storage.kv.rowsByCommand.get("fill") ?? 0), 0)

export const placements = {
  /** A holder restarts while a spare node is far from having a copy. */
  "spare-node": {
    minSize: 4,
    isSeamless: always,
    copies: lessOne,
    run: ({ cluster, holders, wait }) => {
      const victim = cluster.pick(holders)
      const spares = othersThan(cluster, ...holders)
      grow(cluster, victim)
      using _ = slowDown(cluster, spares, { rowMs: 2.5 })
      const before = rowsFilled(cluster, spares)
      cluster.crash([victim])
      cluster.until("seat a spare [converges]", () => spares.some((each) => cluster.withCopy.includes(each)))
      wait(1000)
      cluster.start([victim])

      const hasReturned = cluster.settle().includes(victim) || onceSlow.has(cluster.machine(victim))
      expect(hasReturned, `[recovery] a spare kept the seat, and copied ${rowsFilled(cluster, spares) - before} rows`)
    }
  },
  /** The same, but the holder's machine is silent for long enough to lose its lease. */
  "silent-holder": {
    minSize: 4,
    copies: lessOne,
    run: ({ cluster, holders }) => {
      const victim = cluster.pick(holders)
      const spares = othersThan(cluster, ...holders)
      grow(cluster, victim)
      // Otherwise, one large value that only the spare receives would put it ahead.
      addBallast(cluster, victim, 3)
      using _ = slowDown(cluster, spares, { rowMs: 10 })
      cluster.split([victim])
      cluster.world.runFor(4500)
      cluster.until("seat a spare [converges]", () => spares.some((each) => cluster.withCopy.includes(each)))
      cluster.heal()
      if (onceSlow.has(cluster.machine(victim))) return

      const isSeated = () => cluster.review(victim)?.layout?.active.some(({ node }) => node === `n${victim}`) === true
      cluster.until("give a silent holder its seat back [recovery]", isSeated, 10_000)
    }
  },
  /** A file is lost, and the only disks that are left have little more room than the store needs. */
  "uneven-disks": {
    minSize: 3,
    run: ({ cluster, holders, load, wait }) => {
      const [wiped = 0, other = 0] = cluster.shuffle(holders)
      addBallast(cluster, other, 6)
      const disks = [wiped, ...othersThan(cluster, ...holders)].map((machine) => cluster.machine(machine).storage.kv)
      wait(1000)
      load.stop()

      const size = Math.max(...holders.map((machine) => cluster.machine(machine).storage.kv.size))
      const fitting = cluster.pick(disks)
      for (const disk of disks) disk.capacity = disk === fitting ? size + 17 * MiB : 16 * MiB
      disks[0]?.remove()
      cluster.world.runFor(3000)
      cluster.settle()
      expect(fitting.exists(), "[copies] the only disk that fits has no copy")
      for (const disk of disks) disk.capacity = Infinity
    }
  }
} satisfies Record<string, Step>
