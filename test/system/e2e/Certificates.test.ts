/** Certificates on real nodes, issued by Pebble. The tests share a cluster and run in order. */
import { afterAll, beforeAll, expect, it } from "@effect/vitest"
import { randomBytes } from "node:crypto"
import { once } from "node:events"
import * as Fs from "node:fs"
import * as Http from "node:http"
import * as Https from "node:https"
import type { AddressInfo } from "node:net"
import * as Path from "node:path"
import { text } from "node:stream/consumers"
import { setTimeout as sleep } from "node:timers/promises"
import type { TLSSocket } from "node:tls"
import type { Listed } from "../../../src/platform/certificates/CertificateSchemas.ts"
import { Pebble } from "../../platform/certificates/Pebble.ts"
import * as TestCertificates from "../../platform/certificates/TestCertificates.ts"
import { ended, LocalCluster, type Node, shoal, waitUntil } from "./LocalCluster.ts"
import { deploySite } from "./StaticSite.ts"

const [oldKey = "", newKey = ""] = [1, 2].map(() => randomBytes(32).toString("base64"))
const wildcard = TestCertificates.create(["*.apps.test"])

let cluster: LocalCluster
let pebble: Pebble
beforeAll(async () => {
  pebble = await Pebble.start()
  cluster = await LocalCluster.empty({ args: ["--public", "127.0.0.1:0", "--public-tls", "127.0.0.1:0"] })
})
afterAll(() => Promise.all([cluster.stop(), pebble.stop()]))

const addressOf = (node: Node, listener: "public" | "publicTls"): string =>
  new RegExp(`"${listener}":"([^"]+)"`).exec(node.stdout)?.[1] ?? ""

const everyNode = () => cluster.alive.map((node) => addressOf(node, "public"))

const start = async (name: string, args: ReadonlyArray<string>, key = newKey): Promise<Node> => {
  const node = await cluster.add(name, { args, env: { SHOAL_KEY: key } })
  node.headers = { authorization: `Bearer ${Fs.readFileSync(Path.join(node.dataDir, "admin-token"), "utf8").trim()}` }
  await waitUntil(`${name} is ready`, async () => (await node.call("/readyz")).status === 200)
  return node
}

const kill = (...nodes: ReadonlyArray<Node>) => {
  for (const node of nodes) node.kill("SIGKILL")
  return Promise.all(nodes.map(ended))
}

const run = async (node: Node, code: number, ...args: ReadonlyArray<string>): Promise<string> => {
  const result = await shoal([...args, "--server", node.http])
  expect(result.code, result.stdout + result.stderr).toBe(code)
  return result.stdout + result.stderr
}

const send = async (node: Node, method: string, path: string, value: object): Promise<void> => {
  const body = JSON.stringify(value)
  const response = await node.call(path, { method, body, headers: { "content-length": `${body.length}` } })
  expect(response.status, response.body).toBeLessThan(300)
}

const write = (name: string, content: string): string => {
  Fs.writeFileSync(Path.join(cluster.folder, name), content)
  return Path.join(cluster.folder, name)
}

/** Loads the site over verified TLS, and returns the serial number of its certificate. */
const visit = (node: Node, host: string, options: Https.RequestOptions = {}): Promise<string> =>
  new Promise((resolve, reject) => {
    const defaults = { servername: host, headers: { host }, ca: [pebble.root, wildcard.chain], agent: false }
    Https.get(`https://${addressOf(node, "publicTls")}/`, { ...defaults, ...options }, (response) => {
      const { serialNumber } = (response.socket as TLSSocket).getPeerCertificate()
      text(response).then((body) => body === "hello" ? resolve(serialNumber) : reject(new Error(body)), reject)
    }).on("error", reject)
  })

/** Waits until all nodes serve the same certificate, which must differ from `previous`. */
const served = (host: string, previous?: string, options?: Https.RequestOptions): Promise<string> =>
  waitUntil(`every node serves a new certificate for ${host}`, async () => {
    const serials = await Promise.all(cluster.alive.map((node) => visit(node, host, options).catch(() => undefined)))
    return new Set(serials).size === 1 && serials[0] !== previous && (serials[0] ?? false)
  })

