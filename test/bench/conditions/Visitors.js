/** Scenarios for slow and infrequent visitors. */
import { once } from "node:events"
import * as Fs from "node:fs"
import * as Http from "node:http"
import * as Tls from "node:tls"
import * as Goal from "../Goal.ts"
import {
  address,
  call,
  cluster,
  deploy,
  direct,
  exec,
  link,
  logOf,
  makeApp,
  memory,
  metrics,
  nginx,
  nodes,
  paced,
  percentile,
  perNode,
  range,
  scratch,
  seconds,
  shoal,
  sleep,
  start,
  summary
} from "./Rig.js"

const outcome = ({ bytes, ms, status, text }) =>
  `${status} after ${seconds(ms)}, ${bytes} bytes${status === 200 ? "" : ` ${text.slice(0, 200)}`}`

/** Starts a node, and with `forwarded=1` a second one for visitors to use. Apps always run on node 1. */
const site = async (options) => {
  const entry = options.forwarded ? 2 : 1
  await cluster(options, entry)
  await nginx(entry, `${address(1)}:3000`)
  const publish = async (name, path, ...flags) => {
    await deploy(name, path, ...flags, ...options.forwarded && name !== "site" ? ["--single-instance"] : [])
    for (let i = 0; i < 100 && (await call(entry, name)).status !== 200; i++) await sleep(100)
  }
  return { entry, publish }
}

/** A phone with a 1 Mbit/s uplink posts a photo to an app with default settings. Passes if the uploads succeed. */
export const phone = async (options) => {
  const { entry, publish } = await site(options)
  const [app, size] = [makeApp("app"), options.mb ?? 5]
  await Promise.all([publish("app", app), direct(1, app)])
  const cases = [["shoal", "app", 80, size, 1], ["nginx", "app", 8000, size, 1]]
  if (options.all) {
    await publish("large", app, "--body", "50MiB")
    cases.push(["shoal --body 50MiB", "large", 80, 20, 3], ["nginx", "app", 8000, 20, 3])
  }
  const results = await Promise.all(cases.map(async ([label, name, port, mb, mbit], i) => {
    link(entry, 20 + i, { rtt: 100, mbit })
    const result = await call(entry, name, { port, from: 20 + i, body: Buffer.alloc(mb * 1e6) })
    console.log(`${label}, ${mb} MB at ${mbit} Mbit/s: ${outcome(result)}`)
    return result.status === 200 && result.text === String(mb * 1e6)
  }))
  return !results.includes(false)
}

/** A phone downloads `mb` megabytes at 1 Mbit/s from an app, an app with a timeout of its own, a handler and a static
 * site. Passes if every download is complete. */
export const downloads = async (options) => {
  const { mb = 6, timeout = 35 } = options
  const { entry, publish } = await site(options)
  const app = makeApp("app")
  const handler = `export default ({ url }) => new Response(new Uint8Array(url.includes("kb") ? ${mb}e6 : 1))`
  Fs.writeFileSync(`${scratch}/handler.mjs`, handler)
  Fs.mkdirSync(`${scratch}/site`)
  Fs.writeFileSync(`${scratch}/site/index.html`, "<p>Hello</p>")
  Fs.writeFileSync(`${scratch}/site/video.mp4`, Buffer.alloc(mb * 1e6))
  await Promise.all([publish("app", app), publish("timed", app, "--timeout", `${timeout}s`), direct(1, app)])
  await Promise.all([publish("handler", `${scratch}/handler.mjs`), publish("site", `${scratch}/site`)])
  const results = await Promise.all(["app", "timed", "handler", "site", "nginx"].map(async (name, i) => {
    link(entry, 20 + i, { rtt: 100, mbit: 1 })
    const path = name === "site" ? "/video.mp4" : `/download?kb=${mb * 1000}`
    const result = await call(entry, name, { path, port: name === "nginx" ? 8000 : 80, from: 20 + i })
    console.log(`${name}: ${outcome({ ...result, text: "" })}`)
    return result.status === 200 && result.bytes === mb * 1e6
  }))
  return !results.includes(false)
}

/** `clients` slow visitors download or upload (`upload=1`) at once, while one fast visitor browses. Passes if all are
 * served by one instance, although there are more of them than it has slots. */
