/** Compares a function behind `--public-tls` with a bare `node:http` server behind Caddy. Requires `caddy`, and
 * `h2load`, which unlike `wrk` supports SNI and HTTP/2. */
import { execFile, spawn } from "node:child_process"
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"
import { promisify } from "node:util"
import * as Site from "../../system/e2e/Site.ts"
import { call, freePort } from "../../system/hosting/Calls.ts"
import { waitUntil } from "../../tools/Waiting.ts"
import type { Row } from "../Row.ts"
import { type Benchmark, compare, type Side } from "./Comparison.ts"

const host = "shop.site.test"
const functions = Path.resolve(import.meta.dirname, "../functions")

/** Both modes keep 32 requests in flight. */
const modes = { "HTTP/1.1": ["--h1", "-c32"], "HTTP/2": ["-c4", "-m8"] }

const side = (name: string, port: number, flags: ReadonlyArray<string>): Side => {
  const url = `https://${host}:${port}/`
  const measure = async (seconds: number): Promise<number> => {
    const { stdout } = await promisify(execFile)("h2load", [
      ...flags,
      `-D${seconds}`,
      `--connect-to=127.0.0.1:${port}`,
      url
    ])
    const rate = Number(/([\d.]+) req\/s/.exec(stdout)?.[1])
    if (rate > 0 && stdout.includes(" 0 failed, 0 errored") && stdout.includes(" 0 3xx, 0 4xx, 0 5xx")) return rate
    throw new Error(`requests to ${name} failed:\n${stdout}`)
  }
  return { name, url, host, measure }
}

/** Caddy uses the given certificate and never contacts a CA. It keeps enough idle connections for every request. */
const caddyfile = (port: number, upstream: number, files: { readonly chain: string; readonly key: string }) => `{
  admin off
  auto_https off
  ocsp_stapling off
}
https://${host}:${port} {
  bind 127.0.0.1
  tls ${files.chain} ${files.key}
  reverse_proxy 127.0.0.1:${upstream} {
    transport http {
      keepalive_idle_conns_per_host 64
    }
  }
}
`

export const run: Benchmark = async (settings) => {
  await using stack = new AsyncDisposableStack()
  const { cluster, deployCode, files } = await Site.start(1, { hosts: [host] })
  stack.defer(() => cluster.stop())
  await deployCode("shop", Fs.readFileSync(`${functions}/hello.js`, "utf8"))
  const { tls: tlsPort } = await Site.portsOf(cluster.node("n1"))
  const start = async (port: number, command: string, args: ReadonlyArray<string>) => {
    const child = spawn(command, args, { env: { PATH: process.env["PATH"], HOME: cluster.folder }, stdio: "ignore" })
    stack.defer(() => void child.kill("SIGKILL"))
    await waitUntil(`${command} to listen`, async () => (await call(`http://127.0.0.1:${port}`)).status !== 0)
  }
  const barePort = await freePort()
  await start(barePort, process.execPath, [`${functions}/BareMain.js`, String(barePort)])
  const caddyPort = await freePort()
  const config = Path.join(cluster.folder, "Caddyfile")
  Fs.writeFileSync(config, caddyfile(caddyPort, barePort, files))
  await start(caddyPort, "caddy", ["run", "--config", config])
  const rows: Array<Row> = []
  for (const [mode, flags] of Object.entries(modes)) {
    const control = side("Caddy and node:http", caddyPort, flags)
    rows.push(await compare(side(`HTTPS, ${mode}`, tlsPort, flags), control, settings))
  }
  return rows
}
