/** Builds the network and the cluster, and sends requests. The calling process is in the visitors' namespace. */
import { execFile, execFileSync, spawn } from "node:child_process"
import { randomBytes } from "node:crypto"
import { once } from "node:events"
import * as Fs from "node:fs"
import * as Http from "node:http"
import * as Path from "node:path"
import { setTimeout as sleep } from "node:timers/promises"
import * as Programs from "../../tools/Programs.ts"

export { sleep }
export const { CGROUP: cgroup, CLI: cli, SCRATCH: scratch } = process.env
export const nodes = [1, 2, 3]
export const address = (n) => `10.77.0.${n}`
export const range = (length) => Array.from({ length }, (_, i) => i)
export const seconds = (ms) => `${(ms / 1000).toFixed(1)} s`
const sh = (script) => execFileSync("sh", ["-ec", script], { encoding: "utf8" })
const namespace = (n) => `${scratch}/net${n}`
const keyFile = `${scratch}/cluster.key`
let relay

/** Creates the hosts. Visitors use the addresses from 10 up, and have ideal links unless `link` changes them. */
export const network = async ({ congestion, mtu }) => {
  for (const n of nodes) sh(`touch ${namespace(n)}; unshare --net=${namespace(n)} true`)
  relay = spawn(`${scratch}/link`, ["/proc/self/ns/net", ...nodes.map(namespace)], {
    detached: true,
    stdio: ["pipe", "pipe", "inherit"]
  })
  await once(relay.stdout, "data")
  const setup = (hosts) =>
    `link set lo up\nlink set eth0 mtu ${mtu} txqueuelen 10000 up\n` +
    hosts.map((n) => `address add ${address(n)}/32 dev eth0\n`).join("") +
    `route add 10.77.0.0/24 dev eth0 src ${address(hosts[0])} congctl ${congestion}\n`
  execFileSync("ip", ["-batch", "-"], { input: setup(range(240).map((i) => i + 10)) })
  for (const n of nodes) execFileSync("nsenter", [`--net=${namespace(n)}`, "ip", "-batch", "-"], { input: setup([n]) })
}

/** Configures both directions of a link. `loss` is a percentage for each direction. */
export const link = (a, b, { jitter = 0, loss = 0, mbit = 0, rtt = 0 }) => {
  for (const [from, to] of [[a, b], [b, a]]) relay.stdin.write(`${from} ${to} ${rtt / 2} ${jitter} ${loss} ${mbit}\n`)
}

/** Links all nodes. With `far`, only that node has the delay and the loss, and the others are 2 ms apart. */
export const mesh = (options) => {
  for (const [a, b] of [[1, 2], [1, 3], [2, 3]]) {
    link(a, b, !options.far || a === options.far || b === options.far ? options : { rtt: 2, mbit: options.mbit })
  }
}

/** Runs a command on a host to completion. */
export const exec = (n, command, options = {}) =>
  new Promise((done) => {
    const began = performance.now()
    const settings = { maxBuffer: 2 ** 26, timeout: 600_000, ...options }
    execFile("nsenter", [`--net=${namespace(n)}`, ...command], settings, (error, out, err) =>
      done({ ok: !error, out, text: (out + err).trim(), ms: performance.now() - began }))
  })

/** Starts a server on a host, detached like a service. */
export const start = (n, name, command, { cwd, env } = {}) => {
  const log = Fs.openSync(`${scratch}/${name}.log`, "a")
  const enter = cgroup ? `echo $$ > ${cgroup}/n${n}/cgroup.procs; ` : ""
  return spawn("sh", ["-ec", `${enter}exec nsenter --net=${namespace(n)} "$@"`, "-", ...command], {
    cwd,
    detached: true,
    env: { ...process.env, ...env },
    stdio: ["ignore", log, log]
  })
}

export const shoal = (n, ...args) => exec(n, [process.execPath, cli, ...args, "--key-file", keyFile])
export const curl = async (n, ...args) => (await exec(n, ["curl", "-s", "--noproxy", "*", "-m", "20", ...args])).out
export const dataDir = (n) => `${scratch}/data${n}`
export const tokenOf = (n) => Fs.readFileSync(`${dataDir(n)}/admin-token`, "utf8").trim()
export const logOf = (n) => Fs.readFileSync(`${scratch}/n${n}.log`, "utf8")