export const slow = async (options) => {
  const { clients = 230, kb = 2000, rate = 0.8 } = options
  const { entry, publish } = await site(options)
  const app = makeApp("app")
  await Promise.all([publish("app", app), direct(1, app)])
  for (const i of range(clients)) link(entry, 20 + i % 230, { rtt: 100, mbit: rate })
  const request = options.upload ? { body: Buffer.alloc(kb * 1000) } : { path: `/download?kb=${kb}` }
  const medians = {}
  let passes = true
  for (const [label, port] of [["nginx", 8000], ["shoal", 80]]) {
    const pending = paced(50, clients * 20, (i) => call(entry, "app", { ...request, port, from: 20 + i % 230 }))
    await sleep(clients * 20 + 1000)
    const fast = await paced(5, 5000, () => call(entry, "app", { port }))
    const [instances, buffered] = [(await metrics(1))("shoal_gateway_instances"), await bufferedMb(entry)]
    console.log(`${label}: ${instances} instances, ${buffered} MB buffered, ${memory(entry)}`)
    const results = await pending
    console.log(`  fast visitor ${summary(fast)}\n  slow visitors ${summary(results)}`)
    passes &&= instances === 1 && [...fast, ...results].every(({ status }) => status === 200)
    medians[label] = percentile(fast, 0.5)
  }
  Goal.report("the fast visitor's median is at most 50 ms above that of nginx", medians.shoal <= medians.nginx + 50)
  return passes
}

const bufferedMb = async (n) => ((await metrics(n))("shoal_gateway_buffered_bytes") / 1e6).toFixed(1)

/** `clients` visitors upload one byte per second. Passes if another visitor is served meanwhile, and they all get a
 * 408. */
export const trickle = async (options) => {
  const { entry, publish } = await site(options)
  await publish("app", makeApp("app"))
  console.log(`before: ${memory(entry)}`)
  const pending = paced(200, (options.clients ?? 1000) * 5, (i) =>
    new Promise((done) => {
      const began = performance.now()
      const headers = { host: "app.test", ...i % 2 === 0 ? { "content-length": 1e6 } : {} }
      const request = Http.request({ host: address(entry), method: "POST", headers, agent: false })
      const timer = setInterval(() => request.write("x"), 1000)
      const end = (status) => {
        clearInterval(timer)
        request.destroy()
        done({ status, ms: performance.now() - began })
      }
      request.on("response", ({ statusCode }) => end(statusCode)).on("error", ({ code }) => end(code)).write("x")
    }))
  const fast = await paced(2, 50_000, () => call(entry, "app", { body: "{}" }))
  console.log(`during: ${memory(entry)}, ${await bufferedMb(entry)} MB buffered; fast visitor ${summary(fast)}`)
  const results = await pending
  console.log(`trickling visitors ${summary(results)}`)
  console.log((await shoal(1, "logs", "--requests", "--status", "4xx", "--tail", "1")).text.split("\n").at(-1))
  return fast.every(({ status }) => status === 200) && results.every(({ status }) => status === 408)
}

const wsgi = `
def app(environ, start_response):
    size = len(environ["wsgi.input"].read(int(environ.get("CONTENT_LENGTH") or 0)))
    body = bytes(8_000_000) if environ["PATH_INFO"] == "/download" else str(size).encode()
    start_response("200 OK", [("Content-Length", str(len(body)))])
    return [body]

if __name__ == "__main__":
    import os, wsgiref.simple_server as s
    s.WSGIServer.request_queue_size = 256
    s.make_server("0.0.0.0", int(os.environ["PORT"]), app).serve_forever()
`

/** One phone uploads 2 MB to a Python server that handles one request at a time, as Gunicorn's default worker does.
 * With `all=1`, it then downloads 8 MB. Set GUNICORN to a directory that has the package to use Gunicorn itself. Passes
 * if other visitors do not wait. */
