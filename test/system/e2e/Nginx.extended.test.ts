/** Sends the same requests through Shoal and through nginx to the same servers, and accounts for every difference.
 * Requires `nginx`, `gunicorn`, `uvicorn`, `php`, `go` and `curl`. */
import { afterAll, beforeAll, expect, it } from "@effect/vitest"
import { type ChildProcess, execFile, execFileSync, spawn } from "node:child_process"
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"
import * as Zlib from "node:zlib"
import { waitUntil } from "../../tools/Waiting.ts"
import { call, freePort } from "../hosting/Calls.ts"
import * as Bodies from "./Bodies.ts"
import * as Site from "./Site.ts"

const servers = {
  gunicorn: ["python", "gunicorn --bind 127.0.0.1:$PORT main:wsgi"],
  uvicorn: ["python", "uvicorn --port $PORT --lifespan off main:asgi"],
  php: ["php", "php -d post_max_size=0 -S 127.0.0.1:$PORT index.php"],
  go: ["go", "./server"],
  node: ["node", `${process.execPath} index.mjs`],
  faulty: ["faulty", `${process.execPath} index.mjs`]
} as const
type Server = keyof typeof servers

/** A path, followed by arguments for curl. */
type Request = readonly [string, ...ReadonlyArray<string>]

const chunked = ["-H", "Transfer-Encoding: chunked"]
const upload = ["--data-binary", "@upload", "-H", "Content-Type: application/octet-stream"]

const requests: Record<string, Request> = {
  "a query string": ["/a/b?c=%2F&d=e+f"],
  "an encoded path": ["/a%20b/%C3%A9"],
  "dots and slashes": ["/a//b/../c", "--path-as-is"],
  HEAD: ["/large", "--head", "-o", "/dev/null"],
  DELETE: ["/", "-X", "DELETE"],
  OPTIONS: ["/", "-X", "OPTIONS"],
  TRACE: ["/", "-X", "TRACE"],
  "HTTP/1.0": ["/stream", "--http1.0"],
  "a cookie": ["/", "-H", "Cookie: a=1; b=2"],
  "a repeated header": ["/", "-H", "X-Test: 1", "-H", "X-Test: 2"],
  "a header that Connection names": ["/", "-H", "Connection: X-Test", "-H", "X-Test: 1"],
  "a form": ["/", "-d", "a=1&b=2"],
  "a chunked form": ["/", "-d", "a=1&b=2", ...chunked],
  "an empty chunked body": ["/", "-d", "", ...chunked],
  "a GET with a body": ["/", "-X", "GET", "-d", "a=1"],
  "a large upload": ["/", ...upload],
  "a slow chunked form": ["/", "--data-binary", "@upload", "--limit-rate", "3M", ...chunked],
  "an upload that expects 100": ["/", ...upload, "-H", "Expect: 100-continue"],
  "an unknown expectation": ["/", "-H", "Expect: nothing"],
  "a body over the limit": ["/", "-d", "a", "-H", "Content-Length: 7000000"],
  "an early response": ["/early", ...upload],
  "two cookies": ["/cookies"],
  "a redirect": ["/redirect"],
  "no content": ["/empty"],
  "a large response": ["/large"],
  "a streamed response": ["/stream"],
  "a response shorter than its length": ["/short"],
  "a stream that breaks": ["/broken"]
}

const ok = "HTTP/1.1 200 OK\r\nConnection: close\r\n"
const send = (end: string, text: string, ...args: ReadonlyArray<string>): Request => [
  `/${end}?${new URLSearchParams({ send: text })}`,
  ...args
]

const faults: Record<string, Request> = {
  "a close before the response": send("close", ""),
  "a reset before the response": send("reset", ""),
  "a close within the head": send("close", `${ok}Content-Le`),
  "a close within a length": send("close", `${ok}Content-Length: 9\r\n\r\npart`),
  "a reset within a length": send("reset", `${ok}Content-Length: 9\r\n\r\npart`),
  "a close between chunks": send("close", `${ok}Transfer-Encoding: chunked\r\n\r\n4\r\npart\r\n`),
  "a close between chunks, for HTTP/1.0": send("close", `${ok}Transfer-Encoding: chunked\r\n\r\n4\r\npart\r\n`, "-0"),
  "an invalid chunk": send("close", `${ok}Transfer-Encoding: chunked\r\n\r\n4\r\npart\r\nxyz\r\n`),
  "a close that ends the body": send("close", `${ok}\r\nwhole`),
  "a reset that ends the body": send("reset", `${ok}\r\npart`),
  "a reset after the body": send("reset", `${ok}Content-Length: 5\r\n\r\nwhole`),
  "bytes after the body": send("close", `${ok}Content-Length: 5\r\n\r\nwhole and more`),
  "two lengths": send("close", `${ok}Content-Length: 5\r\nContent-Length: 4\r\n\r\nwhole`),
  "bare line feeds": send("close", "HTTP/1.0 200 OK\nContent-Length: 5\n\nwhole"),
  "a response to an upload, then a reset": send("reset", `${ok}Content-Length: 5\r\n\r\nwhole`, ...upload)
}

/** The faults after which a client must not believe that it has the whole response. */
const incomplete = /shorter|breaks|before|within|between|invalid|reset that|two lengths/

