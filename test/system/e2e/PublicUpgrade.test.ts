/** Upgrades a node while clients use its public listeners. Their ports are ephemeral, so the new release can serve
 * them only if it inherits the sockets. */
import { describe, expect, it } from "@effect/vitest"
import { once } from "node:events"
import * as Fs from "node:fs"
import * as Http2 from "node:http2"
import * as Https from "node:https"
import { tmpdir } from "node:os"
import * as Path from "node:path"
import { text } from "node:stream/consumers"
import { setTimeout as sleep } from "node:timers/promises"
import * as Leftovers from "../../tools/Leftovers.ts"
import { request, restartHost, waitUntil } from "./LocalCluster.ts"
import * as Site from "./Site.ts"
import * as Package from "./UpgradePackage.ts"

const host = "shop.site.test"
const handler = `export default () => new Response("hello")`
const quick = ["--release-hold=200ms", "--release-calls=0", "--release-shares=50%", "--linger=200ms"]

/** Each client returns the ID of a successful call, whose prefix identifies the run of the node. */
const makeClients = (ca: string, { plain: port, tls: tlsPort }: Site.Ports) => {
  const tls = { host: "127.0.0.1", port: tlsPort, servername: host, ca }
  const https = (agent: Https.Agent | false) => async () => {
    const [response] = await once(Https.request({ ...tls, agent, method: "POST", headers: { host } }).end(), "response")
    expect(await text(response)).toBe("hello")
    return response.headers["x-call-id"]
  }
  let session: Http2.ClientHttp2Session | undefined
  return {
    "new connections": https(false),
    "keep-alive": https(new Https.Agent({ keepAlive: true })),
    redirects: async () => {
      const { headers, status } = await request(`http://127.0.0.1:${port}`, { headers: { host, connection: "close" } })
      expect(status).toBe(301)
      return headers["x-call-id"]
    },
    "HTTP/2": async () => {
      if (session?.closed !== false || session.destroyed) session = Http2.connect(`https://127.0.0.1:${tlsPort}`, tls)
      const stream = session.request({ ":method": "POST", ":authority": host }).end()
      const [headers] = await once(stream, "response")
      expect(await text(stream)).toBe("hello")
      return headers["x-call-id"]
    }
  }
}

describe("the public listeners", () => {
  it.each(["processes", "in-place"])("lose no request during an upgrade with the %s driver", async (driver) => {
    await using stack = new AsyncDisposableStack()
    const folder = stack.adopt(Fs.mkdtempSync(Path.join(tmpdir(), "shoal-public-")), Leftovers.sweep)
    const releases = Path.join(folder, "releases")
    Fs.mkdirSync(releases)
    const site = await Site.start(1, {
      entry: await Package.install(folder, "1.0.0"),
      host: restartHost,
      args: [`--releases=${releases}`, `--infrastructure=${driver}`, ...quick]
    })
    stack.defer(() => site.cluster.stop())
    stack.defer(() => Leftovers.sweep(site.cluster.folder))
    const node = site.cluster.node("n1")
    const ports = await Site.portsOf(node)
    await site.deployCode("shop", handler)
    let isRunning = true
    const losses: Array<string> = []
    const clients = Object.entries(makeClients(site.chain, ports)).map(([name, call]) => {
      const runs = new Set<string | undefined>()
      const loop = async () => {
        for (; isRunning; await sleep(10)) {
          await call().then((id) => runs.add(String(id).split("-")[0]), (error) => losses.push(`${name}: ${error}`))
        }
      }
      return { runs, done: loop() }
    })
    try {
      await waitUntil("calls to reach the old release", () => clients.every(({ runs }) => runs.size === 1))
      await Package.pack(releases, "1.1.0")
      await waitUntil("the upgrade", async () => {
        const { body } = await request(`${node.http}/system/release`, { headers: site.headers })
        const { release, running } = JSON.parse(body)
        return running === "1.1.0" && release?.phase === "over"
      })
      await waitUntil("calls to reach the new release", () => clients.every(({ runs }) => runs.size === 2))
    } finally {
      isRunning = false
      await Promise.all(clients.map(({ done }) => done))
    }
    expect(losses).toEqual([])
    expect((await site.deployCode("shop", handler)).urls).toEqual([`https://${host}:${ports.tls}/`])
  })
})
