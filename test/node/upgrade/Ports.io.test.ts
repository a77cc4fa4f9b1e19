import { assert, it } from "@effect/vitest"
import { once } from "node:events"
import * as Net from "node:net"
import * as Ports from "../../../src/platform/upgrade/drivers/Ports.ts"

const host = "127.0.0.1"
const listeners = { bind: { host }, rpc: { host }, data: { host } }

/** Chooses ports while a node listens on `used`. */
const chooseBeside = async (configured: Ports.Ports, used: Ports.Ports): Promise<Ports.Ports> => {
  const servers = Object.values(used).map((port) => Net.createServer().listen({ host, port }))
  try {
    await Promise.all(servers.map((server) => once(server, "listening")))
    return await Ports.choose(configured, listeners)
  } finally {
    await Promise.all(servers.map((server) => once(server.close(), "close")))
  }
}

it("replacement nodes alternate between the configured ports and three others", async () => {
  const configured = await Ports.choose({ bind: 17_946, rpc: 17_947, data: 17_948 }, listeners)
  const second = await chooseBeside(configured, configured)
  assert.strictEqual(new Set([0, ...Object.values(configured), ...Object.values(second)]).size, 7)
  assert.deepStrictEqual(await chooseBeside(configured, second), configured)
})