/** Starts a node with the settings that `shoal machine add` gives it. */
export const up = async (n, { fsync, node = process.execPath, profile, uid } = {}) => {
  if (uid) {
    sh(`mkdir -p ${dataDir(n)}; chown ${uid} ${dataDir(n)} ${keyFile}; chmod 1777 ${scratch}`)
    await exec(n, ["sh", "-c", "echo 0 >/proc/sys/net/ipv4/ip_unprivileged_port_start"])
  }
  const at = (port) => `${address(n)}:${port}`
  const child = start(n, `n${n}`, [
    ...uid ? ["setpriv", `--reuid=${uid}`, `--regid=${uid}`, "--clear-groups"] : [],
    node,
    cli,
    "up",
    "--name",
    `n${n}`,
    "--bind",
    at(7946),
    "--rpc",
    at(7947),
    "--data",
    at(7948),
    "--public",
    ":80",
    "--public-tls",
    ":443",
    "--isolation",
    "required",
    "--key-file",
    keyFile,
    "--data-dir",
    dataDir(n),
    ...profile ? ["--profile", profile] : [],
    ...range(n - 1).flatMap((i) => ["--join", `${address(i + 1)}:7946`])
  ], { env: fsync ? { LD_PRELOAD: `${scratch}/slow-fsync.so`, FSYNC_MS: String(fsync) } : {} })
  for (let i = 0; i < 180 && child.exitCode === null; i++) {
    if (await curl(n, "-o", "/dev/null", "-w", "%{http_code}", "http://127.0.0.1:8080/readyz") === "200") return child
    await sleep(500)
  }
  throw new Error(`n${n} did not become ready:\n${logOf(n)}`)
}

export const cluster = async (options, count = 3) => {
  Fs.writeFileSync(keyFile, randomBytes(32).toString("base64"), { mode: 0o600 })
  mesh(options)
  const children = {}
  for (const n of nodes.slice(0, count)) children[n] = await up(n, options)
  await sleep(2000)
  return children
}

/** Reads a node's metrics. The returned function sums the series whose names and labels contain all its arguments. */
export const metrics = async (n) => {
  const lines = (await curl(n, "http://127.0.0.1:8080/metrics")).split("\n").filter((line) => line.startsWith("shoal"))
  return (...parts) =>
    lines.filter((line) => parts.every((part) => line.includes(part)))
      .reduce((sum, line) => sum + Number(line.split(" ").at(-1)), 0)
}
export const perNode = async (...parts) => (await Promise.all(nodes.map(metrics))).map((read) => read(...parts))

/** Writes the test app, with `mb` megabytes of data in `files` files. Half of each file is incompressible. */
export const makeApp = (name, { files = 0, mb = 0 } = {}) => {
  const directory = `${scratch}/${name}`
  Fs.cpSync(Path.join(import.meta.dirname, "app"), directory, { recursive: true })
  if (process.env.MODULES) Fs.cpSync(process.env.MODULES, `${directory}/node_modules`, { recursive: true })
  if (process.env.MODULES) {
    const manifest = { name, scripts: { start: "node server.js" }, dependencies: { express: "*" } }
    Fs.writeFileSync(`${directory}/package.json`, JSON.stringify(manifest))
  }
  for (const i of range(files)) {
    if (i % 100 === 0) Fs.mkdirSync(`${directory}/data/${i / 100}`, { recursive: true })
    const half = Math.round(mb * 1e6 / files / 2)
    Fs.writeFileSync(
      `${directory}/data/${Math.floor(i / 100)}/${i}.bin`,
      Buffer.concat([randomBytes(half), Buffer.alloc(half)])
    )
  }
  return directory
}

/** Deploys an app as NAME.test through node 1, and returns the node that runs it. */
export const deploy = async (name, path, ...flags) => {
  flags.push(...process.env.FLAGS?.split(" ") ?? [])
  for (const attempt of [1, 2, 3]) {
    const { ok, text } = await shoal(1, "deploy", path, "--name", name, "--domain", `${name}.test`, ...flags)
    // A single instance belongs to the oldest node, wherever the deploy checked it.
    if (ok && flags.includes("--single-instance")) return call(1, name).then(() => 1)
    if (ok) return nodes[(await perNode("shoal_function_instances", `"${name}"`)).findIndex((count) => count > 0)] ?? 1
    console.log(`deploy attempt ${attempt} failed: ${/^shoal: .*/m.exec(text)?.[0] ?? text}`)
  }
  throw new Error(`cannot deploy ${name}`)
}

/** Runs the app directly on port 3000 of a host. */
export const direct = async (n, directory, env = {}) => {
  const child = start(n, "direct", [process.execPath, "server.js"], { cwd: directory, env: { PORT: "3000", ...env } })
  for (let i = 0; i < 300 && (await call(n, "app", { port: 3000 })).status !== 200; i++) await sleep(100)
  return child
}

