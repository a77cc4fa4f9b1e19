/** Starts isolated nodes without root's privileges, and runs the tasks of `handler.js` on them. */
import * as Fs from "node:fs"
import process from "node:process"
import { setTimeout as sleep } from "node:timers/promises"
import type { Status } from "../../../src/platform/api/KvSchemas.ts"
import { waitUntil } from "../../tools/Waiting.ts"
import * as Builds from "../Builds.ts"
import * as Fleet from "../fleet/Fleet.ts"

export const name = "caller"

export interface Task {
  readonly task: string
  readonly [option: string]: unknown
}

/** Keeps each call of a sweep well within its timeout. */
const sweepKeys = 2000

/** An upgrade with `processes` adds a suffix to a node's name. */
const isNamed = (node: number, text: string): boolean => text.split(".")[0] === `n${node}`

export const send = (node: number, task: Task): Promise<Fleet.Reply> =>
  Fleet.request(node, `/function/${name}`, JSON.stringify(task))

/** Throws unless the task succeeds on the node itself. */
export const call = async (node: number, task: Task): Promise<number> => {
  const { body, headers, status } = await send(node, task)
  if (status !== 200) throw new Error(`${task.task} failed on n${node}: ${status} ${body}`)
  const ranOn = String(headers["x-shoal-node"] ?? `n${node}`)
  if (!isNamed(node, ranOn)) throw new Error(`n${node} forwarded ${task.task} to ${ranOn}`)
  return Number(body)
}

/** Writes or reads each key once, or deletes as many that sort before them. */
export const sweep = async (node: number, task: "fill" | "verify" | "bury", keys: number): Promise<void> => {
  for (let from = 0; from < keys; from += sweepKeys) {
    await awaitInstances([node])
    await call(node, { task, callers: 256, from, to: Math.min(keys, from + sweepKeys) })
  }
}

export const inspect = async <A>(node: number, path: string): Promise<A> => {
  const { body, status } = await Fleet.admin(node, path)
  if (status !== 200) throw new Error(`${path} failed on n${node}: ${status} ${body}`)
  return JSON.parse(body)
}

export const status = (node: number): Promise<Status> => inspect(node, "/system/kv")

/** Waits until each node has a complete copy, and returns the primary. */
export const awaitHolders = (nodes: ReadonlyArray<number>): Promise<number> =>
  waitUntil("every node holds a copy", async () => {
    const { holders, obstacle } = await status(nodes[0] ?? 0)
    const states = nodes.map((node) => holders.find((holder) => isNamed(node, holder.node))?.state)
    const isComplete = obstacle === null && states.every((state) => state === "primary" || state === "current")
    if (!isComplete) throw new Error(JSON.stringify({ holders, obstacle }))
    return nodes[states.indexOf("primary")]
  })

export const awaitVerified = (node: number): Promise<unknown> =>
  waitUntil("the holders verify their files", async () => {
    await sleep(500)
    return (await status(node)).holders.every(({ verification }) => verification === undefined)
  })

export const entryOf = (release: string): string => release === "current" ? Fleet.cli : Builds.recorded(release)

export const awaitInstances = async (nodes: ReadonlyArray<number>): Promise<void> => {
  for (const node of nodes) await waitUntil(`n${node} runs the handler`, () => call(node, { task: "ping" }))
}

/** All functions share one namespace. */
export const deploy = async (node: number, service: string, minInstances: number, group?: string): Promise<void> => {
  const bundle = Fs.readFileSync(new URL("handler.js", import.meta.url), "base64")
  const limits = group === undefined ? { minInstances, instances: 1, timeoutMs: 60_000 } : undefined
  const request = { service, bundle, limits, options: { group, kv: { KV: "bench" } } }
  await waitUntil(`the deploy of ${service}`, async () => {
    const { body, status } = await Fleet.admin(node, "/system/functions", JSON.stringify(request))
    if (status !== 200) throw new Error(`${status} ${body}`)
    return true
  }, 10_000)
}

export const join = (node: number, seed: number): Promise<unknown> =>
  Fleet.start(node, "required", { isRoot: false, seed })

/** Starts a cluster with an instance on each node, creates a store with one key, and returns its primary. */
export const start = async (nodes: ReadonlyArray<number>): Promise<number> => {
  const [seed = 0] = nodes
  for (const node of nodes) await join(node, seed)
  await deploy(seed, name, nodes.length)
  await awaitInstances(nodes)
  await sweep(seed, "fill", 1)
  return awaitHolders(nodes)
}

export const signal = (pids: ReadonlyArray<number>, kind: string): void => {
  for (const pid of pids) {
    try {
      process.kill(pid, kind)
    } catch {
      // It exited with its parent.
    }
  }
}

export const kill = async (nodes: ReadonlyArray<number>): Promise<void> => {
  const pids = nodes.flatMap(Fleet.pidsOf)
  signal(pids, "SIGKILL")
  await waitUntil("the nodes exit", () => !pids.some(Fleet.isRunning))
}

/** Kills the nodes that have a data directory, and deletes everything but the logs. */
export const discard = async (): Promise<void> => {
  const files = Fs.readdirSync(Fleet.scratch).filter((file) => !file.endsWith(".log"))
  await kill(files.filter((file) => /^n\d+$/.test(file)).map((file) => Number(file.slice(1))))
  for (const file of files) Fs.rmSync(`${Fleet.scratch}/${file}`, { recursive: true, force: true, maxRetries: 10 })
}
