/** Bridges five nodes in separate network namespaces, disrupts their links, and prints the results as JSON for
 * `Network.test.ts`. */
import * as Effect from "effect/Effect"
import { execFileSync } from "node:child_process"
import { mkdirSync } from "node:fs"
import { setTimeout as sleep } from "node:timers/promises"
import { tokenOf } from "../../../src/cli/client/KeyToken.ts"
import { LocalCluster, type Node, waitUntil } from "./LocalCluster.ts"

const size = 5
const spaceOf = (name: string): string => `shoal-${name}`
const hostOf = (name: string): string => `10.77.0.${name.slice(1)}`
const linkOf = (name: string): string => `v${name}`

const ip = (...args: ReadonlyArray<string>): void => void execFileSync("ip", args, { stdio: "pipe" })
const inside = (name: string, ...command: ReadonlyArray<string>): void => ip("netns", "exec", spaceOf(name), ...command)

const names = Array.from({ length: size }, (_, i) => `n${i + 1}`)

const build = (): void => {
  // Keep namespace files on a private mount, so that they disappear even after a crash.
  mkdirSync("/run/netns", { recursive: true })
  execFileSync("mount", ["-t", "tmpfs", "shoal", "/run/netns"])
  ip("link", "set", "lo", "up")
  ip("link", "add", "hub", "type", "bridge")
  ip("addr", "add", "10.77.0.254/24", "dev", "hub")
  ip("link", "set", "hub", "up")
  for (const name of names) {
    ip("netns", "add", spaceOf(name))
    ip("link", "add", linkOf(name), "type", "veth", "peer", "name", "eth0", "netns", spaceOf(name))
    ip("link", "set", linkOf(name), "master", "hub", "up")
    inside(name, "ip", "link", "set", "lo", "up")
    inside(name, "ip", "addr", "add", `${hostOf(name)}/24`, "dev", "eth0")
    inside(name, "ip", "link", "set", "eth0", "up")
  }
}

const cut = (name: string, state: "up" | "down"): void => ip("link", "set", linkOf(name), state)

/** Ways to degrade a link, most severe first. Kernel support varies. */
const troubles = [
  { name: "delay and loss", qdisc: ["netem", "delay", "10ms", "2ms", "loss", "1%"] },
  { name: "little room", qdisc: ["tbf", "rate", "20mbit", "burst", "4kb", "latency", "20ms"] }
]

/** Degrades all links in both directions. Returns the method used, or undefined if none is supported. */
const worsen = (): string | undefined =>
  troubles.find(({ qdisc }) => {
    try {
      for (const name of names) {
        execFileSync("tc", ["qdisc", "replace", "dev", linkOf(name), "root", ...qdisc], { stdio: "ignore" })
        inside(name, "tc", "qdisc", "replace", "dev", "eth0", "root", ...qdisc)
      }
      return true
    } catch {
      return false
    }
  })?.name

/** Counts the dropped packets. */
const lost = (): number => {
  const said = execFileSync("tc", ["-s", "qdisc"], { encoding: "utf8" })
  return [...said.matchAll(/dropped (\d+)/g)].reduce((sum, [, count]) => sum + Number(count), 0)
}

const key = Buffer.alloc(32, 5).toString("base64")

const deploy = async (node: Node, service: string): Promise<number> => {
  const bundle = Buffer.from(`export default () => new Response("${service}")`).toString("base64")
  const { status } = await node.call("/system/functions", {
    method: "POST",
    body: JSON.stringify({ service, bundle }),
    headers: { "content-type": "application/json" }
  }).catch(() => ({ status: 0 }))
  return status
}

/** Waits for `nodes` to agree on a master other than `former`. */
const masterOf = (cluster: LocalCluster, nodes: ReadonlyArray<Node>, former?: string): Promise<string> =>
  waitUntil("one master", async () => {
    const masters = new Set((await Promise.all(nodes.map((node) => cluster.status(node)))).map((s) => s.reign?.master))
    const [master] = masters
    return masters.size === 1 && typeof master === "string" && master !== former && master
  }, 30_000)

const answers = async (nodes: ReadonlyArray<Node>, service: string): Promise<boolean> => {
  const all = await Promise.all(nodes.map((node) => node.call(`/function/${service}`)))
  return all.every(({ body, status }) => status === 200 && body === service)
}

