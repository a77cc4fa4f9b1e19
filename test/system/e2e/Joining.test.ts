/** Tests how a node responds before its catalog is in sync. */
import { afterEach, assert, describe, it } from "@effect/vitest"
import * as Dgram from "node:dgram"
import { type Answer, ended, LocalCluster, type Node, waitUntil } from "./LocalCluster.ts"

const administrate = async (node: Node, method: string, body: object): Promise<void> => {
  const text = JSON.stringify(body)
  const headers = { "content-type": "application/json", "content-length": String(text.length) }
  const answer = await node.call("/system/functions", { method, body: text, headers })
  assert.strictEqual(answer.status, 200, answer.body)
}

const deploy = (node: Node, service: string, text: string): Promise<void> => {
  const bundle = Buffer.from(`export default () => new Response("${text}")`).toString("base64")
  return administrate(node, "POST", { service, bundle })
}

const assertUnknown = (answer: Answer): void => {
  assert.strictEqual(answer.status, 503, answer.body)
  assert.deepInclude(JSON.parse(answer.body), { retryable: true })
}

describe("a joining node", () => {
  let cluster: LocalCluster | undefined

  afterEach(async () => {
    await cluster?.stop()
  })

  it("returns 503 for unknown functions until a seed responds", async () => {
    const seed = Dgram.createSocket("udp4") // A seed that never responds.
    await new Promise<void>((done) => seed.bind(0, "127.0.0.1", done))
    const running = cluster = await LocalCluster.start(1)
    const lost = await running.add("lost", { join: [`127.0.0.1:${seed.address().port}`] })
    try {
      assert.strictEqual((await lost.call("/readyz")).status, 503)
      await waitUntil("it reigns alone", async () => (await running.status(lost)).role === "master")
      for (const path of ["/function/hello", "/function/hello:canary", "/system/functions/hello"]) {
        assertUnknown(await lost.call(path))
      }
      await deploy(lost, "hello", "own")
      assert.strictEqual((await lost.call("/function/hello")).body, "own")
      const [first] = running.alive
      assert.strictEqual((await first?.call("/function/hello"))?.status, 404, "a node that seeks nobody knows")
    } finally {
      seed.close()
    }
  })

  it("becomes ready only after catching up, and never serves stale or removed functions", async () => {
    const running = cluster = await LocalCluster.start(3)
    const [first, , third] = running.alive
    if (first === undefined || third === undefined) throw new Error("a cluster of three")
    await deploy(first, "changed", "old")
    await deploy(first, "removed", "old")
    await waitUntil("it has them", async () => (await third.call("/function/removed")).body === "old")
    third.kill("SIGTERM")
    await ended(third)
    await deploy(first, "changed", "new")
    await deploy(first, "added", "new")
    await administrate(first, "DELETE", { functionName: "removed" })
    const again = await running.again(third)
    await waitUntil("it is ready", async () => (await again.call("/readyz")).status === 200)
    const answers = await Promise.all(["changed", "removed", "added"].map((name) => again.call(`/function/${name}`)))
    assert.deepStrictEqual(answers.map(({ status }) => status), [200, 404, 200])
    assert.deepStrictEqual([answers[0]?.body, answers[2]?.body], ["new", "new"])
  })
})
