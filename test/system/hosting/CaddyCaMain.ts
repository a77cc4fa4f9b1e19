/** Orders a certificate from Caddy's `acme_server` for a host that first points to another web server, and prints what it
 * observed. Runs in its own network and mount namespaces, because the CA always validates on port 80. */
import { execFileSync, spawn } from "node:child_process"
import { randomBytes } from "node:crypto"
import { once } from "node:events"
import * as Fs from "node:fs"
import * as Http from "node:http"
import * as Net from "node:net"
import * as Path from "node:path"
import process from "node:process"
import type { Listed } from "../../../src/platform/certificates/CertificateSchemas.ts"
import * as TestCertificates from "../../platform/certificates/TestCertificates.ts"
import { LocalCluster, request, shoal, waitUntil } from "../e2e/LocalCluster.ts"

const folder = process.argv[2] ?? ""
const write = (name: string, text: string): string => {
  Fs.writeFileSync(Path.join(folder, name), text)
  return Path.join(folder, name)
}

execFileSync("ip", ["link", "set", "lo", "up"])
execFileSync("mount", ["--bind", write("hosts", "127.0.0.1 localhost ca.test admin.test\n"), "/etc/hosts"])

const { chain, key } = TestCertificates.create(["ca.test"])
const certificate = write("ca.pem", chain)
const server = {
  listen: ["127.0.0.1:443"],
  automatic_https: { disable: true },
  tls_connection_policies: [{}],
  routes: [{ handle: [{ handler: "acme_server" }] }]
}
const config = {
  admin: { disabled: true, config: { persist: false } },
  apps: {
    pki: { certificate_authorities: { local: { install_trust: false } } },
    tls: { certificates: { load_files: [{ certificate, key: write("ca.key", key) }] } },
    http: { servers: { server } }
  }
}

await using stack = new AsyncDisposableStack()
const caddy = spawn("caddy", ["run", "--config", write("caddy.json", JSON.stringify(config))], {
  env: { PATH: process.env["PATH"], HOME: folder },
  stdio: ["ignore", "ignore", "inherit"]
})
stack.defer(async () => void (caddy.kill("SIGKILL") && await once(caddy, "exit")))
await waitUntil("Caddy is listening", async () => {
  const socket = Net.connect(443, "127.0.0.1")
  return once(socket, "connect").then(() => true, () => false).finally(() => socket.destroy())
})

/** Port 80 serves another site with this status, or relays to the node if it is undefined. */
let otherStatus: number | undefined = 200
const web = Http.createServer(async ({ url }, response) => {
  const { body, status } = otherStatus === undefined
    ? await request(`http://127.0.0.1:8000${url}`)
    : { status: otherStatus, body: "another site" }
  response.writeHead(status, { connection: "close" }).end(body)
})
await once(web.listen(80, "127.0.0.1").unref(), "listening")

const acme = [
  "--acme-email",
  "ops@example.com",
  "--acme-directory",
  "https://ca.test/acme/local/directory",
  "--acme-ca",
  certificate
]
const cluster = stack.adopt(await LocalCluster.empty({}), (started) => started.stop())
const node = await cluster.add("n1", {
  args: ["--public", "127.0.0.1:8000", "--admin-domain", "admin.test", ...acme],
  env: { SHOAL_KEY: randomBytes(32).toString("base64") }
})
node.headers = { authorization: `Bearer ${Fs.readFileSync(Path.join(node.dataDir, "admin-token"), "utf8").trim()}` }

const settled = () =>
  waitUntil("the order ends", async () => {
    const [listed] = await node.json<Array<Listed>>("/system/certificates")
    return listed !== undefined && listed.status !== "pending" && !listed.ordering && listed
  })

const observed = [await settled()]
for (otherStatus of [404, undefined]) {
  await shoal(["cert", "renew", "admin.test", "--server", node.http])
  observed.push(await settled())
}
process.stdout.write(JSON.stringify(observed))
