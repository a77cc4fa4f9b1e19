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

/** Starts executions until one runs on the node, because the queue chooses a job's. */
const startOn = async (node: number, path: string): Promise<string> => {
  for (let tries = 0; tries < 20; tries++) {
    const id = crypto.randomUUID()
    await post(node, path, { action: "start", id, path })
    if ((await awaitAttempt(node, path, id, 0)).node === `n${node}`) return id
  }
  throw new Error(`no execution of ${path} ran on n${node}`)
}

/** Returns the seconds for each service. They all suffer the same fault. */
const measure = async (fault: string): Promise<ReadonlyArray<number>> => {
  const master = await findMaster()
  const victim = fault === "master" ? master : (master + 1) % nodes.length
  const witness = (victim + 1) % nodes.length
  const paths = Object.keys(services).map((name) => `/function/${name}`)
  for (const path of paths) for (const node of nodes) await waitUntil("it runs", () => post(node, path, { id: "none" }))
  const started = await Fleet.inTurn(paths, async (path) => ({ path, id: await startOn(victim, path) }))

  const crashedAt = Date.now()
  await (fault === "instance"
    ? Promise.all(paths.map((path) => Fleet.request(victim, path, JSON.stringify({ action: "exit" }))))
    : Store.kill([victim]))
  const attempts = await Fleet.inTurn(started, ({ id, path }) => awaitAttempt(witness, path, id, 1))

  if (fault !== "instance") await Store.join(victim, witness)
  await Store.awaitHolders(nodes)
  return attempts.map(({ at }) => (at - crashedAt) / 1000)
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
