/** Starts the contestants: a Shoal cluster, or nginx or Caddy in front of the same servers. */
import { execFileSync, spawn } from "node:child_process"
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"
import * as TestCertificates from "../../platform/certificates/TestCertificates.ts"
import * as Site from "../../system/e2e/Site.ts"
import { call, freePort } from "../../system/hosting/Calls.ts"
import { waitUntil } from "../../tools/Waiting.ts"
import type { Target } from "./Workloads.ts"

export type Server = "worker" | "app" | "command" | "go"
export type Route = keyof Site.Routes

export interface Contestant {
  readonly name: string
  /** The roots of the process trees whose CPU time counts, including the servers. */
  readonly pids: ReadonlyArray<number>
  readonly target: (server: Server, route: Route) => Target
}

export interface Context {
  readonly stack: AsyncDisposableStack
  readonly folder: string
  readonly servers: ReadonlyArray<Server>
}

const app = Path.join(import.meta.dirname, "app/index.cjs")

/** Writes a deployable directory for each server, and a certificate for the proxies. */
export const prepare = ({ folder, servers }: Context): void => {
  const write = (path: string, content: string | Buffer) => {
    Fs.mkdirSync(Path.dirname(Path.join(folder, path)), { recursive: true })
    Fs.writeFileSync(Path.join(folder, path), content)
  }
  write("worker/index.mjs", `export default () => new Response("hello")`)
  for (const name of ["app", "command"]) write(`${name}/index.js`, Fs.readFileSync(app))
  for (const name of ["app", "command"]) write(`${name}/package.json`, "{}")
  write("command/function.json", JSON.stringify({ command: [process.execPath, "index.js"] }))
  write("go/function.json", JSON.stringify({ command: ["./server"] }))
  const source = Path.join(import.meta.dirname, "go/main.go")
  if (servers.includes("go")) execFileSync("go", ["build", "-o", Path.join(folder, "go/server"), source])
  const { chain, key } = TestCertificates.create(["tls.proxy.test"])
  write("chain.pem", chain)
  write("key.pem", key)
}

export const shoal = async (
  { folder, servers, stack }: Context,
  name: string,
  entry: string,
  env: Readonly<Record<string, string>> = {}
): Promise<Contestant> => {
  const { cluster, deploySingle } = await Site.start(2, { entry, env, hosts: servers.map(Site.tlsHost) })
  stack.defer(() => cluster.stop())
  const routes = new Map<Server, Site.Routes>()
  for (const server of servers) {
    routes.set(server, await deploySingle(server, Path.join(folder, server, server === "worker" ? "index.mjs" : "")))
  }
  return {
    name,
    pids: cluster.nodes.flatMap((node) => node.process.pid ?? []),
    target: (server, route) => ({ host: `${server}.test`, plain: 0, tls: 0, ...routes.get(server)?.[route] })
  }
}

const launch = async ({ folder, stack }: Context, port: number, command: string, ...args: ReadonlyArray<string>) => {
  const env = { PATH: process.env["PATH"], HOME: folder, PORT: String(port) }
  const child = spawn(command, args, { env, stdio: ["ignore", "ignore", "pipe"] })
  let log = ""
  child.stderr.on("data", (text) => log = (log + text).slice(-2000))
  stack.defer(() => void child.kill("SIGKILL"))
  await waitUntil(
    `${command} to listen`,
    async () => child.exitCode !== null || (await call(`http://127.0.0.1:${port}`)).status !== 0
  )
  if (child.exitCode !== null) throw new Error(`${command} exited: ${log}`)
  return child.pid ?? 0
}

interface Hop extends Site.Ports {
  readonly to: number
}

const nginxConfig = (
  folder: string,
  hops: ReadonlyArray<Hop>
): string => `daemon off; error_log stderr; master_process off; pid ${folder}/nginx.pid; events { worker_connections 8192; multi_accept on; }
http {
  access_log off; keepalive_requests 10000000; client_max_body_size 0;
  ssl_certificate ${folder}/chain.pem; ssl_certificate_key ${folder}/key.pem; ssl_protocols TLSv1.3;
  ${["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map((use) => `${use}_temp_path ${folder}/${use};`).join(" ")}
  map $http_upgrade $upgrading { default upgrade; "" ""; }
  proxy_http_version 1.1; proxy_buffering off; proxy_buffer_size 64k; proxy_buffers 8 64k;
  proxy_request_buffering off; client_body_buffer_size 64k;
  proxy_set_header Host $host; proxy_set_header X-Forwarded-For $remote_addr;
  proxy_set_header Upgrade $http_upgrade; proxy_set_header Connection $upgrading;
  ${
    hops.map(({ plain, tls, to }) => `
  upstream u${plain} { server 127.0.0.1:${to}; keepalive 128; keepalive_requests 10000000; }
  server { listen 127.0.0.1:${plain}; listen 127.0.0.1:${tls} ssl http2; location / { proxy_pass http://u${plain}; } }`)
      .join("")
  }
}`

/** Caddy uses the given certificate and never contacts a CA. */
const caddyConfig = (folder: string, hops: ReadonlyArray<Hop>): string =>
  ["{\nadmin off\nauto_https off\nocsp_stapling off\n}"].concat(hops.flatMap(({ plain, tls, to }) => {
    const proxy =
      `bind 127.0.0.1\nreverse_proxy 127.0.0.1:${to} {\ntransport http {\nkeepalive_idle_conns_per_host 128\n}\n}`
    const certificate = `tls ${folder}/chain.pem ${folder}/key.pem`
    return [`http://:${plain} {\n${proxy}\n}`, `https://tls.proxy.test:${tls} {\n${certificate}\n${proxy}\n}`]
  })).join("\n")

/** Starts a proxy with its own servers. A forwarded call passes through the proxy twice, without encryption. */
export const proxy = async (context: Context, name: "nginx" | "Caddy"): Promise<Contestant> => {
  const { folder, servers } = context
  const pids: Array<number> = []
  const serve = async (command: string, ...args: ReadonlyArray<string>) => {
    const to = await freePort()
    pids.push(await launch(context, to, command, ...args))
    const local = { plain: await freePort(), tls: await freePort(), to }
    return { local, forwarded: { plain: await freePort(), tls: await freePort(), to: local.plain } }
  }
  const node = await serve(process.execPath, app)
  const go = servers.includes("go") ? await serve(Path.join(folder, "go/server")) : undefined
  const hops = [...Object.values(node), ...Object.values(go ?? {})]
  const file = Path.join(folder, `${name}.conf`)
  Fs.writeFileSync(file, (name === "nginx" ? nginxConfig : caddyConfig)(folder, hops))
  const args = name === "nginx" ? ["-c", file, "-e", "stderr"] : ["run", "--adapter=caddyfile", "--config", file]
  pids.push(await launch(context, node.local.plain, name.toLowerCase(), ...args))
  return { name, pids, target: (server, route) => ({ host: "proxy.test", ...(server === "go" && go || node)[route] }) }
}
