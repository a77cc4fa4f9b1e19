/** Measures what sleeping workflows cost on three nodes: instances, idle CPU time, and the time to list them. */
import * as Path from "node:path"
import { setTimeout as sleep } from "node:timers/promises"
import * as Pagination from "../../../src/platform/api/Pagination.ts"
import type { Count } from "../../../src/platform/api/WorkflowSchemas.ts"
import { waitUntil } from "../../tools/Waiting.ts"
import * as Fleet from "../fleet/Fleet.ts"
import * as Handlers from "../fleet/Handlers.ts"
import { report } from "../Goal.ts"
import { median } from "../Row.ts"
import { treeMicros } from "./Meter.ts"
import * as Store from "./Store.ts"

export const defaults = { count: 100_000, rounds: 5, seconds: 10 }
type Options = typeof defaults

const nodes = [0, 1, 2]
const batchSize = 500
const range = (length: number): Array<number> => Array.from({ length }, (_, index) => index)

/** Returns once they all sleep, and the function has no instance. */
const startAll = async (from: number, to: number): Promise<void> => {
  for (let at = from; at < to; at += batchSize) {
    const reply = await Fleet.request(0, `/function/flows/${at}/${Math.min(to, at + batchSize)}`, "")
    if (reply.status !== 200) throw new Error(Fleet.describe(reply))
  }
  // The whole backlog can take longer than one wait may last.
  for (let asleep = from; asleep < to;) {
    const before = asleep
    asleep = await waitUntil(`more than ${before} sleep`, async () => {
      await sleep(1000)
      const counts = await Store.inspect<ReadonlyArray<Count>>(0, "/system/workflows")
      return counts.find(({ count, state }) => state === "waiting" && count > before)?.count
    })
  }
  await waitUntil("no instance is warm", async () => await sleep(1000, true) && await Fleet.countWarm() === 0)
}

/** Returns the CPU time per second. */
const measureIdle = async ({ rounds, seconds }: Options): Promise<number> => {
  const cpuMs = (): number => treeMicros(nodes.flatMap(Fleet.pidsOf)) / 1000
  await sleep(3 * seconds * 1000)
  return median(
    await Fleet.inTurn(range(rounds), async () => {
      const before = cpuMs()
      await sleep(seconds * 1000)
      return (cpuMs() - before) / seconds
    })
  )
}

const timePages = async (count: number): Promise<ReadonlyArray<number>> => {
  const times: Array<number> = []
  let listed = 0
  for (let after: string | undefined = ""; after !== undefined;) {
    const { body, headers, ms } = await Fleet.admin(1, `/system/executions?limit=1000${after}`)
    listed += JSON.parse(body).length
    times.push(ms)
    const cursor = headers[Pagination.header.toLowerCase()]
    after = cursor === undefined ? undefined : `&after=${String(cursor)}`
  }
  if (listed !== count) throw new Error(`listed ${listed} of ${count} executions`)
  return times
}

export const run = async (options: Options): Promise<void> => {
  for (const node of nodes) await Store.join(node, 0)
  const code = await Handlers.bundle(Path.join(import.meta.dirname, "flows.ts"))
  const request = {
    service: "flows",
    bundle: Buffer.from(code).toString("base64"),
    limits: { idleMs: 5000, memoryMb: 256 },
    options: { kv: { FLOWS: "flows" } }
  }
  const deployed = await Fleet.admin(0, "/system/functions", JSON.stringify(request))
  if (deployed.status !== 200) throw new Error(Fleet.describe(deployed))

  await startAll(0, 1)
  await Store.awaitHolders(nodes)
  const few = await measureIdle(options)
  await startAll(1, options.count)
  const many = await measureIdle(options)
  const warm = await Fleet.countWarm()
  console.log(`idle CPU per second: ${few.toFixed(1)} ms with one, ${many.toFixed(1)} ms with ${options.count}`)
  report("no instance is warm, and they add at most a tenth", warm === 0 && many <= 1.1 * few)

  const times = await timePages(options.count)
  console.log(`a page of 1,000: median ${median(times).toFixed(0)} ms, slowest ${Math.max(...times).toFixed(0)} ms`)
  report("a page takes at most a second", Math.max(...times) <= 1000)
}