/** Each difference, with Shoal's outcome and the reason. */
const differences: ReadonlyArray<readonly [cases: RegExp, outcome: RegExp, reason: string]> = [
  [/^node: a slow chunked form/, /^200 POST\|\/\|{5}4194304\|442146232$/, "A Node.js app gets the body as it arrives"],
  [/dots and slashes/, /^200 GET\|\/a\/\/c\|/, "Shoal resolves dot segments, so an app sees the path that was routed"],
  [/a repeated header/, /\|1, 2\|/, "Shoal joins repeated fields, while nginx leaves that to the server"],
  [/Connection names/, /^200 GET\|\/\|{5}0\|0$/, "Shoal drops the field, as RFC 9110 7.6.1 requires"],
  [/an unknown expectation/, /^417 from the proxy$/, "Shoal refuses it, as RFC 9110 10.1.1 allows"],
  [/an early response/, /^401 refused$/, "nginx may lose the response when its next write fails"],
  [/between chunks, for HTTP\/1.0/, /^failed$/, "Shoal resets the connection, while nginx's close looks complete"],
  [/two lengths/, /^failed$/, "Shoal refuses conflicting lengths, while nginx uses the last"]
]

let nodes: Site.Site
const children: Array<ChildProcess> = []
const ports = new Map<Server, Site.Routes & { readonly nginx: number }>()

const launch = async (port: number, command: string, cwd: string): Promise<void> => {
  const env = { PATH: `${process.env["PATH"]}:/usr/sbin`, PORT: String(port) }
  children.push(spawn("sh", ["-c", `exec ${command}`], { cwd, env, stdio: "ignore" }))
  await waitUntil(`${command} to listen`, async () => (await call(`http://127.0.0.1:${port}`)).status !== 0)
}

beforeAll(async () => {
  const { cluster: { folder }, deploySingle } = nodes = await Site.start(2)
  const [nginx, sites] = [await freePort(), Array.of<string>()]
  Fs.writeFileSync(Path.join(folder, "upload"), Bodies.pattern)
  for (const [name, [source, command]] of Object.entries(servers)) {
    const [directory, port] = [Path.join(folder, name), await freePort()]
    Fs.cpSync(Path.join(import.meta.dirname, "servers", source), directory, { recursive: true })
    if (name === "go") execFileSync("go", ["build", "-o", "server", "main.go"], { cwd: directory })
    const settings = name === "node" ? { runtime: "process" } : { command: ["sh", "-c", `exec ${command}`] }
    Fs.writeFileSync(Path.join(directory, "function.json"), JSON.stringify(settings))
    ports.set(name as Server, { ...await deploySingle(name, directory, ["--startup-timeout=2m"]), nginx })
    await launch(port, command, directory)
    sites.push(`server { listen 127.0.0.1:${nginx}; server_name ${name}.test;
      location / { proxy_pass http://127.0.0.1:${port}; proxy_http_version 1.1; proxy_set_header Host $host; } }`)
  }
  const temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map((use) => `${use}_temp_path ${use};`)
  Fs.writeFileSync(
    Path.join(folder, "nginx.conf"),
    `daemon off; master_process off; pid nginx.pid; events {}
    http { access_log off; client_max_body_size 6m; ${[...temporary, ...sites].join("\n")} }`
  )
  await launch(nginx, `nginx -e stderr -p ${folder} -c nginx.conf`, folder)
})

afterAll(async () => {
  for (const child of children) child.kill()
  await nodes?.cluster.stop()
})

/** Describes what a client sees. Each proxy has error pages of its own, so only their status counts. */
const outcomeOf = (server: Server, port: number, [path, ...args]: Request): Promise<string> =>
  new Promise((done) => {
    const format = "%{stderr}%{http_code}\n%{header_json}"
    const flags = ["-s", "--noproxy", "*", "-m", "60", "-H", `Host: ${server}.test`, "-w", format, ...args]
    const options = { cwd: nodes.cluster.folder, maxBuffer: 1 << 24 }
    execFile("curl", [...flags, `http://127.0.0.1:${port}${path}`], options, (error, body, report) => {
      const { location = [], "set-cookie": cookies = [] } = JSON.parse(report.slice(4))
      const status = report.slice(0, 3)
      if (error !== null) return done(error.code === 28 ? "timed out" : "failed")
      if (/"callId"|<center>nginx/.test(body)) return done(status >= "500" ? "failed" : `${status} from the proxy`)
      const content = body.length > 200 ? `${body.length} bytes, CRC ${Zlib.crc32(body)}` : body
      done([status, ...location, ...cookies, content].join(" "))
    })
  })

it.each(Object.keys(servers) as Array<Server>)("treats %s as nginx does, or for a stated reason", async (server) => {
  const { forwarded, local, nginx } = ports.get(server) ?? expect.unreachable()
  const problems: Array<string> = []
  for (const [name, request] of Object.entries(server === "faulty" ? faults : requests)) {
    // PHP's server ends every response by closing the connection, so it cannot signal a broken stream.
    if (server === "php" && name === "a stream that breaks") continue
    const [, outcome, reason] = differences.find(([cases]) => cases.test(`${server}: ${name}`)) ?? []
    const control = await outcomeOf(server, nginx, request)
    for (const [route, { plain }] of Object.entries({ local, forwarded })) {
      const own = await outcomeOf(server, plain, request)
      const isExpected = incomplete.test(name) && own !== "failed" ? false : outcome?.test(own) ?? own === control
      if (!isExpected) problems.push(`${name}, ${route}: "${own}", but nginx: "${control}" ${reason ?? ""}`)
    }
  }
  expect(problems).toEqual([])
})
