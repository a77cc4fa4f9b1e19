/** Queues delayed jobs and later releases them. A job must wait through every step in between, and then run. */
import type { Job } from "../../../../src/platform/api/JobSchemas.ts"
import { Violation } from "../Client.ts"
import type { Change, Feature, Target } from "../Feature.ts"

const name = "worker"

const enqueue = async ({ client, machine }: Target): Promise<Change> => {
  const request = { method: "POST", path: `/async-function/${name}`, token: client.key.token, delay: "1d" } as const
  let id = ""
  await client.eventually("available", [machine], async () => {
    const { body, status } = await client.driver.request(machine, request)
    if (status === 202) return void (id = (JSON.parse(body) as { readonly callId: string }).callId)
    if (status === 503) return body
    throw new Violation("available", `an async call on n${machine} returned ${status} ${body}`)
  })
  return [id, "waiting"]
}

/** Describes the first job that is not in its expected state. A job that is expected to be `stored` may be in any. */
export const findJobProblem = async (
  { client, machine }: Target,
  jobs: Iterable<Change>
): Promise<string | undefined> => {
  for (const [id, expected] of jobs) {
    const job = await client.read<Job>(machine, `/system/jobs/${id}`)
    if (job === undefined) return `the job ${id} is missing`
    if (expected !== "stored" && job.state !== expected) return `expected a ${expected} job: ${JSON.stringify(job)}`
  }
  return undefined
}

export const jobs: Feature = {
  name: "jobs",
  needsLease: true,
  setUp: async (target, deploy) => {
    await deploy(name)
    return enqueue(target)
  },
  write: async (target, state, { choice }) => {
    const waiting = [...state].filter(([, value]) => value === "waiting")
    const [id] = choice % 3 === 0 ? waiting[choice / 3 % waiting.length] ?? [] : []
    if (id === undefined) return enqueue(target)
    // During a partition, the job may be out of reach.
    const { status } = await target.client.request(target.machine, `/system/jobs/${id}/retry`, "POST")
    return [id, status === 200 ? "succeeded" : "stored"]
  },
  findProblem: async (target, state, { isPartitioned }) => isPartitioned ? undefined : findJobProblem(target, state)
}
