/** Measures what `--isolation required` costs in throughput, cold starts and memory. The control is a node without it,
 * and the two take turns. Linux only. */
import * as Effect from "effect/Effect"
import * as Fs from "node:fs"
import * as Path from "node:path"
import { setTimeout as sleep } from "node:timers/promises"
import { tokenOf } from "../../src/cli/client/KeyToken.ts"
import { LocalCluster, type Node, shoal, waitUntil } from "../system/e2e/LocalCluster.ts"
import * as Builds from "./Builds.ts"
import { load } from "./Load.ts"
import { median, type Row, row } from "./Row.ts"

const copies = 4
const rounds = 5
/** Long enough for a used spare to be replaced. */
const pauseMs = 250
/** How long a node keeps a second spare after a burst of starts, plus a margin. */
const burstMs = 5800

const kinds = {
  handler: { runtime: "worker", code: `export default () => new Response("hello")` },
  app: {
    runtime: "process",
    code: `import { createServer } from "node:http"
      createServer((_, response) => response.end("hello")).listen(process.env.PORT)`
  }
}

const descendants = (pid: string): ReadonlyArray<string> =>
  Fs.readdirSync(`/proc/${pid}/task`)
    .flatMap((task) => Fs.readFileSync(`/proc/${pid}/task/${task}/children`, "utf8").match(/\d+/g) ?? [])
    .flatMap((child) => [child, ...descendants(child)])

/** Sums the private memory of a node's child processes, in MB. */
const memoryMb = (node: Node): number =>
  descendants(String(node.process.pid)).reduce(
    (sum, pid) => sum + Number(/^Pss_Anon:\s*(\d+)/m.exec(Fs.readFileSync(`/proc/${pid}/smaps_rollup`, "utf8"))?.[1]),
    0
  ) * 1024 / 1e6

/** Returns the duration of a call, or undefined if it found a running instance. */
const coldStart = async (node: Node, name: string, expected: string): Promise<number | undefined> => {
  const began = performance.now()
  const { body, headers, status } = await node.call(`/function/${name}`)
  const tookMs = performance.now() - began
  if (status !== 200) throw new Error(`${name}: ${status} ${body}`)
  await sleep(pauseMs)
  return headers["x-shoal-start"] === expected ? tookMs : undefined
}

export const run = async (progress: (line: string) => void): Promise<ReadonlyArray<Row>> => {
  const entry = Builds.current()
  const env = { SHOAL_KEY: (await shoal(["key", "generate"], { entry })).stdout.trim() }
  const token = await Effect.runPromise(tokenOf({ key: env.SHOAL_KEY, keyFile: undefined }, {}))
  const cluster = await LocalCluster.empty({ entry, env, headers: { authorization: `Bearer ${token}` } })
  try {
    const nodes = [
      await cluster.add("isolated", { join: [], args: ["--isolation", "required"] }),
      await cluster.add("control", { join: [] })
    ]
    const rows: Array<Row> = []
    const running = (count: number) =>
      waitUntil(
        `${count} versions run`,
        async () =>
          (await Promise.all(nodes.map((node) => cluster.status(node)))).every(({ routes }) => routes === count)
      )
    /** Takes `count` samples from each node in turn. */
    const compare = async (
      name: string,
      unit: string,
      count: number,
      sample: (node: Node) => Promise<number | undefined>
    ) => {
      progress(name)
      const [own, control]: [Array<number>, Array<number>] = [[], []]
      for (let round = 0; round < count; round++) {
        for (const node of round % 2 === 0 ? nodes : nodes.toReversed()) {
          const value = await sample(node)
          if (value !== undefined) (node === nodes[0] ? own : control).push(value)
        }
      }
      if (Math.min(own.length, control.length) < count / 2) throw new Error(`${name}: too few valid samples`)
      rows.push(row(`isolation.${name}`, unit, own, { name: "without isolation", p50: median(control) }))
    }
    // Each kind leaves one function running.
    for (const [kept, [kind, { code, runtime }]] of Object.entries(kinds).entries()) {
      const file = Path.join(cluster.folder, kind, "index.mjs")
      Fs.mkdirSync(Path.dirname(file))
      Fs.writeFileSync(file, code)
      const deploy = async (node: Node, name: string, idle: string) => {
        const flags = ["--name", name, "--runtime", runtime, "--instances", "1", "--idle", idle, "--server", node.http]
        const { code, stderr } = await shoal(["deploy", file, ...flags], { entry, env })
        if (code !== 0) throw new Error(stderr)
      }
      const names = Array.from({ length: copies }, (_, index) => `${kind}-${index}`)
      await Promise.all(nodes.flatMap((node) => names.map((name) => deploy(node, name, "1s"))))
      const turns = new Map(nodes.map((node) => [node, 0]))
      await compare(`${kind}.coldStart`, "ms", 3 * copies, async (node) => {
        const turn = turns.get(node) ?? 0
        turns.set(node, turn + 1)
        if (turn % copies === 0) await running(kept)
        return coldStart(node, `${kind}-${turn % copies}`, kind === "app" ? "cold" : "prewarmed")
      })
      // Keep one instance, so that shared processes run, and wait until the others and the extra spare have stopped.
      await Promise.all(nodes.map((node) => deploy(node, kind, "10m")))
      await Promise.all([running(kept + 1), sleep(kind === "app" ? 0 : burstMs)])
      await compare(`${kind}.memory`, "MB", 1, async (node) => {
        const before = memoryMb(node)
        await Promise.all(names.map((name) => node.call(`/function/${name}`)))
        const calling = setInterval(() => names.forEach((name) => void node.call(`/function/${name}`)), 500)
        await sleep(kind === "app" ? 1000 : burstMs)
        clearInterval(calling)
        return (memoryMb(node) - before) / copies
      })
      await compare(`${kind}.throughput`, "calls/s", rounds, async (node) => {
        const { failures, rates } = await load([`${node.http}/function/${kind}`], {
          inFlight: 32,
          millis: 600,
          slices: 1
        })
        if (failures > 0) throw new Error(`${failures} calls failed`)
        return rates[0]
      })
    }
    return rows
  } finally {
    await cluster.stop()
  }
}
