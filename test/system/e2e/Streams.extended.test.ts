/** Compares long requests through isolated nodes with nginx and Caddy in front of the same servers, and runs commands
 * on those nodes. Requires `nginx`, `caddy`, `python3`, `script` and bubblewrap. */
import { afterAll, beforeAll, expect, it } from "@effect/vitest"
import { type ChildProcess, execFile, spawn } from "node:child_process"
import { once } from "node:events"
import * as Fs from "node:fs"
import * as Http from "node:http"
import * as Path from "node:path"
import process from "node:process"
import { setTimeout as sleep } from "node:timers/promises"
import { promisify } from "node:util"
import * as Nodes from "../../runtime/gateway/Nodes.ts"
import { bundled } from "../../tools/Command.ts"
import { waitUntil } from "../../tools/Waiting.ts"
import { call, freePort } from "../hosting/Calls.ts"

import * as Site from "./Site.ts"
import * as Tus from "./Tus.ts"

const servers = { node: `${process.execPath} index.mjs`, python: "python3 main.py" }
type Server = keyof typeof servers
const names = Object.keys(servers) as Array<Server>

let nodes: Site.Site
const children: Array<ChildProcess> = []
const ports = new Map<Server, Readonly<Record<"local" | "forwarded" | "nginx" | "caddy", number>>>()
const portsOf = (server: Server) => ports.get(server) ?? expect.unreachable()

const launch = async (port: number, command: string, cwd: string): Promise<void> => {
  const env = { PATH: `${process.env["PATH"]}:/usr/sbin`, PORT: String(port), HOME: cwd }
  children.push(spawn("sh", ["-c", `exec ${command}`], { cwd, env, stdio: "ignore" }))
  await waitUntil(`${command} to listen`, async () => (await call(`http://127.0.0.1:${port}`)).status !== 0)
}

const deploy = (name: Server, ...flags: ReadonlyArray<string>) =>
  nodes.deploySingle(name, Path.join(nodes.cluster.folder, name), ["--startup-timeout=2m", "--volume=data", ...flags])

beforeAll(async () => {
  const { cluster: { folder } } = nodes = await Site.start(2, { env: { SHOAL_ISOLATION: "required" } })
  await Promise.all(names.map(async (name) => {
    const directory = Path.join(folder, name)
    const [port, nginx, caddy] = [await freePort(), await freePort(), await freePort()]
    Fs.cpSync(Path.join(import.meta.dirname, "servers", `streams-${name}`), directory, { recursive: true })
    const settings = name === "node" ? { runtime: "process" } : { command: servers[name].split(" ") }
    Fs.writeFileSync(Path.join(directory, "function.json"), JSON.stringify(settings))
    const { forwarded, local } = await deploy(name)
    ports.set(name, { local: local.plain, forwarded: forwarded.plain, nginx, caddy })
    await launch(port, servers[name], directory)
    const own = Fs.mkdtempSync(Path.join(folder, "proxies-"))
    const temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map((use) => `${use}_temp_path ${use};`)
    Fs.writeFileSync(
      Path.join(own, "nginx.conf"),
      `daemon off; master_process off; pid nginx.pid; events {}
      http { access_log off; client_max_body_size 6m; ${temporary.join(" ")}
        server { listen 127.0.0.1:${nginx}; location / { proxy_pass http://127.0.0.1:${port}; proxy_http_version 1.1; } } }`
    )
    Fs.writeFileSync(
      Path.join(own, "Caddyfile"),
      `{\nadmin off\nauto_https off\n}\nhttp://:${caddy} {\nbind 127.0.0.1\nreverse_proxy 127.0.0.1:${port}\n}`
    )
    await launch(nginx, `nginx -e stderr -p ${own} -c nginx.conf`, own)
    await launch(caddy, "caddy run --config Caddyfile", own)
  }))
})

afterAll(async () => {
  for (const child of children) child.kill()
  await nodes?.cluster.stop()
})

const get = (server: Server, port: number, path: string) =>
  Nodes.call({ port }, path, { headers: { host: `${server}.test` } })

const describe = ({ cut, status, text }: Nodes.Answer): string => cut ? "cut off" : `${status} ${text}`

/** Runs a scenario through every proxy at once. */
const compare = async (server: Server, scenario: (port: number) => Promise<string>) =>
  Object.fromEntries(
    await Promise.all(Object.entries(portsOf(server)).map(async ([name, port]) => [name, await scenario(port)]))
  )

