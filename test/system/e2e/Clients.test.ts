/** Checks that idle clients cannot exhaust a node's file descriptors. */
import { assert, describe, it } from "@effect/vitest"
import * as Net from "node:net"
import { LocalCluster, type Node, request, waitUntil } from "./LocalCluster.ts"

const deploy = async (node: Node, service: string): Promise<void> => {
  const bundle = Buffer.from(`export default () => new Response("${service}")`).toString("base64")
  const answer = await request(`${node.http}/system/functions`, {
    method: "POST",
    body: JSON.stringify({ service, bundle }),
    headers: { "content-type": "application/json" }
  })
  assert.strictEqual(answer.status, 200, answer.body)
}

/** Opens idle connections, half of which send a request first. Resolves once those requests have finished. */
const crowd = async (node: Node, size: number): Promise<Array<Net.Socket>> => {
  const { hostname, port } = new URL(node.http)
  const sockets = Array.from({ length: size }, () => Net.connect(Number(port), hostname).on("error", () => {}))
  const heard = (socket: Net.Socket) =>
    new Promise((done) => {
      socket.once("data", done)
      socket.once("close", done)
    })
  const asking = sockets.filter((_, at) => at % 2 === 0)
  for (const socket of asking) socket.write("GET /healthz HTTP/1.1\r\nHost: x\r\n\r\n")
  await Promise.all(asking.map(heard))
  return sockets
}

describe.each([64, 256, 1024])("a node limited to %i open files", (limit) => {
  it("serves calls, probes and deploys despite a flood of idle clients", async () => {
    const command = ["bash", "-c", `ulimit -n ${limit} && exec "$@"`, "node"] as const
    const cluster = await LocalCluster.start(2, { placeOf: () => ({ host: "127.0.0.1", command: [...command] }) })
    const sockets: Array<Net.Socket> = []
    try {
      const node = cluster.node(await cluster.settled(2))
      await deploy(node, "before")
      sockets.push(...await crowd(node, limit + 50))
      // Use new connections, as a load balancer would.
      await waitUntil("its probe is answered", async () => (await request(`${node.http}/readyz`)).status === 200)
      // Deploy more functions than fit in one process at the low limit.
      const names = ["before", ...Array.from({ length: 12 }, (_, at) => `after-${at}`)]
      for (const name of names.slice(1)) await deploy(node, name)
      for (const name of names) assert.strictEqual((await request(`${node.http}/function/${name}`)).body, name)
      assert.match(node.stderr, /open file limit/)
      assert.strictEqual((await cluster.status(node)).members.alive, 2)
    } finally {
      sockets.forEach((socket) => socket.destroy())
      await cluster.stop()
    }
  })
})
