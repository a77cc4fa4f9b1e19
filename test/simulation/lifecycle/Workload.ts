/** Keeps jobs, a schedule and certificate renewals running during faults, and checks what became of them. It trusts only the runs that the
 * functions themselves record.
 *
 * - Progress: due work happens whenever a healthy node can do it.
 * - Honesty: once work has been stalled for a minute, `doctor` fails and names the cause. */
import type { Job } from "../../../src/platform/api/JobSchemas.ts"
import type * as Schemas from "../../../src/platform/api/Schemas.ts"
import type { Listed } from "../../../src/platform/certificates/CertificateSchemas.ts"
import { shortLivedHost } from "./Authority.ts"
import { type Client, Violation } from "./Client.ts"
import type { Hardware, Response, Run } from "./Driver.ts"

const stallMs = 60_000
export const beatMs = 5000
const schedules = [{ cron: "*/5 * * * * *", overlap: "allow", missed: "all", missedWindowMs: 60_000 }]

/** Records each run, then sleeps for the number of milliseconds in the request body. `SimJobs` does the same. */
const codeOf = (
  name: string,
  runsFile: string
): string => `const [fs, os] = ["node:fs", "node:os"].map((name) => process.getBuiltinModule(name))
export default async (request, env, { callId }) => {
  const machine = Number(os.networkInterfaces().eth0[0].address.split(".")[3])
  const run = { id: callId, name: "${name}", machine }
  fs.appendFileSync("${runsFile}", JSON.stringify(run) + "\\n")
  await new Promise((resolve) => request.text().then((text) => setTimeout(resolve, Number(text) || 0)))
  return new Response()
}`

interface NewJob {
  readonly name?: string
  readonly delaySeconds?: number
  readonly durationMs?: number
}

export class Workload {
  readonly #client: Client
  readonly #hardware: Hardware
  readonly #cancelled = new Set<string>()
  #isScheduled = false
  #isRenewing = false

  constructor(client: Client, hardware: Hardware) {
    this.#client = client
    this.#hardware = hardware
  }

  get runs(): ReadonlyArray<Run> {
    return this.#hardware.runs()
  }

  /** Starts or stops the renewals. */
  async renew(machine: number, isRenewing: boolean): Promise<void> {
    const body = { domain: shortLivedHost, ...isRenewing && { function: "task" } }
    if (isRenewing !== this.#isRenewing) {
      await this.#client.send(machine, isRenewing ? "POST" : "DELETE", "/system/domains", body)
    }
    this.#isRenewing = isRenewing
  }

  async deploy(machine: number, name: string, options: object = {}): Promise<void> {
    const bundle = btoa(codeOf(name, this.#hardware.runsFile))
    const fields = { service: name, bundle, options, limits: { timeoutMs: 3_600_000 }, replace: true }
    await this.#client.send(machine, "POST", "/system/functions", fields)
  }

  async schedule(machine: number, isScheduled: boolean): Promise<void> {
    if (isScheduled !== this.#isScheduled) await this.deploy(machine, "beat", isScheduled ? { schedules } : {})
    this.#isScheduled = isScheduled
  }

  /** Returns the job's ID, or undefined if the node cannot accept it now. */
  async #offer(machine: number, { delaySeconds = 0, durationMs = 0, name = "task" }: NewJob) {
    const { body, status } = await this.#client.driver.request(machine, {
      method: "POST",
      path: `/async-function/${name}`,
      token: this.#client.key.token,
      body: String(durationMs),
      delay: `${delaySeconds}s`
    })
    return status === 202 ? (JSON.parse(body) as { readonly callId: string }).callId : undefined
  }

  /** Enqueues two jobs through each machine. */
  async enqueue(machines: ReadonlyArray<number>, job: NewJob): Promise<ReadonlyArray<string>> {
    const ids: Array<string> = []
    for (const machine of [...machines, ...machines]) ids.push(await this.enqueueOne(machine, job))
    return ids
  }

