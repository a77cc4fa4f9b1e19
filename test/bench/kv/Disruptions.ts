/** Runs an example under load on three isolated nodes, through a rolling restart, a rollback, a partition and a
 * killed master. The example must make progress after each step, and pass its own check at the end. */
import assert from "node:assert/strict"
import { execFile, execFileSync } from "node:child_process"
import * as Fs from "node:fs"
import type * as Http from "node:http"
import { findPackageJSON } from "node:module"
import * as Path from "node:path"
import process from "node:process"
import { setTimeout as sleep } from "node:timers/promises"
import { pathToFileURL } from "node:url"
import { promisify } from "node:util"
import * as KernelFiles from "../../../src/os/process/KernelFiles.ts"
import { waitUntil } from "../../tools/Waiting.ts"
import * as Fleet from "../fleet/Fleet.ts"
import * as ProcessTree from "../functions/ProcessTree.ts"
import { nodes } from "./Engines.ts"
import * as Store from "./Store.ts"

export const defaults = { steps: "restart,rollback,partition,kill", seconds: 8 }

export interface Example {
  /** Its directory in `examples`, and its name on the cluster. */
  readonly name: string
  /** The source file that gets one more line in the second version, relative to the project. */
  readonly entry: string
  readonly secrets: Readonly<Record<string, string>>
  /** Adds `node_modules` to the project's copy. No registry is reachable by then, so see `linkPackages`. */
  readonly install: (project: string) => void
  /** Uses the app until the signal aborts. A rejection fails the run. */
  readonly load: (signal: AbortSignal) => Promise<unknown>
  /** Counts the operations that the load has completed. */
  readonly progress: () => number
  /** Throws if the app's state differs from what the load was told. It runs after the load has ended. */
  readonly check: () => Promise<void>
}

const project = `${Fleet.scratch}/project`

/** Links the packages that the file `from` can import. The installed CLI can import `shoal` and `effect`. */
export const linkPackages = (directory: string, names: ReadonlyArray<string>, from = Fleet.cli): void => {
  for (const name of names) {
    const manifest = findPackageJSON(name, pathToFileURL(from)) ?? assert.fail(`${from} cannot import ${name}`)
    const link = `${directory}/node_modules/${name}`
    Fs.mkdirSync(Path.dirname(link), { recursive: true })
    Fs.symlinkSync(Path.dirname(manifest), link)
  }
}

const shoal = (...args: ReadonlyArray<string>) =>
  promisify(execFile)(process.execPath, [Fleet.cli, ...args], {
    cwd: project,
    env: { ...process.env, SHOAL_SERVER: Fleet.urlOf(0), SHOAL_KEY_FILE: `${Fleet.scratch}/key` }
  })

const deploy = async ({ install, name, secrets }: Example): Promise<void> => {
  const filter = (path: string): boolean => Path.basename(path) !== "node_modules"
  Fs.cpSync(new URL(`../../../examples/${name}`, import.meta.url), project, { recursive: true, filter })
  install(project)

  for (const [key, value] of Object.entries(secrets)) {
    const setting = shoal("secret", "set", key)
    setting.child.stdin?.end(value)
    await setting
  }
  await shoal("deploy")
}

export interface SendOptions {
  /** Defaults to POST with a body, and to GET without one. */
  readonly method?: string | undefined
  readonly body?: string | undefined
  readonly headers?: Http.OutgoingHttpHeaders
  /** The statuses to return. Defaults to 200 and 204. */
  readonly accept?: ReadonlyArray<number>
}

let retries = 0

/** Repeats a request through random nodes for up to two minutes, while it gets no response, 429 or 5xx. It may take
 * effect more than once. Any other status that is not accepted throws. */
export const send = async (path: string, options: SendOptions = {}): Promise<Fleet.Reply> => {
  const { accept = [200, 204], body, headers, method } = options
  const end = performance.now() + 120_000
  while (true) {
    const node = Math.floor(Math.random() * nodes.length)
    const reply = await Fleet.request(node, path, body, headers, method, AbortSignal.timeout(10_000))
    if (accept.includes(reply.status)) return reply

    const mayPass = reply.status === 0 || reply.status === 429 || reply.status >= 500
    if (!mayPass || performance.now() > end) throw new Error(`${path} failed: ${Fleet.describe(reply)}`)
    retries++
    await sleep(100)
  }
}

