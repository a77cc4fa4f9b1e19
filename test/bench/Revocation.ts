/** Measures how long a token revocation or a secret rotation takes to reach all five nodes of a cluster.
 *
 * The time runs from sending the request to a node other than the master until the last response that used the old token or value
 * has been followed by one that did not. A client polls every node throughout. The control is one admin request. */
import { randomBytes } from "node:crypto"
import * as Fs from "node:fs"
import * as Path from "node:path"
import { setTimeout as sleep } from "node:timers/promises"
import type { Created } from "../../src/platform/tokens/TokenSchemas.ts"
import { LocalCluster, type Node, shoal } from "../system/e2e/LocalCluster.ts"
import * as Builds from "./Builds.ts"
import { median, type Row, row } from "./Row.ts"

const size = 5
const pollMs = 10
/** How long polling continues after a node first shows the change, to catch an old instance that is still serving. */
const watchMs = 1600
const timeoutMs = 20_000

const programs = {
  isolate: "export default () => new Response(process.env.VALUE)",
  process: `import { createServer } from "node:http"
createServer((_, response) => response.end(process.env.VALUE)).listen(process.env.PORT)`
}

const send = async (node: Node, method: string, path: string, payload: object = {}): Promise<string> => {
  const text = JSON.stringify(payload)
  const { body, status } = await node.call(path, {
    method,
    body: text,
    headers: { "content-length": `${text.length}` }
  })
  if (status !== 200) throw new Error(`${method} ${path} returned ${status} ${body}`)
  return body
}

/** Starts `change`, and returns the time until `isApplied` holds on every node for good. */
const measure = async (
  nodes: ReadonlyArray<Node>,
  { change, holdMs, isApplied }: {
    readonly change: () => Promise<unknown>
    readonly isApplied: (node: Node) => Promise<boolean>
    readonly holdMs: number
  }
): Promise<number> => {
  const start = performance.now()
  const watch = async (node: Node): Promise<number> => {
    for (let since = Infinity; performance.now() - start < timeoutMs; await sleep(pollMs)) {
      since = await isApplied(node) ? Math.min(since, performance.now()) : Infinity
      if (performance.now() - since >= holdMs) return since - start
    }
    throw new Error(`the change did not reach ${node.name}`)
  }
  const [, ...times] = await Promise.all([change(), ...nodes.map(watch)])
  return Math.max(...times)
}

export const run = async (
  progress: (line: string) => void,
  { runs = 10 }: { readonly runs?: number }
): Promise<ReadonlyArray<Row>> => {
  const env = { SHOAL_KEY: randomBytes(32).toString("base64") }
  const cli = Builds.current()
  const cluster = await LocalCluster.start(size, { entry: cli, env })
  try {
    const master = await cluster.settled(size)
    const nodes = cluster.alive
    const entry = nodes.find(({ name }) => name !== master) ?? cluster.node(master)
    const samples = { token: new Array<number>(), isolate: new Array<number>(), process: new Array<number>() }
    const plain: Array<number> = []
    for (const runtime of ["isolate", "process"] as const) {
      const set = (value: string) => () => send(entry, "PUT", `/system/secrets/${runtime}`, { value })
      await set("initial")()
      const file = Path.join(cluster.folder, `${runtime}.mjs`)
      Fs.writeFileSync(file, programs[runtime])
      const flags = ["--secret", `VALUE=@${runtime}`, "--min-instances", `${size}`, "--server", entry.http]
      const { code, stderr } = await shoal(
        ["deploy", file, "--runtime", runtime === "process" ? runtime : "worker", ...flags],
        { entry: cli, env }
      )
      if (code !== 0) throw new Error(stderr)
      const countWarm = async () =>
        (await entry.json<{ warm: Array<string> }>(`/system/functions/${runtime}`)).warm.length
      for (let waited = 0; await countWarm() < size && waited < timeoutMs; waited += 100) await sleep(100)
      progress(`${runtime}: instances on ${await countWarm()} nodes`)
      for (let i = 0; i < runs; i++) {
        const value = `value-${i}`
        const isApplied = async (node: Node) => await send(node, "POST", `/function/${runtime}`) === value
        samples[runtime].push(await measure(nodes, { change: set(value), isApplied, holdMs: watchMs }))
      }
    }
    for (let i = 0; i < runs; i++) {
      const { name, token } = JSON.parse(
        await send(entry, "POST", "/system/tokens", { name: `t${i}`, scope: "read" })
      ) as Created
      const statusOn = async (node: Node) =>
        (await node.call("/system/identity", { headers: { authorization: `Bearer ${token}` } })).status
      for (const node of nodes) {
        const start = performance.now()
        if (await statusOn(node) !== 200) throw new Error(`${node.name} rejected a valid token`)
        plain.push(performance.now() - start)
      }
      const change = () => send(entry, "DELETE", `/system/tokens/${name}`)
      samples.token.push(
        await measure(nodes, { change, isApplied: async (node) => await statusOn(node) === 403, holdMs: 100 })
      )
    }
    const control = { name: "one request", p50: median(plain) }
    return [
      row("revocation.token", "ms", samples.token, control),
      row("revocation.secret-isolate", "ms", samples.isolate, control),
      row("revocation.secret-process", "ms", samples.process, control)
    ]
  } finally {
    await cluster.stop()
  }
}
