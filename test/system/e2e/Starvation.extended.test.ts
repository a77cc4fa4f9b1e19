/** Runs a cluster with production timeouts on an oversubscribed machine. Masters may be replaced and requests refused,
 * but nothing that was acknowledged is lost, and no POST runs twice. */
import { expect, it } from "@effect/vitest"
import { spawn } from "node:child_process"
import * as Os from "node:os"
import { setTimeout as sleep } from "node:timers/promises"
import { type Answer, LocalCluster } from "./LocalCluster.ts"

const seconds = 40

const counter = `export default async (request) => (console.log("ran " + await request.text() + ";"), new Response())`

/** Starts busy loops that also end on their own. */
const starve = (): Disposable => {
  const loop = ["timeout", `${seconds + 60}`, "sh", "-c", "while :; do :; done"] as const
  const loops = Array.from({ length: 4 * Os.availableParallelism() }, () => spawn(loop[0], loop.slice(1)))
  return { [Symbol.dispose]: () => loops.forEach((child) => child.kill()) }
}

it("loses nothing that it acknowledged while it is starved of CPU time", async () => {
  await using stack = new AsyncDisposableStack()
  const cluster = stack.adopt(await LocalCluster.start(3, { realFailover: true }), (started) => started.stop())
  const at = (index: number) => cluster.node(`n${index % 3 + 1}`)
  const deploy = (index: number, service: string, source: string) =>
    at(index).call("/system/functions", {
      method: "POST",
      body: JSON.stringify({ service, bundle: Buffer.from(source).toString("base64") })
    })
  expect(await deploy(0, "counter", counter)).toMatchObject({ status: 200 })
  for (const { name } of cluster.nodes) {
    await expect.poll(() => cluster.node(name).call("/function/counter")).toMatchObject({ status: 200 })
  }

  const end = performance.now() + seconds * 1000
  const refusals: Array<Answer> = []
  /** Repeats an operation until the end, and returns the rounds that were acknowledged. */
  const repeat = async (pauseMs: number, operation: (round: number) => Promise<Answer>) => {
    const acknowledged: Array<number> = []
    for (let round = 0; performance.now() < end; round++) {
      const answer = await operation(round)
      if (answer.status < 300) acknowledged.push(round)
      else refusals.push(answer)
      await sleep(pauseMs)
    }
    expect(acknowledged.length).toBeGreaterThan(2)
    return acknowledged
  }
  const [deploys, calls, jobs] = await (async () => {
    using _ = starve()
    return await Promise.all([
      repeat(2000, (round) => deploy(round, `f${round}`, `export default () => new Response("${round}")`)),
      repeat(100, (round) => at(round).call("/function/counter", { method: "POST", body: `call ${round}` })),
      repeat(200, (round) => at(round).call("/async-function/counter", { method: "POST", body: `job ${round}` }))
    ])
  })()

  await cluster.settled(3)
  for (const { body } of refusals) expect(JSON.parse(body)).toMatchObject({ reason: expect.any(String) })
  for (const round of deploys) {
    await expect.poll(() => at(round + 1).call(`/function/f${round}`)).toMatchObject({ status: 200, body: `${round}` })
  }
  const runs = (text: string) => cluster.nodes.map(({ stderr }) => stderr).join("").split(`ran ${text};`).length - 1
  await expect.poll(() => jobs.filter((round) => runs(`job ${round}`) === 0)).toEqual([])
  expect(calls.filter((round) => runs(`call ${round}`) !== 1)).toEqual([])
})
