/** Times a workflow's recovery from a crash during its first step, until that step begins again. It compares an inline run
 * with one in a job, which `--job-concurrency` forces. */
import { setTimeout as sleep } from "node:timers/promises"
import { waitUntil } from "../../tools/Waiting.ts"
import * as Fleet from "../fleet/Fleet.ts"
import { median } from "../Row.ts"
import { nodes, post, range } from "./Engines.ts"
import * as Steps from "./Steps.ts"
import * as Store from "./Store.ts"

export const defaults = { faults: "instance,node,master", rounds: 5 }

const services = { inline: {}, job: { jobs: { concurrency: 64 } } }

interface Attempt {
  readonly at: number
  readonly node: string
}

const awaitAttempt = (node: number, path: string, id: string, index: number): Promise<Attempt> =>
  waitUntil("the step begins", async () => {
    await sleep(200)
    return (await post(node, path, { id }) as ReadonlyArray<Attempt>)[index]
  })

const findMaster = async (): Promise<number> => {
  const members = await Store.inspect<ReadonlyArray<Record<"id" | "role", string>>>(0, "/system/members")
  return Number(members.find(({ role }) => role === "master")?.id.slice(1))
}

/** Returns the execution, and the node that runs it. */
const start = async (node: number, path: string) => {
  const id = crypto.randomUUID()
  const isLocal = async () => (await Fleet.request(node, path)).headers["x-shoal-node"] === `n${node}`
  await waitUntil(`n${node} has an instance`, isLocal)
  await post(node, path, { action: "start", id, path })
  return { id, path, node: Number((await awaitAttempt(node, path, id, 0)).node.slice(1)) }
}

/** Returns the seconds for each service. The queue chooses the job's node, and the inline run joins it there. */
const measure = async (fault: string): Promise<ReadonlyArray<number>> => {
  const master = await findMaster()
  const job = await start(fault === "master" ? master : (master + 1) % nodes.length, "/function/job")
  const victim = job.node
  const witness = (victim + 1) % nodes.length
  const started = [await start(victim, "/function/inline"), job]
  const role = victim === master ? "the master" : "not the master"

  const crashedAt = Date.now()
  await (fault === "instance"
    ? Promise.all(started.map(({ path }) => Fleet.request(victim, path, JSON.stringify({ action: "exit" }))))
    : Store.kill([victim]))
  const attempts = await Fleet.inTurn(started, ({ id, path }) => awaitAttempt(witness, path, id, 1))
  const seconds = attempts.map(({ at }) => (at - crashedAt) / 1000)
  console.log(`  n${victim}, ${role}: ${seconds.join(" and ")} s`)

  if (fault !== "instance") await Store.join(victim, witness)
  await Store.awaitHolders(nodes)
  return seconds
}

export const run = async ({ faults, rounds }: typeof defaults): Promise<void> => {
  const code = await Steps.bundle("crashes", { workflows: { STEPS: { class: "Hang", store: "FLOWS" } } })
  for (const node of nodes) await Store.join(node, 0)
  for (const [name, options] of Object.entries(services)) {
    await Fleet.mustDeploy(name, code, { options: { kv: { FLOWS: name }, placement: "local", ...options } })
  }
  await Store.awaitHolders(nodes)

  for (const fault of faults.split(",")) {
    const results = await Fleet.inTurn(range(rounds), () => measure(fault))
    for (const [index, name] of Object.keys(services).entries()) {
      const seconds = results.map((each) => each[index] ?? NaN)
      console.log(`${fault}, ${name}: ${median(seconds).toFixed(2)} s; rounds: ${seconds.join(" ")}`)
    }
  }
}
