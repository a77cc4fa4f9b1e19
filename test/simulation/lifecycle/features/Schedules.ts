/** Keeps a schedule running through every step, and starts extra runs. Each scheduled time must be counted as a run or
 * a skip, and each run must be a job that succeeds. */
import type { Queue } from "../../../../src/platform/api/JobSchemas.ts"
import type { Schedule, Started } from "../../../../src/platform/api/ScheduleSchemas.ts"
import { Violation } from "../Client.ts"
import type { Feature, Target } from "../Feature.ts"
import { findJobProblem } from "./Jobs.ts"

const name = "ticker"
const periodMs = 3000
/** The state holds the first scheduled time under this key, and the extra runs under their job IDs. */
const firstKey = "first"

const read = async ({ client, machine }: Target): Promise<Schedule | undefined> =>
  (await client.read<ReadonlyArray<Schedule>>(machine, "/system/schedules"))?.[0]

export const schedules: Feature = {
  name: "schedules",
  needsLease: true,
  setUp: async (target, deploy) => {
    await deploy(name, { options: { schedules: [{ cron: `*/${periodMs / 1000} * * * * *`, overlap: "allow" }] } })
    let first = NaN
    await target.client.eventually("features", [target], async () => {
      const { last, runs = 0, skipped } = await read(target) ?? {}
      first = Date.parse(last?.scheduledAt ?? "") - (runs + (skipped?.missed ?? 0) - 1) * periodMs
      return Number.isNaN(first) ? "the schedule has not run" : undefined
    })
    return [firstKey, String(first)]
  },
  write: async ({ client, machine }) => {
    const { body, status } = await client.retrying(machine, `/system/schedules/${name}/run`, "POST", {})
    if (status !== 202) throw new Violation("available", `running a schedule on n${machine} returned ${status} ${body}`)
    return [(JSON.parse(body) as Started).callId, "succeeded"]
  },
  findProblem: async (target, state, { isPartitioned }) => {
    const schedule = await read(target)
    if (!schedule?.last) return "the schedule has no last run"
    const { last, next: [next = ""], runs, skipped } = schedule
    const latest = Date.parse(last.scheduledAt)
    if (Date.parse(next) - latest > 2 * periodMs) return `the schedule has stopped: ${JSON.stringify(schedule)}`
    const times = (latest - Number(state.get(firstKey))) / periodMs + 1
    if (runs + skipped.missed !== times) return `${times} times have passed: ${JSON.stringify(schedule)}`
    if (isPartitioned) return undefined
    const extra = [...state].filter(([key]) => key !== firstKey)
    const queues = await target.client.read<ReadonlyArray<Queue>>(target.machine, "/system/queues")
    const queue = queues?.find((each) => each.function === name)
    // A run can be repeated after a failover, so there can be more jobs than counted runs.
    if ((queue?.succeeded ?? 0) < runs + extra.length) {
      return `${runs + extra.length} runs left ${JSON.stringify(queue)}`
    }
    return findJobProblem(target, extra)
  }
}
