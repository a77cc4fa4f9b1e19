/** Kills or suspends the master of ten nodes under load. Measures the time to a new master and to the first
 * acknowledged deploy. `--beside` repeats the measurement with a recorded release.
 *
 * The write is sent right after the signal, and the control is the same deploy without a failover. The load targets
 * functions that are not warm on the master, so no call may fail or cause a cold start. */
import { setTimeout as sleep } from "node:timers/promises"
import { ended, LocalCluster, type Node, waitUntil } from "../system/e2e/LocalCluster.ts"
import * as Builds from "./Builds.ts"
import { type Row, row } from "./Row.ts"
import { takenAway } from "./TakenAway.ts"

const size = 10
const rounds = 25
const names = Array.from({ length: 10 }, (_, i) => `f${i}`)
const writerPauseMs = 2
const callPauseMs = 10
/** Gives a new node time to start its executors. */
const restMs = 1000

const bundle = Buffer.from("export default () => new Response('ok')").toString("base64")
const path = "/system/functions"

const deployOf = (service: string, value: string) => ({
  method: "POST",
  body: JSON.stringify({ service, bundle, env: { VALUE: value } }),
  headers: { "content-type": "application/json" }
})

const write = (node: Node, service: string, value: string) => node.call(path, deployOf(service, value))

/** Retries a write and returns the time at which it was acknowledged. */
const firstWrite = async (node: Node, value: string): Promise<number> => {
  while ((await write(node, "written", value)).status !== 200) await sleep(writerPauseMs)
  return performance.now()
}

interface Listed {
  readonly name: string
  readonly warm: ReadonlyArray<string>
}

interface Calls {
  readonly took: Array<number>
  readonly wrong: Array<string>
}

/** Calls warm functions through the nodes in turn until stopped. */
const caller = (nodes: ReadonlyArray<Node>, services: ReadonlyArray<string>, calls: Calls) => {
  let stopped = false
  const running = (async () => {
    const open = new Set<Promise<void>>()
    for (let i = 0; !stopped; i++) {
      const node = nodes[i % nodes.length]
      const service = services[i % services.length]
      if (node === undefined || service === undefined) return
      const from = performance.now()
      const call = node.call(`/function/${service}`).then(({ body, headers, status }) => {
        calls.took.push(performance.now() - from)
        if (status === 200 && headers["x-shoal-start"] === "warm") return
        calls.wrong.push(`${service} through ${node.name}: ${status} ${String(headers["x-shoal-start"])} ${body}`)
      }).finally(() => open.delete(call))
      open.add(call)
      await sleep(callPauseMs)
    }
    await Promise.all(open)
  })()
  return () => {
    stopped = true
    return running
  }
}

/** Finds the first node to log the message after `since`. Times are in Unix milliseconds. */
const said = (
  nodes: ReadonlyArray<Node>,
  message: string,
  since: number
): Promise<{ readonly node: Node; readonly at: number }> =>
  waitUntil(`"${message}" in the log`, async () => {
    const found = nodes.flatMap((node) =>
      [...node.stderr.matchAll(new RegExp(`timestamp=(\\S+)[^\\n]*message="${message}"`, "g"))]
        .map(([, time = ""]) => ({ node, at: Date.parse(time) }))
        .filter(({ at }) => at >= since)
    )
    return found.sort((a, b) => a.at - b.at)[0]
  })

const warmElsewhere = (cluster: LocalCluster, master: Node): Promise<Array<string>> =>
  waitUntil("functions warm on other nodes", async () => {
    const others = cluster.alive.filter((node) => node !== master)
    const [other] = others
    if (other === undefined) return false
    // A function starts on the node that first calls it, and the other nodes then learn the route.
    for (const [i, name] of names.entries()) await others[i % others.length]?.call(`/function/${name}`)
    for (const node of others) await Promise.all(names.map((name) => node.call(`/function/${name}`)))
    const listed = await other.json<ReadonlyArray<Listed>>(path)
    const found = listed.filter(({ name, warm }) =>
      names.includes(name) && warm.length > 0 && !warm.includes(master.name)
    )
    return found.length > 0 && found.map(({ name }) => name)
  })

interface Options {
  readonly runs?: number
  readonly part?: string
  readonly beside?: string
}

const measure = async (entry: string, progress: (line: string) => void, options: Options): Promise<Array<Row>> => {
  const count = options.runs ?? rounds
  const signals = (["SIGKILL", "SIGSTOP"] as const).filter((name) =>
    options.part === undefined || options.part === name
  )
  const cluster = await LocalCluster.start(size, { entry })
  const rows: Array<Row> = []
  try {
    // A deploy starts the function on the receiving node, so skip the initial master.
    const [, ...deploying] = cluster.alive
    for (const [i, name] of names.entries()) {
      const node = deploying[i % deploying.length]
      const answer = await node?.call(path, deployOf(name, ""))
      if (answer?.status !== 200) throw new Error(`${name} is not deployed: ${answer?.body}`)
    }
    for (const signal of signals) {
      const reigns: Array<number> = []
      const samples: Array<number> = []
      const idle: Array<number> = []
      const lacking: Array<number> = []
      const calls: Calls = { took: [], wrong: [] }
      for (let round = 0; round < count; round++) {
        const master = cluster.node(await cluster.settled(size))
        await sleep(restMs)
        const others = cluster.alive.filter((node) => node !== master)
        const writer = others[round % others.length]
        if (writer === undefined) throw new Error("no node to write through")
        const stop = caller(others, await warmElsewhere(cluster, master), calls)
        const calm = performance.now()
        idle.push(await firstWrite(writer, `calm ${signal} ${round}`) - calm)
        // Let the change reach the other nodes.
        await sleep(restMs)
        const before = await takenAway()
        const at = Date.now()
        const from = performance.now()
        master.kill(signal)
        samples.push(await firstWrite(writer, `${signal} ${round}`) - from)
        await sleep(100)
        await stop()
        reigns.push((await said(others, "became master", at)).at - at)
        lacking.push(await takenAway() - before)
        const wrong = calls.wrong.length
        progress(
          `${signal} ${round + 1} of ${count}: deploy ${samples.at(-1)?.toFixed(0)} ms (${
            lacking.at(-1)
          } ms of processors taken away), wrong calls so far: ${wrong}`
        )
        if (signal === "SIGSTOP") master.kill("SIGCONT")
        else {
          await ended(master)
          await cluster.again(master)
        }
      }
      for (const line of calls.wrong.slice(0, 10)) progress(line)
      const name = `failover.${signal.toLowerCase()}`
      const calm = row(`${name}.calm-deploy`, "ms", idle)
      rows.push(
        calm,
        row(`${name}.next-master`, "ms", reigns),
        row(`${name}.first-deploy`, "ms", samples, { name: calm.name, p50: calm.p50 }),
        row(`${name}.processors-taken-away`, "ms", lacking),
        row(`${name}.warm-call`, "ms", calls.took),
        row(`${name}.calls-failed-or-not-warm`, "calls", [calls.wrong.length])
      )
    }
    return rows
  } finally {
    for (const node of cluster.alive) node.kill("SIGCONT")
    await cluster.stop()
  }
}

export const run = async (progress: (line: string) => void, options: Options): Promise<ReadonlyArray<Row>> => {
  const { beside } = options
  const rows = await measure(Builds.current(), progress, options)
  const baseline = beside === undefined ? [] : await measure(Builds.recorded(beside), progress, options)
  return [...rows, ...baseline.map((each) => ({ ...each, name: `${each.name}.${beside}` }))]
}
