/** Kills or pauses a node under load. Only calls already sent to it may be lost, and none may run twice (F1). */
import { afterAll, assert, beforeAll, describe, it } from "@effect/vitest"
import { readFileSync, writeFileSync } from "node:fs"
import * as Path from "node:path"
import { ended, LocalCluster, type Node, waitUntil } from "./LocalCluster.ts"

const clients = 12
/** Calls per client after the signal. */
const further = 60

/** Records every POST execution. */
const sourceOf = (ledger: string) => `import { appendFileSync } from "node:fs"
export default async (request) => {
  const { pathname } = new URL(request.url)
  if (request.method === "POST") appendFileSync(${JSON.stringify(ledger)}, pathname + "\\n")
  await new Promise((resolve) => setTimeout(resolve, 30))
  return new Response(pathname)
}`

interface Sent {
  readonly entry: string
  /** Logical timestamps for ordering calls. */
  readonly began: number
  readonly ended: number
  readonly method: "GET" | "POST"
  readonly path: string
  readonly lost: string | undefined
}

/** Calls the nodes in turn until each client has sent enough calls after the signal. */
const load = async (entries: ReadonlyArray<Node>, service: string, struck: () => boolean) => {
  const calls: Array<Sent> = []
  const servers = new Set<unknown>()
  let events = 0
  const one = async (client: number, number: number): Promise<void> => {
    const entry = entries[(client + number) % entries.length]
    if (entry === undefined) throw new Error("no nodes")
    const method = client % 3 === 0 ? "GET" : "POST"
    const path = `/${client}-${number}`
    const began = ++events
    const answer = await entry.call(`/function/${service}${path}`, { method })
    if (!struck()) servers.add(answer.headers["x-shoal-node"])
    const isRight = answer.status === 200 && answer.body.endsWith(path)
    const lost = isRight ? undefined : `${answer.status} ${answer.body}`
    calls.push({ entry: entry.name, began, ended: ++events, method, path, lost })
  }
  await Promise.all(Array.from({ length: clients }, async (_, client) => {
    for (let number = 0, left = further; left > 0; number++) {
      await one(client, number)
      if (struck()) left--
    }
  }))
  return { calls, servers }
}

describe("a node that is stopped", () => {
  let cluster: LocalCluster

  beforeAll(async () => {
    cluster = await LocalCluster.start(5, { realFailover: true })
  })

  afterAll(async () => {
    await cluster?.stop()
  })

  const withRole = async (role: string): Promise<Node> => {
    await cluster.settled(5)
    for (const node of cluster.alive) if ((await cluster.status(node)).role === role) return node
    throw new Error(`no ${role}`)
  }

  /** Deploys a function that is initially warm only on `victim`. */
  const deploy = async (victim: Node, service: string, ledger: string): Promise<void> => {
    writeFileSync(ledger, "")
    const bundle = Buffer.from(sourceOf(ledger)).toString("base64")
    const answer = await victim.call("/system/functions", {
      method: "POST",
      body: JSON.stringify({ service, node: victim.name, bundle }),
      headers: { "content-type": "application/json" }
    })
    assert.strictEqual(answer.status, 200, answer.body)
  }

  for (const signal of ["SIGKILL", "SIGSTOP"] as const) {
    for (const role of ["worker", "replica", "master"]) {
      it(`by ${signal} loses at most the calls in flight on it: a ${role}`, async () => {
        const victim = await withRole(role)
        const service = `${role}-${signal.toLowerCase()}`
        const ledger = Path.join(cluster.folder, service)
        await deploy(victim, service, ledger)
        let isStruck = false
        const loading = load(cluster.alive.filter((node) => node !== victim), service, () => isStruck)
        const ran = () => readFileSync(ledger, "utf8").split("\n").filter((line) => line !== "")
        await waitUntil("the load is under way", () => ran().length > 100)
        victim.kill(signal)
        isStruck = true
        const { calls, servers } = await loading
        if (signal === "SIGSTOP") victim.kill("SIGCONT")
        else {
          await ended(victim)
          await cluster.again(victim)
        }
        await cluster.settled(5)

        assert.isTrue(servers.has(victim.name), "it ran some of the calls")
        const lost = calls.filter((call) => call.lost !== undefined)
        for (const call of lost) assert.include(call.lost, "\"peer-lost\"")
        assert.isEmpty(lost.filter(({ method }) => method === "GET"), "what may be repeated is not lost")
        for (const { name } of cluster.alive) {
          const there = lost.filter(({ entry }) => entry === name)
          const noticed = Math.min(...there.map(({ ended }) => ended))
          assert.isEmpty(there.filter(({ began }) => began > noticed), `${name} sent further calls there`)
        }
        const runs = ran()
        assert.strictEqual(new Set(runs).size, runs.length, "none ran twice")
        const answered = calls.filter(({ lost, method }) => method === "POST" && lost === undefined)
        assert.isEmpty(answered.filter(({ path }) => !runs.includes(path)), "each that was answered has run")
      })
    }
  }
})
