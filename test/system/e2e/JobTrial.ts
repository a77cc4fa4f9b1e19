/** Enqueues jobs on real nodes while the nodes are killed, upgraded and replaced, and counts the runs of each job.
 *
 * The function reports every run to a server outside the cluster. Half of the jobs are delayed, so that each disruption
 * finds a backlog. */
import { once } from "node:events"
import * as Http from "node:http"
import type { AddressInfo } from "node:net"
import { text } from "node:stream/consumers"
import { setTimeout as sleep } from "node:timers/promises"
import type * as JobSchemas from "../../../src/platform/api/JobSchemas.ts"
import { ended, type LocalCluster, request, waitUntil } from "./LocalCluster.ts"

export interface Result {
  readonly accepted: number
  /** Accepted jobs that had not run when the disruption began, or were accepted during it. */
  readonly exposed: number
  readonly lost: number
  readonly repeated: number
}

const source = `export default async (request) => {
  if (request.method === "GET") return new Response("ready")
  const [url, id] = (await request.text()).split(" ")
  return fetch(url, { method: "POST", body: id })
}`

const producers = 32
const json = { "content-type": "application/json" }

export class JobTrial {
  readonly #urls: () => ReadonlyArray<string>
  readonly #runs = new Map<string, number>()
  readonly #agent = new Http.Agent({ keepAlive: true })
  readonly #sink = Http.createServer((incoming, response) =>
    void text(incoming).then((id) => {
      this.#runs.set(id, (this.#runs.get(id) ?? 0) + 1)
      response.end()
    }, () => {})
  )
  #jobs = 0

  /** `urls` returns the nodes that currently take requests. */
  constructor(urls: () => ReadonlyArray<string>) {
    this.#urls = urls
  }

  async start(): Promise<void> {
    await once(this.#sink.listen(0, "127.0.0.1"), "listening")
    const body = JSON.stringify({ service: "report", bundle: Buffer.from(source).toString("base64") })
    const deployed = await request(`${this.#urls()[0]}/system/functions`, { method: "POST", headers: json, body })
    if (deployed.status !== 200) throw new Error(deployed.body)
  }

  /** Retries like a careful client, under the same idempotency key, until some node accepts the job. */
  async #enqueue(delay: string): Promise<string> {
    const number = ++this.#jobs
    const body = `http://127.0.0.1:${(this.#sink.address() as AddressInfo).port}/ ${number}`
    const headers = { "idempotency-key": `${number}`, ...(number % 2 === 0 ? { "x-shoal-delay": delay } : {}) }
    let turn = number
    await waitUntil(`job ${number} to be accepted`, async () => {
      const urls = this.#urls()
      const url = `${urls[turn++ % urls.length]}/async-function/report`
      const response = await request(url, { method: "POST", headers, body, agent: this.#agent })
      if (response.status !== 202) throw new Error(response.body)
      return true
    })
    return `${number}`
  }

  /** Runs `disrupt` once half of the jobs are accepted, and waits until the cluster has no unfinished jobs. */
  async run(
    { delay, jobs }: { readonly jobs: number; readonly delay: string },
    disrupt: () => Promise<void>
  ): Promise<Result> {
    const accepted: Array<string> = []
    const halfway = Promise.withResolvers<void>()
    let [left, pauseMs] = [jobs, 0]
    const produce = async (): Promise<void> => {
      while (left-- > 0) {
        if (accepted.push(await this.#enqueue(delay)) >= jobs / 2) halfway.resolve()
        if (pauseMs > 0) await sleep(pauseMs)
      }
    }
    const producing = Promise.all(Array.from({ length: producers }, produce))
    await Promise.race([halfway.promise, producing])
    const exposed = jobs - accepted.filter((id) => this.#runs.has(id)).length
    pauseMs = 100 // spreads the remaining jobs over the disruption
    await Promise.all([disrupt().finally(() => pauseMs = 0), producing])
    const missing = () => accepted.filter((id) => !this.#runs.has(id)).length
    // A timeout means that jobs were lost, which the result reports.
    await waitUntil("all jobs to run", () => missing() === 0).catch(() => {})
    await waitUntil("the queue to drain", async () => {
      const queues: Array<JobSchemas.Queue> = JSON.parse((await request(`${this.#urls()[0]}/system/queues`)).body)
      return queues.every(({ running, waiting }) => running + waiting === 0)
    })
    const repeated = accepted.filter((id) => (this.#runs.get(id) ?? 0) > 1).length
    return { accepted: accepted.length, exposed, lost: missing(), repeated }
  }

  stop(): void {
    this.#agent.destroy()
    this.#sink.close().closeAllConnections()
  }
}

export const urlsOf = (cluster: LocalCluster) => (): ReadonlyArray<string> =>
  cluster.alive.map(({ http }) => http).filter((url) => url !== "")

/** Kills nodes with SIGKILL and starts them again, on their old data directories or as new machines. */
export const crash = async (cluster: LocalCluster, count: number, disks: "kept" | "lost"): Promise<void> => {
  const { length: size } = cluster.alive
  const join = cluster.alive.map(({ gossip }) => gossip)
  const victims = cluster.alive.slice(0, count)
  for (const node of victims) node.kill("SIGKILL")
  await Promise.all(victims.map(ended))
  await Promise.all(
    victims.map(({ gossip, name }) =>
      disks === "kept" ? cluster.add(name, { bind: gossip, join }) : cluster.add(`${name}x`, { join })
    )
  )
  await cluster.settled(size)
}

/** Replaces each node in turn with one that has an empty disk. */
export const replaceAll = async (cluster: LocalCluster): Promise<void> => {
  const old = cluster.alive
  for (const node of old) {
    await cluster.add(`${node.name}r`)
    await cluster.settled(old.length + 1)
    node.kill("SIGTERM")
    await ended(node)
  }
}

/** Kills each node in turn and replaces its disk, waiting only for the replacement's `/readyz`. */
export const wipeAll = async (cluster: LocalCluster): Promise<void> => {
  for (const node of cluster.alive) {
    node.kill("SIGKILL")
    await ended(node)
    const replacement = await cluster.add(`${node.name}w`)
    await waitUntil(`${replacement.name} to be ready`, async () => (await replacement.call("/readyz")).status === 200)
  }
}
