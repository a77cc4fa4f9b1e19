/** Pauses the only node with a warm instance. Calls must move before gossip declares it dead, and must never run
 * twice (F1). */
import { afterEach, assert, beforeEach, describe, it } from "@effect/vitest"
import { setTimeout as sleep } from "node:timers/promises"
import { type Answer, LocalCluster, type Node, waitUntil } from "./LocalCluster.ts"

/** Each instance records the calls it ran. */
const source = `const ran = []
export default async (request) => {
  const { pathname } = new URL(request.url)
  if (pathname === "/slow") await new Promise((resolve) => setTimeout(resolve, 50))
  if (request.method === "POST") ran.push(pathname)
  return Response.json(ran)
}`

const deploy = async (node: Node, service: string): Promise<void> => {
  const answer = await node.call("/system/functions", {
    method: "POST",
    body: JSON.stringify({ service, node: node.name, bundle: Buffer.from(source).toString("base64") }),
    headers: { "content-type": "application/json" }
  })
  assert.strictEqual(answer.status, 200, answer.body)
}

const servedBy = ({ headers }: Answer) => headers["x-shoal-node"]

/** A connection's first round-trip estimate is three times its handshake, which a busy machine can stretch to over
 * half a second. Each slow call causes a ping, which corrects the estimate. */
const measureRoundTrip = async (entry: Node, path: string): Promise<void> => {
  for (let pings = 0; pings < 30; pings++) assert.strictEqual((await entry.call(`${path}/slow`)).status, 200)
}

describe("a paused node", () => {
  let cluster: LocalCluster

  // An earlier test would leave connections open.
  beforeEach(async () => {
    cluster = await LocalCluster.start(3, { realFailover: true })
  })

  afterEach(async () => {
    await cluster?.stop()
  })

  const at = (index: number): Node => {
    const node = cluster.nodes[index]
    if (node === undefined) throw new Error("a cluster of three")
    return node
  }

  /** Calls the paused node from one peer with an open connection and one without. */
  const freeze = async (service: string, frozen: Node, known: Node, stranger: Node) => {
    const path = `/function/${service}`
    await deploy(frozen, service)
    for (const entry of [frozen, known]) assert.strictEqual(servedBy(await entry.call(path)), frozen.name)
    await measureRoundTrip(known, path)

    const posts: Array<Promise<Answer>> = []
    let answered = 0
    frozen.kill("SIGSTOP")
    try {
      for (let sent = 0; sent < 100; sent++) {
        const entry = sent % 2 === 0 ? known : stranger
        const post = entry.call(`${path}/${sent}`, { method: "POST", timeoutMs: 60_000 })
        posts.push(post)
        void post.then(({ status }) => answered += status === 200 ? 1 : 0)
        await sleep(10)
      }
      await waitUntil("nearly all are served elsewhere", async () => answered >= 80, 2500)
      const repeated = await known.call(path)
      assert.notStrictEqual(servedBy(repeated), frozen.name)
    } finally {
      frozen.kill("SIGCONT")
    }
    for (const { body, status } of await Promise.all(posts)) {
      if (status === 200) continue
      assert.deepInclude(JSON.parse(body), { reason: "peer-lost", retryable: false })
    }
    const ran: Array<string> = []
    for (const node of cluster.alive) {
      const answer = await node.call(path)
      if (servedBy(answer) === node.name) ran.push(...JSON.parse(answer.body) as Array<string>)
    }
    assert.strictEqual(new Set(ran).size, ran.length, "none ran twice")
  }

  it("soon stops receiving calls, and calls it may have run are not retried", async () => {
    await cluster.settled(3)
    await freeze("charge", at(2), at(0), at(1))
  })

  it("does not block start leases, even if it is the master", async () => {
    const master = cluster.node(await cluster.settled(3))
    const [one, other] = cluster.alive.filter((node) => node !== master)
    if (one === undefined || other === undefined) throw new Error("a cluster of three")
    await freeze("refund", master, one, other)
  })
})
