/** Tests five real nodes from startup to shutdown, including worker and master crashes. */
import { afterAll, assert, beforeAll, describe, it } from "@effect/vitest"
import * as Path from "node:path"
import { setTimeout as sleep } from "node:timers/promises"
import { ended, LocalCluster, type Node, request, shoal, waitUntil } from "./LocalCluster.ts"

const functions = Path.join(import.meta.dirname, "functions")
const file = (name: string) => Path.join(functions, `${name}.ts`)

interface Failure {
  readonly component: string
  readonly reason: string
  readonly callId: string
  readonly retryable: boolean
}

const deploy = async (node: Node, name: string): Promise<void> => {
  const run = await shoal(["deploy", file(name), "--server", node.http])
  assert.strictEqual(run.code, 0, run.stderr)
}

const pick = <A>(items: ReadonlyArray<A>, i: number): A => {
  const item = items[i % items.length]
  if (item === undefined) throw new Error("nothing to pick from")
  return item
}

/** Returns the functions that are warm on `nodes`, according to `asked`. */
const routesOf = async (asked: Node, nodes: ReadonlyArray<Node>): Promise<ReadonlyArray<string>> => {
  const functions = await asked.json<ReadonlyArray<{ readonly name: string; readonly warm: ReadonlyArray<string> }>>(
    "/system/functions"
  )
  const names = new Set(nodes.map((node) => node.name))
  return functions.flatMap(({ name, warm }) => warm.filter((id) => names.has(id)).map((id) => `${name} on ${id}`))
}

