/** Nodes that miss a key rotation, over real TLS. The tests share a cluster and run in order. */
import { afterAll, assert, beforeAll, describe, it } from "@effect/vitest"
import * as Fs from "node:fs"
import type { AddressInfo } from "node:net"
import * as Tls from "node:tls"
import type * as Schemas from "../../../src/platform/api/Schemas.ts"
import * as LocalToken from "../../../src/platform/config/LocalToken.ts"
import { keyOf } from "../../simulation/lifecycle/Client.ts"
import { ended, LocalCluster, type Node, shoal, waitUntil } from "./LocalCluster.ts"

const [old, next] = [keyOf(0), keyOf(1)]
const args = ["--linger", "0s"]

let cluster: LocalCluster
let n1: Node
let stale: ReadonlyArray<Node>
let revoked: string

const send = (node: Node, token: string, method: string, path: string, payload?: object) => {
  const body = payload === undefined ? "" : JSON.stringify(payload)
  const headers = { authorization: `Bearer ${token}`, "content-length": String(body.length) }
  return node.call(path, { method, body, headers })
}

const start = (name: string, key: string, options: { readonly bind?: string; readonly join?: Array<string> } = {}) =>
  cluster.add(name, { ...options, env: { SHOAL_KEY: key } })

const stop = (node: Node) => {
  node.kill("SIGTERM")
  return ended(node)
}

const untilReady = (node: Node) =>
  waitUntil(`${node.name} is ready`, async () => (await node.call("/readyz")).status === 200)

const untilRejected = (node: Node) =>
  waitUntil(`${node.name} is rejected`, async () => (await node.call("/readyz")).body.includes("rejects this node's"))

describe("nodes that were stopped during a key rotation", { concurrent: false }, () => {
  beforeAll(async () => {
    cluster = await LocalCluster.empty({ args })
    n1 = await start("n1", old.text)
    stale = [await start("n2", old.text), await start("n3", old.text)]
    await Promise.all([n1, ...stale].map(untilReady))
    const created = await send(n1, old.token, "POST", "/system/tokens", { name: "ada", scope: "admin" })
    revoked = (JSON.parse(created.body) as { readonly token: string }).token
    await Promise.all(stale.map(stop))
  })
  afterAll(() => cluster.stop())

  it("are named by the rotation", async () => {
    await send(n1, old.token, "POST", "/system/keys", { key: old.wrap(next.secret), wrappedWith: old.id })
    await send(n1, old.token, "POST", "/system/keys/use", { id: next.id })
    const { code, stderr } = await shoal(["key", "remove", old.id, "--server", n1.http], {
      env: { SHOAL_KEY: next.text }
    })
    assert.strictEqual(code, 0, stderr)
    assert.match(stderr, /warning: n[23], n[23] left the cluster/)
    assert.strictEqual((await send(n1, next.token, "DELETE", "/system/tokens/ada")).status, 200)
  })

  it("do not form a second cluster, and accept only their local tokens", async () => {
    // They meet each other first, after which only the proof of the removal can convince them.
    n1.kill("SIGSTOP")
    const restart = ({ gossip, name }: Node) =>
      start(name, old.text, { bind: gossip, join: [n1, ...stale].map((node) => node.gossip) })
    stale = await Promise.all(stale.map(restart))
    await Promise.all(stale.map(untilReady))
    n1.kill("SIGCONT")
    for (const node of stale) {
      await untilRejected(node)
      for (const token of [revoked, old.token]) {
        assert.strictEqual((await send(node, token, "GET", "/system/status")).status, 503)
      }
      const local = Fs.readFileSync(LocalToken.fileIn(node.dataDir), "utf8").trim()
      const { findings } = JSON.parse((await send(node, local, "GET", "/system/doctor")).body) as Schemas.Checkup
      assert.isTrue(findings.some(({ isWell, text }) => !isWell && text.includes(`cluster key ${old.id}`)))
    }
    assert.strictEqual((await n1.call("/readyz")).status, 200)
  })

  it("drop the removed key once they rejoin with the new one", async () => {
    await Promise.all(stale.map(stop))
    const node = await start("n2", next.text)
    await untilReady(node)
    await waitUntil(
      "the old key is dropped",
      async () => (await send(node, old.token, "GET", "/system/status")).status === 403
    )
    assert.strictEqual((await send(node, revoked, "GET", "/system/status")).status, 403)
    assert.strictEqual((await send(node, next.token, "GET", "/system/status")).status, 200)
  })

  it("are not confused with nodes that have a stranger among their seeds", async () => {
    let refusals = 0
    const stranger = Tls.createServer().on("tlsClientError", () => refusals++)
    await new Promise<void>((resolve) => stranger.listen(0, "127.0.0.1", resolve))
    try {
      const seed = `127.0.0.1:${(stranger.address() as AddressInfo).port}`
      const node = await start("n4", next.text, { join: [seed, n1.gossip] })
      await untilReady(node)
      const before = refusals
      await waitUntil("the stranger refuses again", async () => refusals >= before + 3)
      assert.strictEqual((await node.call("/readyz")).status, 200)
    } finally {
      stranger.close()
    }
  })

  it("share the fate of a new node that has the wrong key", async () => {
    await untilRejected(await start("n5", keyOf(2).text))
  })
})