/** Drops the packets of all of a node's sockets, except those of its HTTP port. */
const cutOff = (node: number): void => {
  const isOwn = (line: string): boolean => Fleet.pidsOf(node).some((pid) => line.includes(`pid=${pid},`))
  const sockets = execFileSync("ss", ["-Htuanp"], { encoding: "utf8" }).split("\n").filter(isOwn)
  const ports = new Set(sockets.flatMap((line) => /127\.0\.0\.1:(\d+)/.exec(line)?.[1] ?? []))
  ports.delete(new URL(Fleet.urlOf(node)).port)

  for (const port of ports) {
    for (const match of ["udp --sport", "udp --dport", "tcp --sport", "tcp --dport"]) {
      execFileSync("iptables", `-A INPUT -p ${match} ${port} -j DROP`.split(" "))
    }
  }
}

const findMaster = async (): Promise<number> => {
  const members = await Store.inspect<ReadonlyArray<Record<"id" | "role", string>>>(0, "/system/members")
  return Number(members.find(({ role }) => role === "master")?.id.slice(1))
}

const rejoin = async (node: number): Promise<void> => {
  await Store.join(node, (node + 1) % 3)
  await Store.awaitHolders(nodes)
}

const steps: Readonly<Record<string, (seconds: number, example: Example) => Promise<unknown>>> = {
  restart: () => Fleet.inTurn(nodes, (node) => Fleet.stop(node).then(() => rejoin(node))),
  rollback: async (seconds, { entry, name }) => {
    Fs.appendFileSync(`${project}/${entry}`, `\nconsole.log("the second version")\n`)
    await shoal("deploy")
    await sleep(1000 * seconds)
    await shoal("rollback", Fs.existsSync(`${project}/shoal.json`) ? `--project=${name}` : name)
  },
  partition: async (seconds) => {
    const primary = await Store.awaitHolders(nodes)
    cutOff(primary)
    await waitUntil(
      "another primary",
      () => Store.awaitHolders(nodes.filter((node) => node !== primary)).then(() => true)
    )
    await sleep(2000 * seconds)
    execFileSync("iptables", ["-F", "INPUT"])
    await Store.awaitHolders(nodes)
  },
  kill: async (seconds) => {
    const master = await findMaster()
    await Store.kill([master])
    await sleep(1000 * seconds)
    await rejoin(master)
  }
}

const hasSandbox = (node: number): boolean =>
  Fleet.pidsOf(node).flatMap(ProcessTree.pids).some((pid) => KernelFiles.read(`/proc/${pid}/comm`).trim() === "bwrap")

export const run = async (example: Example, { seconds, ...options }: typeof defaults): Promise<void> => {
  const plan = options.steps.split(",").map((name) => ({
    name,
    step: steps[name] ?? assert.fail(`unknown step ${name}; use ${Object.keys(steps).join(", ")}`)
  }))
  for (const node of nodes) await Store.join(node, 0)
  await deploy(example)

  const closing = new AbortController()
  const load = example.load(closing.signal)
  const requireProgress = async (step: string): Promise<void> => {
    const before = example.progress()
    await Promise.race([load, sleep(1000 * seconds)])
    assert.ok(example.progress() > before, `no operation was completed in the ${seconds} s after the ${step}`)

    const hosts = nodes.filter(hasSandbox).map((node) => `n${node}`).join(" ")
    assert.ok(hosts !== "", `no function runs in a sandbox after the ${step}`)
    console.log(`after the ${step}: ${example.progress()} operations, ${retries} retries, sandboxes on ${hosts}`)
  }

  await requireProgress("deploy")
  for (const { name, step } of plan) {
    await Promise.race([load, step(seconds, example)])
    await requireProgress(name)
  }

  closing.abort()
  await load
  await example.check()
}
