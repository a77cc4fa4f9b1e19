/** Compares a server-rendered Next.js page on Shoal with the same build under plain Node.js. */
import * as Path from "node:path"
import { setTimeout as sleep } from "node:timers/promises"
import * as Ports from "../../../src/runtime/executor/process/Ports.ts"
import * as PlainNode from "../../system/apps/PlainNode.ts"
import * as Projects from "../../system/apps/Projects.ts"
import { type Node, request, shoal, waitUntil } from "../../system/e2e/LocalCluster.ts"
import { median, type Row, row } from "../Row.ts"
import { type Benchmark, compare, startCluster } from "./Comparison.ts"

const host = "next.test"
const page = "/account"
/** Covers the previous instance's shutdown and the copying of the next working directory. */
const settleMs = 3000

const render = async (origin: string): Promise<void> => {
  const { body, status } = await request(origin + page, { headers: { host } })
  if (status !== 200 || !body.includes("guest")) throw new Error(`${origin}${page} failed with ${status}: ${body}`)
}

const startPlain = async (project: string): Promise<PlainNode.Server> =>
  PlainNode.start(["server.js"], Path.join(project, ".next/standalone"), await Ports.reserve())

const withApp = async (use: (node: Node, project: string) => Promise<Row>, idle: string): Promise<Array<Row>> => {
  const cluster = await startCluster()
  try {
    const node = cluster.node("n1")
    const project = await Projects.build("next", cluster.folder)
    const flags = ["--domain", host, "--instances", "1", "--idle", idle, "--server", node.http]
    const { code, stderr } = await shoal(["deploy", project, ...flags])
    if (code !== 0) throw new Error(stderr)
    return [await use(node, project)]
  } finally {
    await cluster.stop()
  }
}

export const throughput: Benchmark = (settings) =>
  withApp(async (node, project) => {
    await using plain = await startPlain(project)
    const control = { name: "plain Node.js", url: plain.url + page, host }
    await Promise.all([node.http, plain.url].map(render))
    // Eight connections saturate one instance, and V8 needs thousands of renders to optimize React.
    const load = { ...settings, connections: 8, warmUpSeconds: 10 }
    return await compare({ name: "Next.js page", url: node.http + page, host }, control, load)
  }, "5m")

export const coldStart: Benchmark = ({ rounds }) =>
  withApp(async (node, project) => {
    const [subject, control]: [Array<number>, Array<number>] = [[], []]
    for (let round = 0; round < rounds; round++) {
      await waitUntil(
        "the instance stops",
        async () => !/^shoal_function_instances\{.*\} [1-9]/m.test((await node.call("/metrics")).body)
      )
      await sleep(settleMs)
      let began = performance.now()
      {
        await using plain = await startPlain(project)
        await render(plain.url)
        control.push(performance.now() - began)
      }
      began = performance.now()
      await render(node.http)
      subject.push(performance.now() - began)
    }
    return row("Next.js cold start", "ms", subject, { name: "plain Node.js", p50: median(control) })
  }, "1s")
