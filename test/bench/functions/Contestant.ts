/** Runs each server under comparison in its own process and directory. */
import { spawn } from "node:child_process"
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"
import { setTimeout as sleep } from "node:timers/promises"
import { ended, LocalCluster, Node } from "../../system/e2e/LocalCluster.ts"
import * as Isolation from "../../tools/Isolation.ts"
import type { Target } from "./Client.ts"
import * as ProcessTree from "./ProcessTree.ts"

export interface Contestant {
  readonly name: string
  /** The bundled Shoal CLI, or undefined for a bare server. */
  readonly main: string | undefined
}

export interface Server extends Target {
  readonly name: string
  readonly pid: number
  /** The time from process start to the function's first response. */
  readonly startMs: number
  readonly stop: () => Promise<void>
  /** Shuts the server down gracefully. */
  readonly leave: () => Promise<void>
}

const limitMs = 60_000
const bareFile = Path.join(import.meta.dirname, "BareMain.js")
const functionFile = Path.join(import.meta.dirname, "hello.js")

const answers = async ({ path, port }: Target): Promise<boolean> => {
  try {
    const response = await fetch(`http://127.0.0.1:${port}${path}`)
    return response.status === 200 && (await response.text()).length > 0
  } catch {
    return false
  }
}

/** Polls more often than `waitUntil`, because the wait is what is measured. */
const until = async (target: Target, nodes: ReadonlyArray<Node>): Promise<void> => {
  const end = performance.now() + limitMs
  while (!await answers(target)) {
    if (nodes.some(({ alive }) => !alive) || performance.now() > end) throw new Error(`no response from ${target.path}`)
    await sleep(2)
  }
}

/** A graceful shutdown would take seconds. */
const kill = async (node: Node): Promise<void> => {
  for (const pid of node.alive ? ProcessTree.pids(node.pid) : []) {
    try {
      process.kill(pid, "SIGKILL")
    } catch {
      // The process has already exited.
    }
  }
  await ended(node)
}

const leave = (node: Node): Promise<void> => {
  node.kill("SIGTERM")
  return ended(node)
}

/** Starts the server in `folder`, which keeps the deployed function across restarts. */
export const start = async ({ main, name }: Contestant, folder: string, port: number): Promise<Server> => {
  const isFirst = Fs.mkdirSync(folder, { recursive: true }) !== undefined
  const env = { HOME: folder, NODE_ENV: "production", ...Isolation.env }
  // Dropping root's privileges would add to the measured start.
  const cluster = new LocalCluster(folder, {
    ...main !== undefined && { entry: main },
    env,
    plainEnv: true,
    privileged: true
  })
  const target = { port, path: main === undefined ? "/" : "/function/hello" }

  const launch = async (): Promise<Node> => {
    if (main === undefined) {
      const bare = new Node(name, folder, spawn(process.execPath, [bareFile, String(port)], { env }))
      cluster.nodes.push(bare)
      return bare
    }
    const node = await cluster.add("n1", { http: `127.0.0.1:${port}`, args: ["--log-level", "warn"] })
    if (isFirst) {
      await until({ port, path: "/readyz" }, cluster.nodes)
      await node.json("/system/functions", { service: "hello", bundle: Fs.readFileSync(functionFile, "base64") })
    }
    return node
  }

  try {
    const began = performance.now()
    const [node, startMs] = await Promise.all([
      launch(),
      until(target, cluster.nodes).then(() => performance.now() - began)
    ])
    return { ...target, name, pid: node.pid, startMs, stop: () => kill(node), leave: () => leave(node) }
  } catch (error) {
    for (const { stderr } of cluster.nodes) process.stderr.write(stderr)
    await Promise.all(cluster.nodes.map(kill))
    throw error
  }
}