/** Calls a function through all nodes and returns the incorrect responses. */
const callAround = async (nodes: ReadonlyArray<Node>, service: string, millis: number) => {
  const wrong: Array<string> = []
  const calls: Array<Promise<unknown>> = []
  const end = performance.now() + millis
  while (performance.now() < end) {
    for (const node of nodes) {
      calls.push(
        node.call(`/function/${service}`, { method: "POST", body: "x".repeat(10_000) }).then(
          ({ body, status }) => status === 200 && body === service || wrong.push(`${status} ${body.slice(0, 200)}`),
          (error: Error) => wrong.push(error.message)
        )
      )
    }
    await sleep(100)
  }
  await Promise.all(calls)
  return { calls: calls.length, wrong }
}

/** Runs the degraded-link phase. */
const playBadLinks = async (cluster: LocalCluster, write: (node: Node, service: string) => Promise<number>) => {
  const marks = cluster.alive.map(({ stderr }) => stderr.length)
  const trouble = worsen()
  if (trouble === undefined) return undefined
  const calling = callAround(cluster.alive, "before", 12_000)
  const written: Array<number> = []
  for (const [i, node] of cluster.alive.entries()) written.push(await write(node, `worse${i}`))
  const { calls, wrong } = await calling
  const master = await cluster.settled(size)
  return { trouble, calls, wrong, lost: lost(), written, master, deaths: deathsSince(cluster, marks) }
}

const deathsSince = (cluster: LocalCluster, marks: ReadonlyArray<number>): number =>
  cluster.alive.reduce((sum, { stderr }, i) => sum + [...stderr.slice(marks[i]).matchAll(/member failed/g)].length, 0)

const play = async (cluster: LocalCluster) => {
  const acknowledged: Array<string> = []
  const write = async (node: Node, service: string): Promise<number> => {
    const status = await deploy(node, service)
    if (status === 200) acknowledged.push(service)
    return status
  }
  const first = await cluster.settled(size)
  await write(cluster.node(first), "before")

  // Partition the master. The others elect a new one, and the old one accepts no writes.
  cut(first, "down")
  const rest = cluster.alive.filter(({ name }) => name !== first)
  const began = performance.now()
  const second = await masterOf(cluster, rest, first)
  const takeoverMs = performance.now() - began
  const during = await write(rest[0] as Node, "during")
  await waitUntil(
    "the one that was cut off is dead",
    async () => (await cluster.status(rest[0] as Node)).members.dead === 1
  )
  cut(first, "up")
  const healed = await cluster.settled(size)
  const everywhere = await waitUntil(
    "what was acknowledged answers everywhere",
    async () => (await Promise.all(acknowledged.map((service) => answers(cluster.alive, service)))).every(Boolean)
  )

  // Flap a worker's link. Membership, the master and writes should be unaffected.
  const worker = cluster.alive.find(({ name }) => name !== healed && name !== first) as Node
  const marks = cluster.alive.map(({ stderr }) => stderr.length)
  const written: Array<number> = []
  for (let i = 0; i < 6; i++) {
    cut(worker.name, "down")
    await sleep(700)
    cut(worker.name, "up")
    written.push(await write(cluster.node(healed), `flapping${i}`))
    await sleep(1500)
  }
  const stayed = await cluster.settled(size)
  const deaths = deathsSince(cluster, marks)
  const bad = await playBadLinks(cluster, write)
  return {
    first,
    second,
    takeoverMs,
    during,
    healed,
    everywhere,
    written,
    stayed,
    deaths,
    bad,
    acknowledged: acknowledged.length
  }
}

build()
const token = await Effect.runPromise(tokenOf({ key, keyFile: undefined }, {})) ?? ""
const cluster = await LocalCluster.start(size, {
  env: { SHOAL_KEY: key },
  realFailover: true,
  headers: { authorization: `Bearer ${token}` },
  placeOf: (name) => ({ host: hostOf(name), command: ["ip", "netns", "exec", spaceOf(name)] })
})
try {
  console.log(JSON.stringify(await play(cluster)))
} finally {
  await cluster.stop()
}
