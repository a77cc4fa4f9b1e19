/** Replaces all three machines of a real cluster with empty ones, waiting only for `/readyz`, and reports the versions lost. */
import { createHash, randomBytes } from "node:crypto"
import * as Fs from "node:fs/promises"
import * as Path from "node:path"
import { ended, LocalCluster, type Node, waitUntil } from "./LocalCluster.ts"

/** `rolling`: stop one node, start its replacement, repeat. `crash`: the same with SIGKILL, so that only readiness protects the data.
 * `together`: start three nodes, then stop the old three at once, so that only the handover does. */
export const modes = ["rolling", "crash", "together"] as const
export type Mode = typeof modes[number]

interface Version {
  readonly name: string
  readonly version: string
  readonly digest: string
  readonly response: string
}

/** A stopped node whose data directory every run starts from. */
export interface Seed extends AsyncDisposable {
  readonly dataDir: string
  readonly versions: ReadonlyArray<Version>
}

const options = { env: { SHOAL_LINGER: "0s" } }
const versionsPerFunction = 10

const sha256 = (bytes: Uint8Array): string => createHash("sha256").update(bytes).digest("hex")

const ready = async (node: Node): Promise<Node> => {
  await waitUntil(`${node.name} is ready`, async () => (await node.call("/readyz")).status === 200)
  return node
}

const retire = async (node: Node, signal: "SIGTERM" | "SIGKILL"): Promise<void> => {
  node.kill(signal)
  await ended(node)
  if (signal === "SIGTERM" && node.exit !== 0) throw new Error(`${node.name} exited with ${node.exit}: ${node.stderr}`)
}

const deploy = async (node: Node, index: number, bytes: number): Promise<Version> => {
  const [name, response] = [`f${Math.floor(index / versionsPerFunction)}`, `version ${index}`]
  const padding = randomBytes(Math.ceil(bytes / 2)).toString("hex")
  const bundle = Buffer.from(`export default { fetch: () => new Response("${response}") }\n// ${padding}`)
  const { body, status } = await node.call("/system/functions", {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify({ service: name, bundle: bundle.toString("base64") })
  })
  if (status >= 300) throw new Error(`cannot deploy ${name}: ${body}`)
  return { name, response, digest: sha256(bundle), version: (JSON.parse(body) as { version: string }).version }
}

export const seed = async (size: { readonly versions: number; readonly bytes: number }): Promise<Seed> => {
  const cluster = await LocalCluster.start(1, options)
  try {
    const node = await ready(cluster.node("n1"))
    const versions: Array<Version> = []
    for (let index = 0; index < size.versions; index++) versions.push(await deploy(node, index, size.bytes))
    await retire(node, "SIGTERM")
    return { dataDir: node.dataDir, versions, [Symbol.asyncDispose]: () => cluster.stop() }
  } catch (error) {
    await cluster.stop()
    throw error
  }
}

/** Nodes replace files and never modify them, so hard links are as good as copies. */
const clone = async (from: string, to: string): Promise<void> => {
  for (const folder of ["records", "bundles"]) {
    await Fs.mkdir(Path.join(to, folder), { recursive: true, mode: 0o700 })
    for (const file of await Fs.readdir(Path.join(from, folder))) {
      await Fs.link(Path.join(from, folder, file), Path.join(to, folder, file))
    }
  }
}

/** Describes each version that is not intact on all three disks and in their catalogs, and each function that does not respond. */
const verify = async (nodes: ReadonlyArray<Node>, versions: ReadonlyArray<Version>): Promise<ReadonlyArray<string>> => {
  const faults: Array<string> = []
  for (const { digest, name, version } of versions) {
    const intact = await Promise.all(nodes.map(async (node) => {
      const stored = await Fs.readFile(Path.join(node.dataDir, "bundles", digest)).then(sha256, () => undefined)
      const record = await Fs.readFile(Path.join(node.dataDir, "records", name), "latin1").catch(() => "")
      return stored === digest && record.includes(version)
    }))
    const copies = intact.filter(Boolean).length
    if (copies < 3) faults.push(`${name}@${version.slice(0, 12)} has ${copies} of 3 copies`)
  }
  for (const [name, expected] of new Map(versions.map(({ name, response }) => [name, response]))) {
    for (const node of nodes) {
      const { body } = await node.call(`/function/${name}`)
      if (body !== expected) faults.push(`${name} on ${node.name} responds with ${body}`)
    }
  }
  return faults
}

/** Runs one replacement and returns its faults. */
export const run = async ({ dataDir, versions }: Seed, mode: Mode): Promise<ReadonlyArray<string>> => {
  const cluster = await LocalCluster.empty(options)
  const start = async (name: string) => ready(await cluster.add(name))
  const discard = async (node: Node) => {
    await retire(node, mode === "crash" ? "SIGKILL" : "SIGTERM")
    await Fs.rm(node.dataDir, { recursive: true })
  }
  try {
    for (const name of ["n1", "n2", "n3"]) {
      await clone(dataDir, Path.join(cluster.folder, name))
      await start(name)
    }
    await cluster.settled(3)
    const old = cluster.alive
    if (mode === "together") {
      for (const { name } of old) await start(`${name}-new`)
      await Promise.all(old.map(discard))
    } else {
      for (const node of old) {
        await discard(node)
        await start(`${node.name}-new`)
      }
    }
    const faults = await verify(cluster.alive, versions)
    await Promise.all(cluster.alive.map((node) => retire(node, "SIGTERM")))
    return faults
  } finally {
    await cluster.stop()
  }
}