export const blocking = async (options) => {
  const { entry, publish } = await site(options)
  const app = `${scratch}/python`
  Fs.mkdirSync(app)
  if (process.env.GUNICORN) Fs.cpSync(process.env.GUNICORN, app, { recursive: true })
  const command = `/usr/bin/python3 ${process.env.GUNICORN ? "-m gunicorn --bind 0.0.0.0:$PORT main:app" : "main.py"}`
  Fs.writeFileSync(`${app}/main.py`, wsgi)
  Fs.writeFileSync(`${app}/Procfile`, `web: ${command}\n`)
  await publish("app", app)
  start(1, "direct", ["sh", "-c", command], { cwd: app, env: { PORT: "3000" } })
  for (let i = 0; i < 100 && (await call(entry, "app", { port: 8000 })).status !== 200; i++) await sleep(300)
  const cases = { upload: [{ body: Buffer.alloc(2e6) }, 1], download: [{ path: "/download" }, 4] }
  let passes = true
  for (const [kind, [request, mbit]] of Object.entries(cases).slice(0, options.all ? 2 : 1)) {
    link(entry, 20, { rtt: 100, mbit })
    for (const [label, port] of [["nginx", 8000], ["shoal", 80]]) {
      const pending = call(entry, "app", { ...request, port, from: 20 })
      await sleep(1000)
      const others = await paced(2, 14_000, () => call(entry, "app", { port }))
      const result = await pending
      console.log(`${label}: ${kind} ${outcome(result)}; other visitors ${summary(others)}`)
      passes &&= [result, ...others].every(({ status }) => status === 200) && percentile(others, 1) < 2000
    }
  }
  return passes
}

/** The first visit through each node after an app has stopped. Pass `idle=300` to wait for the default timeout. */
export const rare = async (options) => {
  const { files = 10_000, idle = 5, mb = 100 } = options
  await cluster(options)
  const app = makeApp("app", { files, mb })
  const home = await deploy("app", app, ...idle === 300 ? [] : ["--idle", `${idle}s`])
  await sleep(idle * 1000 + 15_000)
  for (const n of [home, ...nodes.filter((each) => each !== home), home % 3 + 1]) {
    const before = await perNode("shoal_gateway_instances")
    const result = await call(n, "app")
    console.log(
      `instances ${before.join("/")}, deployed on n${home}, visit via n${n}: ${outcome(result)}, ran on n${
        result.instance?.[0]
      }`
    )
    await sleep(idle * 1000 + 10_000)
  }
  const began = performance.now()
  await direct(1, app)
  console.log(`starting the app directly: ${seconds(performance.now() - began)}`)
  console.log(`cp -r of the app: ${seconds((await exec(1, ["cp", "-r", app, `${scratch}/copy`])).ms)}`)
}

/** Compression, what the logs and metrics say about failed requests, and 2,000 idle HTTPS connections. */
export const edge = async (options) => {
  await cluster(options, 1)
  await deploy("app", makeApp("app"))
  for (const encoding of ["identity", "gzip", "gzip, deflate, br, zstd"]) {
    const { bytes, headers } = await call(1, "app", { path: "/page", headers: { "accept-encoding": encoding } })
    console.log(`${encoding}: ${bytes} bytes, ${headers["content-encoding"]}`)
  }
  const logged = logOf(1).length
  const failures = await Promise.all([
    call(1, "app", { path: "/fail?marker" }),
    call(1, "app", { path: "/marker", body: Buffer.alloc(7e6) }),
    call(1, "app", { path: "/marker?wait=40000" }),
    call(1, "unknown", { path: "/marker" })
  ])
  console.log(`statuses ${failures.map(({ status }) => status)}; the node logged:\n${logOf(1).slice(logged)}`)
  await sleep(1000)
  console.log(`shoal logs --requests:\n${(await shoal(1, "logs", "--requests")).text}`)
  console.log(
    (await exec(1, [
      "sh",
      "-c",
      "curl -s --noproxy '*' http://127.0.0.1:8080/metrics | grep -E '^shoal_(gateway_calls|gateway_responses|gateway_rejected|public_req|function)'"
    ])).out
  )
  await exec(1, [
    "openssl",
    "req",
    "-x509",
    "-newkey",
    "ec",
    "-pkeyopt",
    "ec_paramgen_curve:P-256",
    "-nodes",
    "-subj",
    "/CN=app.test",
    "-addext",
    "subjectAltName=DNS:app.test",
    "-keyout",
    `${scratch}/key.pem`,
    "-out",
    `${scratch}/cert.pem`
  ])
  await shoal(1, "cert", "add", `${scratch}/cert.pem`, `${scratch}/key.pem`)
  const ca = Fs.readFileSync(`${scratch}/cert.pem`)
  console.log(`no connections: ${memory(1)}`)
  const sockets = await paced(50, 40_000, async () => {
    const socket = Tls.connect({ host: address(1), port: 443, servername: "app.test", ca }).on("error", () => {})
    socket.write("GET / HTTP/1.1\r\nHost: app.test\r\n\r\n")
    await once(socket, "data")
    return socket
  })
  await sleep(20_000)
  console.log(`${sockets.filter(({ destroyed }) => !destroyed).length} idle HTTPS connections: ${memory(1)}`)
}
