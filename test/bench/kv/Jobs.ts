/** Measures an empty job on three nodes, from `enqueue` to its completion. */
import { setTimeout as sleep } from "node:timers/promises"
import type { Queue } from "../../../src/platform/api/JobSchemas.ts"
import { waitUntil } from "../../tools/Waiting.ts"
import * as Fleet from "../fleet/Fleet.ts"
import * as Engines from "./Engines.ts"
import * as Store from "./Store.ts"

/** `CLI=FILE` selects another build. */
export const defaults = { rounds: 5, seconds: 2, warm: 20 }

/** Responds once the job that it has enqueued has run, unless that runs in another instance. */
const code = `
const waiting = new Map()
export default async (request, _, { enqueue }) => {
  const id = await request.text()
  if (request.url.endsWith("/job")) return new Response(waiting.get(id)?.())
  const { promise, resolve } = Promise.withResolvers()
  waiting.set(id, resolve)
  const timer = setTimeout(resolve, 200)
  await Promise.all([enqueue("jobs", id, { path: "/job" }), promise])
  clearTimeout(timer)
  return Response.json(waiting.delete(id))
}`

export const run = async ({ rounds, seconds, warm }: typeof defaults): Promise<void> => {
  const clocks = await Engines.startShoal("jobs", code, { placement: "local" })
  let count = 0
  const call = () => Engines.post(1, "/function/jobs", count++)
  for (const callers of [16, 1]) await Engines.measure({ clocks }, { callers, seconds: warm / 2 }, call)

  // The last load has a pause between its jobs, so they share nothing.
  const loads = [{ callers: 16, pauseMs: 0 }, { callers: 1, pauseMs: 0 }, { callers: 1, pauseMs: 100 }]
  for (const { callers, pauseMs } of loads) {
    const paced = pauseMs === 0 ? call : () => Promise.all([call(), sleep(pauseMs)])
    const costs = await Fleet.inTurn(
      Engines.range(rounds),
      () => Engines.measure({ clocks }, { callers, seconds }, paced)
    )
    Engines.print(`${callers} callers${pauseMs === 0 ? "" : `, every ${pauseMs} ms`}, a call and its job`, costs)
  }

  const hasAll = ({ succeeded }: Queue): boolean => succeeded === count
  await waitUntil(
    "every job has succeeded",
    async () => (await Store.inspect<Array<Queue>>(0, "/system/queues")).some(hasAll)
  )
}