const statusWhen = (node: Node, host: string, matches: (listed: Listed) => boolean): Promise<Listed> =>
  waitUntil(
    `the status of ${host} changes`,
    async () =>
      (await node.json<Array<Listed>>("/system/certificates")).find((each) => each.host === host && matches(each)) ??
        false
  )

const idle = (node: Node) => statusWhen(node, "shop.test", ({ ordering }) => !ordering)

it("obtains one certificate for three nodes with one order", async () => {
  await start("n1", pebble.args, oldKey)
  await Promise.all(["n2", "n3"].map((name) => start(name, pebble.args, oldKey)))
  await cluster.settled(3)
  pebble.targets = everyNode
  const node = cluster.node("n2")
  await deploySite(node, { "index.html": "hello" }, { domains: ["shop.test", "shop.test/docs", "*.apps.test"] })
  await served("shop.test")
  for (const host of ["unknown.test", "a.apps.test"]) await expect(visit(node, host)).rejects.toThrow(/alert/)
  await idle(node)
  const domains = await run(node, 0, "domains")
  expect(domains).toMatch(/^shop\.test +site +valid +20/m)
  expect(domains).toMatch(/^\*\.apps\.test +site +missing[^]*shoal cert add/m)
  expect(pebble.orders).toBe(1)
})

it("serves an operator's wildcard certificate, and rejects a mismatched key", async () => {
  const node = cluster.node("n3")
  const chain = write("chain.pem", wildcard.chain)
  const wrong = write("wrong.pem", TestCertificates.create(["*.apps.test"]).key)
  expect(await run(node, 1, "cert", "add", chain, wrong)).toContain("does not match")
  expect(await run(node, 0, "cert", "add", write("key.pem", wildcard.key), chain)).toContain("*.apps.test")
  await served("a.apps.test")
  await send(node, "POST", "/system/domains", { domain: "b.apps.test", function: "site" })
  await served("b.apps.test")
})

it("renews under load without a failed request", async () => {
  const before = await served("shop.test")
  const done = new AbortController()
  const clients = Promise.all(
    cluster.alive.flatMap((node) =>
      // A resumed TLS session would not show the server's certificate.
      [false, new Https.Agent({ keepAlive: true, maxCachedSessions: 0 })].map(async (agent) => {
        const serials = new Set([await visit(node, "shop.test", { agent })])
        while (!done.signal.aborted) serials.add(await sleep(5).then(() => visit(node, "shop.test", { agent })))
        return [...serials, await visit(node, "shop.test", { agent })]
      })
    )
  )
  const renewal = run(cluster.node("n2"), 0, "cert", "renew", "shop.test").then(() => served("shop.test", before))
  const [seen, after] = await Promise.all([clients, renewal.finally(() => done.abort())])
  expect(new Set(seen.flat())).toEqual(new Set([before, after]))
  expect(pebble.orders).toBe(2)
})

it("finishes the same order after a key rotation and the master's death", async () => {
  const master = cluster.node(await cluster.settled(3))
  await send(master, "POST", "/system/keys", { key: newKey })
  const [oldId, newId] = (await master.call("/system/keys")).body.match(/[0-9a-f]{16}/g) ?? []
  await send(master, "POST", "/system/keys/use", { id: newId })
  await send(master, "DELETE", "/system/keys", { id: oldId })

  const before = await served("shop.test")
  pebble.targets = () => kill(master).then(everyNode)
  await send(master, "POST", "/system/certificates/renew", { host: "shop.test" })
  const after = await served("shop.test", before)
  expect(master.alive).toBe(false)
  expect(pebble.orders).toBe(3)
  expect(await visit(await start(master.name, pebble.args), "a.apps.test")).toBe(await served("a.apps.test"))
  expect(await served("shop.test")).toBe(after)
})