const everywhere = (outcome: string) => ({ local: outcome, forwarded: outcome, nginx: outcome, caddy: outcome })

it.concurrent.each(names)("carries the long polls, silent streams and tus uploads of %s", async (server) => {
  const [polls, streams, uploads] = await Promise.all([
    compare(server, (port) => get(server, port, "/poll/30").then(describe)),
    compare(server, (port) => get(server, port, "/events/63").then(describe)),
    compare(server, (port) => Tus.upload(port, `${server}.test`))
  ])
  expect(polls).toEqual(everywhere("200 nothing new"))
  // By default, nginx allows a minute of silence, and discards an incomplete request.
  expect(streams).toEqual({ ...everywhere("200 data: first\n\ndata: last\n\n"), nginx: "cut off" })
  expect(uploads).toEqual({ ...everywhere("finished"), nginx: "gave up" })
}, 240_000)

it("passes on hints and trailers, as Caddy does", async () => {
  const outcomes = await compare("node", async (port) => {
    const request = Http.get({
      port,
      host: "127.0.0.1",
      path: "/fields",
      headers: { host: "node.test", "sec-fetch-mode": "navigate" },
      agent: false
    })
    const statuses: Array<number> = []
    request.on("information", ({ statusCode }) => statuses.push(statusCode)).on("error", () => {})
    if (port === portsOf("node").nginx) return request.destroy() && "depends on the version"
    const [response] = await once(request, "response")
    await response.toArray()
    return `${statuses.join()} ${response.trailers["grpc-status"]}`
  })
  expect(outcomes).toEqual({ ...everywhere("103 0"), nginx: "depends on the version" })
})

it.each(names)("keeps serving %s during a deploy with streams open", async (server) => {
  const { forwarded, local } = portsOf(server)
  const streams = [local, forwarded].map((port) => get(server, port, "/events/600").then(describe))
  const polls = [local, forwarded].map((port) => get(server, port, "/poll/5").then(describe))
  const pages: Array<Promise<string>> = []
  let isDone = false
  const deployed = deploy(server, "--env=A=1").finally(() => isDone = true)
  for (; !isDone; await sleep(250)) {
    const stalled = sleep(15_000, "stalled", { ref: false })
    const port = pages.length % 2 === 0 ? local : forwarded
    pages.push(Promise.race([stalled, get(server, port, "/").then(({ status }) => String(status))]))
  }
  await deployed
  expect(new Set(await Promise.all(pages))).toEqual(new Set(["200"]))
  expect(await Promise.all([...streams, ...polls])).toEqual([
    "cut off",
    "cut off",
    "200 nothing new",
    "200 nothing new"
  ])
})

it("runs commands faithfully on the volume's node", async () => {
  const env = { ...process.env, ...nodes.env, SHOAL_SERVER: nodes.cluster.node("n2").http }
  const prelude = `shoal() { ${process.execPath} ${await bundled()} "$@"; }`
  const sh = (line: string) =>
    promisify(execFile)("sh", ["-c", `${prelude}; ${line}`], { cwd: nodes.cluster.folder, env })
  await sh("printf postgres://postgres:postgres@db/app | shoal secret set DB && shoal env set python --secret DB")
  const [masked, file, raw, unread, read, terminal] = await Promise.all([
    sh("shoal run python -- echo I like postgresql 2>&1"),
    sh("shoal run python -- echo I like postgresql > copy && cat copy"),
    sh("shoal run python --no-mask -- echo I like postgresql"),
    sh("printf 'a\\nb\\n' | shoal run python -- sleep 2"),
    sh("echo hi | shoal run python -- 'sleep 1; cat /dev/stdin'"),
    sh("shoal run python --tty -- locale charmap < /dev/null")
  ])
  expect(masked.stdout).toMatch(/I like \[secret\]ql\n[^]*--no-mask/)
  expect([file.stdout, raw.stdout, read.stdout]).toEqual(["I like postgresql\n", "I like postgresql\n", "hi\n"])
  expect(file.stderr).toContain("written to stdout unmasked")
  expect(raw.stderr + read.stderr).not.toContain("warning")
  expect(unread.stderr).toContain("--no-input")
  expect(terminal.stdout).toContain("UTF-8")
})
