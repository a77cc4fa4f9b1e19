/** Checks that a paused master steps down when it resumes (R1). */
import { afterAll, assert, beforeAll, describe, it } from "@effect/vitest"
import { type Answer, LocalCluster, type Node, waitUntil } from "./LocalCluster.ts"

const deploy = (node: Node, service: string): Promise<Answer> => {
  const bundle = Buffer.from(`export default () => new Response("${service}")`).toString("base64")
  return node.call("/system/functions", {
    method: "POST",
    body: JSON.stringify({ service, bundle }),
    headers: { "content-type": "application/json" }
  })
}

interface Described {
  readonly history: { readonly live: ReadonlyArray<{ readonly epoch: number; readonly master: string }> }
}

describe("a paused master", () => {
  let cluster: LocalCluster

  beforeAll(async () => {
    cluster = await LocalCluster.start(5, { realFailover: true })
  })

  afterAll(async () => {
    await cluster?.stop()
  })

  it("follows its successor after resuming and forwards deploys to it", async () => {
    const old = cluster.node(await cluster.settled(5))
    const others = cluster.alive.filter((node) => node !== old)
    const [other] = others
    if (other === undefined) throw new Error("a cluster of one")
    const epoch = (await cluster.status(old)).reign?.epoch ?? 0
    const acknowledged = ["before", "during", "asleep", "after"]
    assert.strictEqual((await deploy(old, "before")).status, 200)

    old.kill("SIGSTOP")
    let asleep: Promise<Answer>
    let next: string
    try {
      next = await waitUntil("the next master", async () => {
        const masters = new Set(
          (await Promise.all(others.map((node) => cluster.status(node)))).map((s) => s.reign?.master)
        )
        const [master] = masters
        return masters.size === 1 && typeof master === "string" && master !== old.name && master
      }, 10_000)
      assert.strictEqual((await deploy(other, "during")).status, 200)
      // The node receives this on resuming, while it still considers itself master.
      asleep = deploy(old, "asleep")
    } finally {
      old.kill("SIGCONT")
    }
    const answer = await asleep
    assert.strictEqual(answer.status, 200, answer.body)
    assert.strictEqual(await cluster.settled(5), next, "an older node that goes on deposes nobody")
    assert.strictEqual((await deploy(old, "after")).status, 200)

    for (const name of ["asleep", "after"]) {
      const { history } = await old.json<Described>(`/system/functions/${name}`)
      assert.strictEqual(history.live[0]?.master, next, name)
      assert.isAbove(history.live[0]?.epoch ?? 0, epoch, name)
    }
    for (const node of cluster.alive) {
      const answers = await Promise.all(acknowledged.map((name) => node.call(`/function/${name}`)))
      assert.deepStrictEqual(answers.map(({ body }) => body), acknowledged, node.name)
    }
  })
})