describe("a cluster of five nodes", () => {
  let cluster: LocalCluster

  beforeAll(async () => {
    cluster = await LocalCluster.start(5)
  })

  afterAll(async () => {
    await cluster?.stop()
  })

  it("agrees on the oldest node as master and on two replicas", async () => {
    assert.strictEqual(await cluster.settled(5), "n1")
    for (const node of cluster.alive) {
      const status = await cluster.status(node)
      assert.strictEqual(status.self, node.name)
      assert.strictEqual(status.replicas.length, 2)
    }
  })

  it("returns members and status in the documented format on every node", async () => {
    for (const node of cluster.alive) {
      const members = await shoal(["members", "--json", "--server", node.http])
      assert.strictEqual(members.code, 0, members.stderr)
      const list = JSON.parse(members.stdout) as Array<Record<string, unknown>>
      assert.strictEqual(list.length, 5)
      for (const member of list) {
        assert.containsAllKeys(member, [
          "id",
          "address",
          "status",
          "role",
          "incarnation",
          "startedAt",
          "release",
          "metadata"
        ])
      }
      const status = await shoal(["status", "--json", "--server", node.http])
      assert.strictEqual(status.code, 0, status.stderr)
      assert.containsAllKeys(JSON.parse(status.stdout), [
        "self",
        "reign",
        "role",
        "replicas",
        "members",
        "functions",
        "routes",
        "rollout"
      ])
    }
  })

  it("starts a new function at most twice for a hundred concurrent first calls over all nodes", async () => {
    await deploy(cluster.node("n3"), "slow")
    const answers = await Promise.all(
      Array.from({ length: 100 }, (_, i) => pick(cluster.alive, i).call("/function/slow"))
    )
    assert.deepStrictEqual(answers.filter((answer) => answer.status !== 200).map((answer) => answer.body), [])
    const starts = answers.filter((answer) => answer.headers["x-shoal-start"] !== "warm")
    assert.isAtMost(starts.length, 2)
    const later = await pick(cluster.alive, 4).call("/function/slow")
    assert.strictEqual(later.headers["x-shoal-start"], "warm")
  })

  it("serves 1,000 calls spread over all nodes", async () => {
    await deploy(cluster.node("n2"), "hello")
    let next = 0
    const statuses = new Map<string, number>()
    const caller = async () => {
      while (next < 1000) {
        const i = next++
        const answer = await pick(cluster.alive, i).call(`/function/hello?name=${i}`)
        const key = `${answer.status} ${answer.body === `hello ${i}\n`}`
        statuses.set(key, (statuses.get(key) ?? 0) + 1)
      }
    }
    await Promise.all(Array.from({ length: 20 }, caller))
    assert.deepStrictEqual([...statuses], [["200 true", 1000]])
  })

  it("passes method, path, body, status and headers through from every node", async () => {
    await deploy(cluster.node("n5"), "echo")
    const body = "x".repeat(300_000)
    for (const node of cluster.alive) {
      const answer = await node.call("/function/echo/a/b?c=d", {
        method: "PUT",
        body,
        headers: { "x-call-id": `call-${node.name}` }
      })
      assert.strictEqual(answer.status, 201)
      assert.strictEqual(answer.body, body)
      assert.strictEqual(answer.headers["x-method"], "PUT")
      assert.strictEqual(answer.headers["x-path"], "/a/b")
      assert.strictEqual(answer.headers["x-call-id"], `call-${node.name}`)
      assert.match(`${answer.headers["x-shoal-version"]}`, /^[0-9a-f]{64}$/)
      assert.match(`${answer.headers["server-timing"]}`, /route;dur=.*exec;dur=/)
    }
  })

  it("returns platform errors as JSON with a call ID", async () => {
    const node = cluster.node("n4")
    await deploy(node, "throws")
    const cases = [
      { path: "/function/nobody", status: 404 },
      { path: "/function/throws", status: 500 },
      { path: "/function/echo", status: 413, method: "POST", body: new Uint8Array(7 * 1024 * 1024) }
    ]
    for (const { path, status, ...options } of cases) {
      const answer = await node.call(path, { ...options, headers: { "x-call-id": "abc" } })
      assert.strictEqual(answer.status, status, path)
      const failure = JSON.parse(answer.body) as Failure
      assert.containsAllKeys(failure, ["component", "reason", "callId", "retryable"])
      assert.strictEqual(failure.callId, "abc")
      assert.notInclude(answer.body, "a secret reason")
    }
    // The response may arrive before the log line is written.
    await waitUntil(
      "the log has the reason",
      async () => cluster.alive.some((other) => other.stderr.includes("a secret reason"))
    )
  })

  it("stops runaway recursion with 508 on every node", async () => {
    await deploy(cluster.node("n1"), "recurse")
    for (const node of cluster.alive) {
      const answer = await node.call("/function/recurse")
      assert.strictEqual(answer.status, 508, answer.body)
      assert.strictEqual((JSON.parse(answer.body) as Failure).reason, "loop")
      assert.strictEqual(answer.headers["x-levels"], "17")
    }
    const few = await cluster.node("n2").call("/function/recurse?levels=16")
    assert.deepStrictEqual([few.status, few.body], [200, "the end\n"])
  })

  it("protects the admin API from local programs and web pages", async () => {
    const url = `${cluster.node("n2").http}/system/status`
    for (const headers of [{}, { origin: "http://evil.example" }, { host: "evil.example" }]) {
      assert.strictEqual((await request(url, { headers, isAnonymous: true })).status, 403, JSON.stringify(headers))
    }
  })

  it("keeps serving when a worker is killed", async () => {
    const worker = await waitUntil("a worker", async () => {
      for (const node of cluster.alive) if ((await cluster.status(node)).role === "worker") return node
      return undefined
    })
    worker.kill("SIGKILL")
    await ended(worker)
    for (let i = 0; i < 40; i++) {
      const answer = await pick(cluster.alive, i).call("/function/hello?name=w")
      assert.strictEqual(answer.status, 200, answer.body)
    }
  })

  it("fails over quickly under load without losing calls on other nodes", async () => {
    const before = await cluster.settled(4)
    const master = cluster.node(before)
    const others = cluster.alive.filter((node) => node !== master)
    const known = await routesOf(master, others)
    assert.isAbove(known.length, 0)
    const failures: Array<{ readonly sentAt: number; readonly said: string }> = []
    let goneAt = Infinity
    let done = false
    let sent = 0
    const load = (async () => {
      const calls: Array<Promise<void>> = []
      while (!done) {
        const node = pick(others, sent++)
        const sentAt = performance.now()
        calls.push(
          node.call("/function/hello?name=m").then(
            ({ body, status }) => void (status === 200 || failures.push({ sentAt, said: `${status} ${body}` })),
            (error: Error) => void failures.push({ sentAt, said: `${node.name}: ${error.message}` })
          )
        )
        await sleep(5)
      }
      await Promise.all(calls)
    })()
    await sleep(300)
    master.kill("SIGKILL")
    void ended(master).then(() => (goneAt = performance.now()))
    const claimed = await waitUntil("a new master", async () => {
      const all = await Promise.all(others.map((node) => cluster.status(node)))
      const at = all.findIndex((status) => status.role === "master")
      return others[at]
    }, 10_000)
    await waitUntil("every route to a living node is known again", async () => {
      const again = await routesOf(claimed, others)
      return known.every((route) => again.includes(route))
    }, 2000)
    const after = await waitUntil("one new master on every node", async () => {
      const all = await Promise.all(others.map((node) => cluster.status(node)))
      const masters = new Set(all.map((status) => status.reign?.master))
      const [first] = masters
      return masters.size === 1 && first !== before && first !== undefined && first !== null ? first : undefined
    }, 10_000)
    assert.notStrictEqual(after, before)
    await sleep(500)
    done = true
    await load
    assert.isAbove(sent, 50)
    // Only calls already forwarded to the killed node may fail, and their errors must say so.
    const unexplained = failures.filter(({ said, sentAt }) => !said.includes("\"peer-lost\"") || sentAt > goneAt)
    assert.deepStrictEqual(unexplained, [])
    await deploy(cluster.node(after), "throws")
  })

  it("leaves gracefully and exits with code 0", async () => {
    const [node] = cluster.alive.slice(-1)
    if (node === undefined) throw new Error("nobody left")
    const run = await shoal(["leave", "--server", node.http])
    assert.strictEqual(run.code, 0, run.stderr)
    await ended(node)
    assert.strictEqual(node.exit, 0)
    for (const other of cluster.alive) {
      const members = await other.json<Array<{ readonly id: string; readonly status: string }>>("/system/members")
      assert.strictEqual(members.find((member) => member.id === node.name)?.status, "left")
    }
  })

  it("serves deployed functions after all nodes are killed and restarted", async () => {
    const names = cluster.alive.map((node) => node.name)
    const seed = cluster.alive[0]?.gossip
    for (const node of cluster.alive) node.kill("SIGKILL")
    await waitUntil("all ended", async () => cluster.alive.length === 0)
    assert.isDefined(seed)
    for (const name of names) await cluster.add(name)
    await cluster.settled(names.length)
    for (const node of cluster.alive) {
      const answer = await waitUntil("the function answers", async () => {
        const got = await request(`${node.http}/function/hello?name=again`)
        return got.status === 200 && got
      })
      assert.strictEqual(answer.body, "hello again\n")
    }
  })
})

describe("a cluster of three nodes", () => {
  it("accepts the first deploy after its master is killed", async () => {
    const cluster = await LocalCluster.start(3)
    try {
      const master = cluster.node(await cluster.settled(3))
      // Wait for the master to announce its witnesses.
      await sleep(1000)
      const [writer] = cluster.alive.filter((node) => node !== master)
      if (writer === undefined) throw new Error("two others are alive")
      master.kill("SIGKILL")
      const bundle = Buffer.from("export default () => new Response('ok')").toString("base64")
      const answer = await writer.call("/system/functions", {
        method: "POST",
        body: JSON.stringify({ service: "after", bundle }),
        headers: { "content-type": "application/json" }
      })
      assert.strictEqual(answer.status, 200, answer.body)
    } finally {
      await cluster.stop()
    }
  })
})