it("explains a domain that points elsewhere, and recovers once it is fixed", async () => {
  await cluster.settled(3)
  const elsewhere = Http.createServer((_, response) => response.writeHead(404, { connection: "close" }).end())
  await once(elsewhere.listen(0, "127.0.0.1").unref(), "listening")
  pebble.targets = () => [`127.0.0.1:${(elsewhere.address() as AddressInfo).port}`]
  const node = cluster.node("n2")
  await send(node, "POST", "/system/domains", { domain: "moved.test", function: "site" })
  const failed = await statusWhen(node, "moved.test", ({ status }) => status === "failed")
  expect(failed.error).toMatch(/404.*A and AAAA records/)
  expect(await run(node, 1, "doctor")).toContain("shoal cert renew moved.test")
  expect((await node.call("/metrics")).body).toContain(`shoal_certificate_hosts{status="failed"} 1`)
  elsewhere.close()
  pebble.targets = everyNode
  await run(node, 0, "cert", "renew", "moved.test")
  await served("moved.test")
  await send(node, "DELETE", "/system/domains", { domain: "moved.test" })
})

it("keeps private keys out of data directories, backups and logs", async () => {
  await run(cluster.node("n2"), 0, "backup", Path.join(cluster.folder, "backup.tar"))
  await kill(...cluster.alive)
  const files = cluster.nodes.flatMap(({ dataDir }) =>
    Fs.readdirSync(dataDir, { recursive: true, withFileTypes: true })
  )
    .filter((entry) => entry.isFile()).map(({ name, parentPath }) => Path.join(parentPath, name))
  const stored = [...files, Path.join(cluster.folder, "backup.tar")].map((file) => Fs.readFileSync(file, "latin1"))
  const everything = [...stored, ...cluster.nodes.map(({ stderr }) => stderr)].join()
  expect(everything.includes(wildcard.chain.split("\n")[1] ?? "")).toBe(true)
  expect(["PRIVATE KEY", wildcard.key.split("\n")[2] ?? ""].filter((part) => everything.includes(part))).toEqual([])
})

it("serves restored certificates while the CA is rate limiting, and waits across a restart", async () => {
  let requests = 0
  const limited = Http.createServer((_, response) => {
    requests++
    response.writeHead(429, { "retry-after": "7200", "content-type": "application/problem+json" })
      .end(JSON.stringify({ type: "urn:ietf:params:acme:error:rateLimited", detail: "too many orders" }))
  })
  await once(limited.listen(0, "127.0.0.1").unref(), "listening")
  const directory = `http://127.0.0.1:${(limited.address() as AddressInfo).port}/`
  const args = ["--acme-email", "ops@example.com", "--acme-directory", directory]
  const first = await start("restored", args)
  expect(await run(first, 0, "restore", Path.join(cluster.folder, "backup.tar"))).toMatch(/ACME account.*restored/)
  const { error, nextOrderAt } = await statusWhen(first, "shop.test", (each) => each.error !== null)
  expect(error).toContain("too many orders")
  await kill(first)

  const second = await start("restored", args)
  await Promise.all([served("shop.test"), served("a.apps.test")])
  expect(await run(second, 1, "cert", "renew", "shop.test")).toContain(`another attempt until ${nextOrderAt}`)
  expect(requests).toBe(1)
  limited.close()
  await kill(second)
})

it("switches to another CA, covers the admin domain and renews on schedule", async ({ onTestFinished }) => {
  const shortLived = await Pebble.start({ validitySeconds: 10 })
  onTestFinished(() => shortLived.stop())
  shortLived.targets = everyNode
  const node = await start("restored", [...shortLived.args, "--admin-domain", "admin.test"])
  await statusWhen(node, "admin.test", ({ source }) => source === "acme")
  await served("shop.test", await served("shop.test", undefined, { ca: shortLived.root }), { ca: shortLived.root })
  expect(await run(node, 0, "domains", "add", "admin.test", "site")).toContain("warning: visitors cannot reach site")
  expect((await node.call("/system/doctor")).body).toContain("visitors cannot reach site at admin.test")
  await run(node, 0, "cert", "remove", "*.apps.test")
  await expect(visit(node, "a.apps.test")).rejects.toThrow(/alert/)
})
