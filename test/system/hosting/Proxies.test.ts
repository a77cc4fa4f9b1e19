/** Real reverse proxies in front of a real node reach its functions, but not its admin API. */
import { assert, describe, it } from "@effect/vitest"
import { once } from "node:events"
import * as Fs from "node:fs"
import * as Http from "node:http"
import * as Net from "node:net"
import * as Path from "node:path"
import process from "node:process"
import { afterAll, beforeAll } from "vitest"
import * as Installed from "../../tools/Installed.ts"
import { call } from "./Calls.ts"
import * as Proxies from "./Proxies.ts"

// Other users may have no access to the checkout or to the test run's temporary directory.
const directory = Fs.mkdtempSync("/tmp/shoal-proxies-")
const shoal = [Path.join(directory, "node"), Path.join(directory, "shoal", Installed.binInPackage)]

beforeAll(() => {
  Fs.copyFileSync(process.execPath, Path.join(directory, "node"))
  Installed.unpack(Path.join(directory, "shoal"))
  for (const path of [directory, Path.join(directory, "shoal")]) Fs.chmodSync(path, 0o755)
})
afterAll(() => Fs.rmSync(directory, { recursive: true, force: true }))

const [unprivileged, otherUser] = ["4242", "4243"]
const kinds = ["nginx", "haproxy", "caddy", "caddy without forwarding headers"] as const

const run = (user: string, ...args: ReadonlyArray<string>) => Proxies.startAs(user, [...shoal, ...args]).ended

const startNode = async (user: string, ...flags: ReadonlyArray<string>) => {
  const home = Proxies.homeOf(user, directory)
  const args = ["up", "--name=a", "--bind=127.0.0.1:0", "--http=127.0.0.1:0", "--json", ...flags]
  const running = Proxies.startAs(user, ["env", "-C", home, ...shoal, ...args], { HOME: home, TMPDIR: home })
  const ready = JSON.parse((await running.until(/\{"event":"ready".*\}/))[0])
  const upstream: string = ready.public ?? ready.http
  return { upstream, directory, url: `http://${ready.http}`, [Symbol.asyncDispose]: () => Proxies.stop(running) }
}

const deployment = (service: string): string =>
  JSON.stringify({ service, bundle: btoa("export default () => new Response('hello')") })

const curl = async (user: string, ...args: ReadonlyArray<string>) => {
  const command = ["curl", "-qs", "--noproxy", "*", "-m", "60", "-w", "%{http_code}", ...args]
  const { stdout } = await Proxies.startAs(user, command).ended
  return { status: Number(stdout.slice(-3)), body: stdout.slice(0, -3) }
}

const deploy = (url: string, { header = "Host: localhost", name = "hello", user = "root" } = {}) =>
  curl(user, "-H", header, "--json", deployment(name), `${url}/system/functions`)

/** Sends a deploy and disconnects without waiting for the response. */
const deployAndHangUp = (url: string, afterMs: number): Promise<unknown> =>
  new Promise((done) => {
    const body = deployment("unwanted")
    const head = `POST /system/functions HTTP/1.1\r\nHost: localhost\r\nContent-Length: ${body.length}\r\n\r\n`
    const socket = Net.connect(Number(new URL(url).port), "127.0.0.1").on("error", done).on("close", done)
    socket.write(head + body, () => setTimeout(() => socket.destroy(), afterMs))
  })

const assertClosed = async ({ url }: Proxies.Proxy, cause: string): Promise<void> => {
  for (const header of ["Accept: */*", "Host: localhost", "Authorization: Bearer wrong"]) {
    const { body, status } = await deploy(url, { name: "unwanted", header })
    assert.strictEqual(status, 403, `${header}: ${body}`)
    if (!header.startsWith("Authorization")) assert.include(body, cause)
  }
  for (const afterMs of [0, 1, 2, 5, 10]) await deployAndHangUp(url, afterMs)
  assert.strictEqual((await curl("root", "-XPOST", `${url}/system/token`)).status, 403)
  assert.strictEqual((await call(`${url}/function/hello`)).body, "hello")
}

describe.each([["root", "root"], ["an unprivileged user", unprivileged]])("A node running as %s", (_, owner) => {
  it("demands a token from every client", async () => {
    await using node = await startNode(owner)
    const header = `Authorization: Bearer ${(await run(owner, "key", "token", "--server", node.url)).stdout.trim()}`
    assert.strictEqual((await deploy(node.url)).status, 403)
    assert.strictEqual((await deploy(node.url, { header })).status, 200)
    for (const [user, code] of [[owner, 0], ["root", 0], [otherUser, 1]] as const) {
      assert.strictEqual((await run(user, "status", "--server", node.url)).code, code, user)
    }
    for (const kind of kinds) {
      await using proxy = await Proxies.start(kind, node)
      await assertClosed(proxy, "needs a token")
      assert.strictEqual((await deploy(proxy.url, { header })).status, 200)
      // The CLI can read the token file, but must not send the token to another port.
      assert.include((await run(owner, "status", "--server", proxy.url)).stderr, "needs a token")
    }
    assert.strictEqual((await call(`${node.url}/function/unwanted`)).status, 404)

    await using example = await Proxies.start("example", node)
    assert.strictEqual((await call(`${example.url}/function/hello`)).body, "hello")
    for (const path of ["/system/status", "/function/../system/status", "/metrics", "/ui"]) {
      assert.strictEqual((await curl("root", "--path-as-is", "-H", header, example.url + path)).status, 404, path)
    }
  })
})

describe("A public listener behind the example for domains", () => {
  const source = `import { createServer } from "node:http"
export default createServer(({ headers }, response) => response.end(JSON.stringify(headers)))
  .on("upgrade", (_, socket) => socket.end("HTTP/1.1 101 OK\\r\\nConnection: Upgrade\\r\\nUpgrade: websocket\\r\\n\\r\\n"))`

  it("serves domains and WebSockets with the client's real address, and nothing else", async () => {
    await using node = await startNode(
      unprivileged,
      "--public=127.0.0.1:0",
      "--trust-proxy=loopback",
      "--isolation=off"
    )
    const header = `Authorization: Bearer ${(await run("root", "key", "token", "--server", node.url)).stdout.trim()}`
    const body = JSON.stringify({ service: "shop", bundle: btoa(source), domains: ["shop.test"] })
    assert.strictEqual((await curl("root", "-H", header, "--json", body, `${node.url}/system/functions`)).status, 200)
    await using proxy = await Proxies.start("domains example", node)
    const forged = ["For: 203.0.113.7", "Host: evil.test", "Prefix: /evil"].flatMap((
      text
    ) => ["-H", `X-Forwarded-${text}`])
    const seen = await curl("root", "--interface", "127.0.0.9", "-H", "Host: shop.test", ...forged, proxy.url)
    assert.include(JSON.parse(seen.body), { "x-forwarded-for": "127.0.0.9", "x-forwarded-host": "shop.test" })
    assert.notMatch(seen.body, /evil|203/)
    for (const path of ["/system/status", "/function/shop", "/metrics", "/ui"]) {
      assert.strictEqual((await curl("root", "-H", header, proxy.url + path)).status, 404, path)
    }
    const headers = { host: "shop.test", connection: "Upgrade", upgrade: "websocket" }
    const request = Http.get(proxy.url, { headers })
    const [response] = await Promise.race([once(request, "upgrade"), once(request, "response")])
    response.socket.destroy()
    assert.strictEqual(response.statusCode, 101)
  })
})