  async enqueueOne(machine: number, job: NewJob): Promise<string> {
    let id: string | undefined
    await this.#client.eventually("progress", [machine], async () => {
      id = await this.#offer(machine, job)
      return id === undefined ? `n${machine} refuses jobs` : undefined
    }, stallMs)
    return id ?? ""
  }

  /** While a holder is unreachable, the node must admit that, and again if it is asked again. The holders in these
   * scenarios are switched off, so the job must still never run. */
  async #cancelOne(machine: number, id: string): Promise<Job> {
    const path = `/system/jobs/${id}`
    const isUnconfirmed = ({ body }: Response): boolean => body.includes("is cancelled here, but may still run")
    const first = await this.#client.request(machine, `${path}/cancel`, "POST", {})
    if (first.status === 200) return JSON.parse(first.body) as Job
    if (!isUnconfirmed(first)) return this.#client.send<Job>(machine, "POST", `${path}/cancel`, {})

    const again = await this.#client.request(machine, `${path}/cancel`, "POST", {})
    const job = await this.#client.read<Job>(machine, path)
    if (isUnconfirmed(again) && job?.state === "cancelled") return job
    throw new Violation("honesty", `cancelling ${id} again on n${machine} returned ${again.status} ${again.body}`)
  }

  async cancel(machine: number, ids: ReadonlyArray<string>): Promise<void> {
    for (const id of ids) {
      const { attempts } = await this.#cancelOne(machine, id)
      // A cancellation does not undo an attempt that has started, and a cold start can delay its record by seconds.
      if (attempts > 0) continue
      await this.#client.driver.sleep(200)
      if (!this.#hasRun(id)) this.#cancelled.add(id)
    }
  }

  #hasRun(id: string): boolean {
    return this.runs.some((run) => run.id === id)
  }

  /** Waits for jobs that are due within `seconds`. */
  finish(ids: ReadonlyArray<string>, seconds = 0): Promise<void> {
    const findProblem = (id: string) => this.#hasRun(id) ? undefined : `the job ${id} has not run`
    return this.#client.eventually("progress", ids, findProblem, stallMs + seconds * 1000)
  }

  /** Checks that each machine accepts a job, that those jobs run, that the schedule fires, and that each machine gets
   * a new certificate. A stall that `doctor` does not admit to is the worse violation. A minority may let the
   * schedule wait, if it says so. */
  async checkProgress(machines: ReadonlyArray<number>, { isMinority = false } = {}): Promise<void> {
    const earlier = new Set(this.runs.map(({ id }) => id))
    const ids = new Map<number, string>()
    const findStall = async (): Promise<string | undefined> => {
      for (const machine of machines) {
        const id = ids.get(machine) ?? await this.#offer(machine, {})
        if (id === undefined) return `n${machine} refuses jobs`
        ids.set(machine, id)
      }
      const waiting = [...ids.values()].find((id) => !this.#hasRun(id))
      if (waiting !== undefined) return `the job ${waiting} has not run`
      // One run could be left over from before the fault.
      const beats = new Set(this.runs.filter(({ id, name }) => name === "beat" && !earlier.has(id)).map(({ id }) => id))
      if (!this.#isScheduled || beats.size >= 2) return undefined

      const complaints = isMinority ? await this.#complaintsOf(machines[0] ?? 0) : []
      return complaints.some((text) => text.includes("schedules are waiting for"))
        ? undefined
        : "the schedule has stopped"
    }
    const issued = this.#hardware.authority.expiries.length
    const findProblem = async () => await findStall() ?? await this.#findUnrenewed(machines, issued)
    const stall = await this.#client.poll([undefined], findProblem, stallMs)
    if (stall === undefined) return
    for (const machine of machines) {
      // An expiring certificate does not explain why jobs have stopped.
      const complaints = await this.#complaintsOf(machine)
      if (complaints.some((text) => stall.includes("certificate") || !text.includes("certificate"))) continue
      throw new Violation("honesty", `after a minute, ${stall}, but doctor passes on n${machine}`)
    }
    throw new Violation("progress", `after a minute, ${stall}`)
  }

  /** Looks for a machine whose certificate is still one of the first `issued`. */
  async #findUnrenewed(machines: ReadonlyArray<number>, issued: number): Promise<string | undefined> {
    const renewed = this.#hardware.authority.expiries.slice(issued)
    if (renewed.length === 0) return "the certificate has not been renewed"
    for (const machine of machines) {
      const all = await this.#client.read<ReadonlyArray<Listed>>(machine, "/system/certificates")
      const listed = all?.find(({ host }) => host === shortLivedHost)
      if (listed?.status === "unreadable" || !renewed.includes(Date.parse(listed?.expiresAt ?? ""))) {
        return `n${machine} lacks the renewed certificate: ${JSON.stringify(listed)}`
      }
    }
    return undefined
  }

  /** The failures that `shoal doctor` would print. */
  async #complaintsOf(machine: number): Promise<ReadonlyArray<string>> {
    const { body, status } = await this.#client.request(machine, "/system/doctor")
    if (status !== 200) return [body]
    return (JSON.parse(body) as Schemas.Checkup).findings.filter(({ isWell }) => !isWell).map(({ text }) => text)
  }

  /** Checks that `doctor` names the cause on every machine within a minute. */
  checkHonesty(machines: ReadonlyArray<number>, cause: RegExp): Promise<void> {
    return this.#client.eventually("honesty", machines, async (machine) => {
      const complaints = await this.#complaintsOf(machine)
      if (complaints.some((text) => cause.test(text))) return undefined
      await this.#client.driver.sleep(2000)
      return `doctor on n${machine} does not report ${cause}: ${JSON.stringify(complaints)}`
    }, stallMs)
  }

  /** Checks that no cancelled job has run, and that none of the runs from index `since` on is a repeat. */
  checkSafety(since = Infinity): void {
    const seen = new Set<string>()
    for (const [i, { id, machine }] of this.runs.entries()) {
      if (this.#cancelled.has(id)) throw new Violation("safety", `the cancelled job ${id} ran on n${machine}`)
      if (i >= since && seen.has(id)) throw new Violation("safety", `the job ${id} ran again on n${machine}`)
      seen.add(id)
    }
  }
}
