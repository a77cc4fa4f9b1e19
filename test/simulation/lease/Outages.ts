/** Cuts one of three function nodes off while jobs and a schedule are due, and checks:
 *
 * - `schedule`: the node that is cut off starts no scheduled run.
 * - `once`: no job runs twice.
 * - `cancelled`: a job does not run after the other side has cancelled it.
 * - `honest`: a cancellation that has missed a holder is not reported as certain.
 * - `resumes`: the other nodes run the schedule and every job in the meantime. */
import * as Duration from "effect/Duration"
import * as Option from "effect/Option"
import { SimCluster } from "../../platform/jobs/store/SimCluster.ts"
import { Fleet } from "../fleet/Fleet.ts"

/** With `restart`, the node also crashes and returns while it is cut off. With `forget`, it is the only one left.
 * With `rack`, two of five nodes restart together while they are cut off. With `shutdown`, the nodes stop in turn, and the
 * last one stays away. */
export const scenes = ["partition", "restart", "forget", "cancel", "rack", "shutdown"] as const

export interface Options {
  readonly seed: number
  readonly only: string
}

const outageMs = 90_000
/** Outlasts the five minutes after which a node that has restarted stops waiting for its former peers. */
const isolationMs = 310_000
/** A lease that was renewed just before the outage has ended by then. */
const leaseMs = 3000

/** A function sees this flag as the answer `running` instead of `waiting`. */
const checkCancellation = (seed: number): ReadonlyArray<string> => {
  const cluster = new SimCluster({ seed })
  for (const name of ["n1", "n2", "n3"]) cluster.start(name)
  cluster.world.runFor(1000)
  const job = { name: "task", id: "a", element: "a", isCustomId: true, delay: Duration.hours(1) }
  cluster.run("n1", (store) => store.enqueue(job))

  cluster.isolate(["n3"])
  const { isUnconfirmed } = Option.getOrThrow(cluster.run("n1", (store) => store.cancel("a")))
  return isUnconfirmed === true ? [] : [`[honest] seed ${seed}: a cancellation that missed a holder was confirmed`]
}

/** Whether the schedule runs on a node that returns alone from a power failure, once it has forgotten the others. */
const goesOnAlone = (fleet: Fleet, alone: number, others: ReadonlyArray<number>): boolean => {
  fleet.crash(fleet.running)
  fleet.machines.get(alone)?.start(others)
  fleet.world.runFor(isolationMs)
  const earlier = fleet.runs.length

  for (const machine of others) fleet.request(alone, "/system/forget", { name: `n${machine}` })
  fleet.world.runFor(30_000)
  return fleet.runs.slice(earlier).some(({ name }) => name === "beat")
}

const checkRack = (seed: number): ReadonlyArray<string> => {
  const fleet = new Fleet(seed)
  const rack = [4, 5]
  const others = [1, 2, 3]
  const runsInRack = (): boolean => fleet.runs.some(({ machine }) => rack.includes(machine))

  try {
    fleet.growTo(5)
    fleet.deploy(1, "beat", "done", { options: { schedules: [{ cron: "*/5 * * * * *", overlap: "allow" }] } })
    fleet.world.runFor(10_000)
    fleet.separate(rack, others)
    fleet.crash(rack)
    for (const machine of rack) fleet.machines.get(machine)?.start(others)
    fleet.world.runFor(outageMs)
    if (runsInRack()) return [`[schedule] seed ${seed}: two of five nodes ran the schedule on their own`]

    fleet.crash(others)
    for (const machine of others) fleet.request(4, "/system/forget", { name: `n${machine}` })
    fleet.world.runFor(30_000)
    return runsInRack() ? [] : [`[resumes] seed ${seed}: two nodes did not go on once the others were forgotten`]
  } finally {
    fleet.close()
  }
}

const checkShutdown = (seed: number): ReadonlyArray<string> => {
  const fleet = new Fleet(seed)
  try {
    fleet.growTo(3)
    fleet.deploy(1, "beat", "done", { options: { schedules: [{ cron: "*/5 * * * * *" }] } })
    fleet.world.runFor(12_000)
    for (const machine of [1, 2, 3]) {
      fleet.machines.get(machine)?.stop()
      fleet.world.runFor(6000)
    }

    const earlier = fleet.runs.length
    for (const machine of [1, 2]) fleet.machines.get(machine)?.start([1, 2, 3])
    fleet.world.runFor(30_000)
    if (fleet.runs.length < earlier + 3) return [`[resumes] seed ${seed}: two of three nodes did not run the schedule`]

    fleet.world.runFor(isolationMs)
    const { status } = fleet.request(1, "/system/forget", { name: "n3" })
    return status === 200 ? [] : [`[resumes] seed ${seed}: forgetting the absent node returned ${status}`]
  } finally {
    fleet.close()
  }
}

export const run = ({ only, seed }: Options): ReadonlyArray<string> => {
  if (only === "cancel") return checkCancellation(seed)
  if (only === "rack") return checkRack(seed)
  if (only === "shutdown") return checkShutdown(seed)

  const fleet = new Fleet(seed)
  const violations: Array<string> = []
  const check = (property: string, holds: boolean, problem: string): void => {
    if (!holds) violations.push(`[${property}] seed ${seed}: ${problem}`)
  }

  try {
    fleet.growTo(3)
    fleet.deploy(1, "task", "done")
    fleet.deploy(1, "beat", "done", { options: { schedules: [{ cron: "*/5 * * * * *", overlap: "allow" }] } })
    fleet.world.runFor(10_000)

    const alone = 1 + seed % 3
    const others = fleet.running.filter((machine) => machine !== alone)
    const [contact = 0] = others
    const jobs = [alone, contact].flatMap((machine) =>
      [2, 20, 60].map((seconds) => fleet.enqueue(machine, "task", `${seconds}s`))
    )
    const cancelled = fleet.enqueue(alone, "task", "70s")
    const runsOf = (id: string): number => fleet.runs.filter((each) => each.id === id).length

    if (only === "forget") {
      check("resumes", goesOnAlone(fleet, alone, others), `n${alone} did not go on once the others were forgotten`)
      check("resumes", jobs.every((id) => runsOf(id) === 1), "a job did not run once")
      return violations
    }

    fleet.separate([alone], others)
    fleet.world.runFor(leaseMs)
    const earlier = new Set(fleet.runs)
    if (only === "restart") {
      fleet.crash([alone])
      fleet.machines.get(alone)?.start(others)
    }

    fleet.world.runFor(outageMs / 3)
    const { status } = fleet.request(contact, `/system/jobs/${cancelled}/cancel`, {})
    check("honest", status === 503, `a cancellation that missed a holder returned ${status}`)
    fleet.world.runFor(only === "restart" ? isolationMs : 2 * outageMs / 3)

    const beats = fleet.runs.filter((each) => each.name === "beat" && !earlier.has(each))
    check("schedule", beats.every(({ machine }) => machine !== alone), `n${alone} ran the schedule on its own`)
    check("resumes", beats.filter(({ machine }) => machine !== alone).length >= 10, "the schedule stopped")
    check("resumes", jobs.every((id) => runsOf(id) > 0), "a job waited for the outage to end")

    fleet.net.heal()
    fleet.world.runFor(30_000)
    check("once", jobs.every((id) => runsOf(id) <= 1), "a job ran twice")
    check("cancelled", runsOf(cancelled) === 0, "a cancelled job ran")
    return violations
  } finally {
    fleet.close()
  }
}
