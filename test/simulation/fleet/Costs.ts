/** Measures what each role pays for the operations of a cluster. */
import type { Fleet, Role } from "./Fleet.ts"
import { type Cost, Meter } from "./Meter.ts"

export interface Measurement {
  /** The mean cost for the nodes that had each role when the operation began. `caller` is the worker that was given
   * the request, and does not count as a worker. */
  readonly costs: Readonly<Record<Role | "caller", Cost>>
  readonly seconds: number
  readonly kinds: ReadonlyMap<string, number>
}

const mean = (costs: ReadonlyArray<Cost>): Cost => {
  const of = (key: keyof Cost) => costs.reduce((sum, cost) => sum + cost[key], 0) / Math.max(1, costs.length)
  return { messages: of("messages"), bytes: of("bytes"), peers: of("peers"), connections: of("connections") }
}

/** Long enough for idle connections to close. */
const settleMs = 85_000
const repeats = 5

interface Operation {
  /** How long to count, from the start. The count includes the idle traffic of that time. */
  readonly windowMs: number
  readonly run: (fleet: Fleet, caller: number) => void
}

const expect = (status: number, response: { readonly status: number; readonly body: string }): void => {
  if (response.status !== status) throw new Error(`expected ${status}, but got ${response.status} ${response.body}`)
}

export const operations = {
  idle: { windowMs: 60_000, run: () => {} },
  join: { windowMs: 5000, run: (fleet) => void fleet.join(1) },
  deploy: {
    windowMs: 1000,
    run: (fleet, caller) => void fleet.deploy(caller, "hello", `${fleet.world.now}`)
  },
  "cold call": { windowMs: 1000, run: (fleet, caller) => expect(200, fleet.request(caller, "/dispatch/cold")) },
  job: {
    windowMs: 1000,
    run: (fleet, caller) => {
      const before = fleet.jobRuns
      expect(202, fleet.request(caller, "/async-function/hello"))
      fleet.until("run the job", () => fleet.jobRuns > before)
    }
  },
  failover: {
    windowMs: 30_000,
    run: (fleet, caller) => {
      fleet.crash(fleet.withRole("master"))
      fleet.deploy(caller, "hello", "after the failover")
      fleet.until("agree on a master", () => fleet.hasOneMaster)
    }
  },
  upgrade: {
    windowMs: 0,
    run: (fleet, caller) => {
      const version = `1.${fleet.releases.length + 1}.0`
      const machines = fleet.running
      fleet.releases.push(version)
      expect(200, fleet.request(caller, "/system/release", { action: "apply", version }))
      const isUpgraded = (machine: number) =>
        fleet.request(machine, "/system/release").body.includes(`"running":"${version}"`)
      for (const machine of machines) fleet.until("upgrade", () => isUpgraded(machine), 60_000 + 5000 * machines.length)
    }
  }
} satisfies Record<string, Operation>

export type Name = keyof typeof operations

/** Deploys the functions that the operations use, and waits until the cluster is quiet. */
export const prepare = (fleet: Fleet): void => {
  fleet.deploy(1, "hello", "hello")
  const host = fleet.deploy(1, "cold", "cold")
  // A full cluster has nowhere to move the evicted function to.
  fleet.isFull = () => true
  fleet.request(Number(host.slice(1)), "/evict/cold")
  fleet.world.runFor(2000)
  fleet.isFull = () => false
  fleet.world.runFor(settleMs)
}

export const measure = (fleet: Fleet, name: Name): Measurement => {
  const { run, windowMs }: Operation = operations[name]
  const [masters, replicas, workers] = [fleet.withRole("master"), fleet.withRole("replica"), fleet.withRole("worker")]
  const caller = workers.at(-1) ?? 1
  const began = fleet.world.now
  const meter = new Meter(fleet.net)
  // A single second catches too few of the periodic messages.
  const count = name === "deploy" || name === "job" ? repeats : 1
  for (let done = 1; done <= count; done++) {
    run(fleet, caller)
    fleet.world.runUntil(began + done * windowMs)
  }
  meter.stop()
  const costOf = (machines: ReadonlyArray<number>): Cost => {
    const cost = mean(machines.map((machine) => meter.costOf(machine)))
    return { ...cost, messages: cost.messages / count, bytes: cost.bytes / count }
  }
  // After a failover, the new master's cost is the one of interest.
  const heirs = name === "failover" ? fleet.withRole("master") : masters
  const costs = {
    master: costOf(heirs),
    replica: costOf(replicas.filter((machine) => !heirs.includes(machine))),
    worker: costOf(workers.slice(0, -1)),
    caller: costOf([caller])
  }
  return { costs, seconds: (fleet.world.now - began) / 1000 / count, kinds: meter.kinds }
}

export const legend = "messages / kB / peers / open connections"

export const format = (name: Name, { costs, seconds }: Measurement): string => {
  const round = (value: number): string => value.toFixed(value < 10 ? 1 : 0)
  const cells = Object.entries(costs).map(([role, { bytes, connections, messages, peers }]) =>
    `${role} ${[messages, bytes / 1000, peers, connections].map(round).join(" / ")}`.padEnd(34)
  )
  return `  ${`${name} (${round(seconds)} s)`.padEnd(18)} ${cells.join(" ").trimEnd()}`
}