/** Runs nginx on port 8000 of a host, with default buffering and keep-alive connections to `upstream`. */
export const nginx = async (n, upstream) => {
  Programs.need("nginx")
  const prefix = `${scratch}/nginx${n}`
  Fs.mkdirSync(prefix)
  const temp = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map((kind) =>
    `${kind}_temp_path ${prefix}/${kind};`
  )
  Fs.writeFileSync(
    `${prefix}/nginx.conf`,
    `daemon off; master_process off; pid ${prefix}/pid;
    events { worker_connections 4096; }
    http { access_log off; client_max_body_size 100m; ${temp.join(" ")}
      upstream app { server ${upstream}; keepalive 16; }
      server { listen 8000; location / { proxy_pass http://app; proxy_http_version 1.1; proxy_set_header Connection ""; } } }`
  )
  start(n, "nginx", ["nginx", "-e", "stderr", "-c", `${prefix}/nginx.conf`])
  await sleep(700)
}

const agent = new Http.Agent({ keepAlive: true })

/** Sends one request from a visitor. It never rejects: `status` is an error code if the response was not complete. */
export const call = (n, name, { body, from = 10, headers, method, path = "/", port = 80, timeout = 120_000 } = {}) =>
  new Promise((done) => {
    const began = performance.now()
    const result = { began, bytes: 0, text: "" }
    const end = (status) => done({ ...result, status, ms: performance.now() - began })
    Http.request({
      agent,
      port,
      path,
      host: address(n),
      localAddress: address(from),
      signal: AbortSignal.timeout(timeout),
      method: method ?? (body === undefined ? "GET" : "POST"),
      headers: { host: `${name}.test`, ...headers }
    }, (response) => {
      Object.assign(result, { headers: response.headers, instance: response.headers["x-instance"] })
      response.on("data", (chunk) => {
        if ((result.bytes += chunk.length) < 2000) result.text += chunk
      })
      response.on("end", () => end(response.statusCode)).on("error", () => end("cut off"))
    }).on("error", (error) => end(error.code)).end(body)
  })

/** Calls `send` at a fixed rate for `ms` milliseconds, or until `isDone`, without waiting for earlier responses. */
export const paced = async (perSecond, ms, send, isDone = () => false) => {
  const began = performance.now()
  /** @type {Array<Promise<unknown>>} */
  const pending = []
  for (let i = 0; i < perSecond * ms / 1000 && !isDone(); i++) {
    await sleep(Math.max(0, began + i * 1000 / perSecond - performance.now()))
    pending.push(send(i))
  }
  return Promise.all(pending)
}

export const percentile = (results, share) =>
  Math.round(results.map(({ ms }) => ms).sort((a, b) => a - b)[Math.floor((results.length - 1) * share)])
export const tally = (values) =>
  Object.entries(Object.groupBy(values, String)).map(([value, all]) => `${value} x${all.length}`).join(", ")
export const summary = (results) =>
  `p50 ${percentile(results, 0.5)}, p90 ${percentile(results, 0.9)}, p99 ${percentile(results, 0.99)}, ` +
  `max ${percentile(results, 1)} ms; ${tally(results.map(({ status }) => status))}`

/** Lists the processes on a host, with their proportional set size in megabytes. */
export const processes = (n) => {
  const { ino } = Fs.statSync(namespace(n))
  return Fs.readdirSync("/proc").filter((pid) => /^\d+$/.test(pid) && Number(pid) !== relay.pid).flatMap((pid) => {
    try {
      if (Fs.statSync(`/proc/${pid}/ns/net`).ino !== ino) return []
      const mb = Number(/^Pss: +(\d+)/m.exec(Fs.readFileSync(`/proc/${pid}/smaps_rollup`, "utf8"))[1]) / 1024
      return [{ pid: Number(pid), mb, command: Fs.readFileSync(`/proc/${pid}/cmdline`, "utf8").split("\0") }]
    } catch {
      return []
    }
  })
}
export const memory = (n) => {
  const all = processes(n)
  return `${Math.round(all.reduce((sum, { mb }) => sum + mb, 0))} MB in ${all.length} processes`
}
/** Counts the processes that the kernel has killed on a host for lack of memory. */
export const kills = (n = 1) =>
  Number(/oom_kill (\d+)/.exec(Fs.readFileSync(`${cgroup}/n${n}/memory.oom_control`, "utf8"))[1])
export const diskMb = async (path) => parseInt((await exec(1, ["du", "-sm", path])).out)
