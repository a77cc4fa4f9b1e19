/** Scenarios for slow or lossy links between the nodes. */
import * as Fs from "node:fs"
import * as Http from "node:http"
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
  mesh,
  metrics,
  nginx,
  nodes,
  paced,
  percentile,
  perNode,
  processes,
  range,
  scratch,
  seconds,
  shoal,
  sleep,
  start,
  summary,
  tally,
  tokenOf
} from "./Rig.js"

const otherThan = (home) => nodes.filter((n) => n !== home)
const ranOn = (results) => tally(results.map(({ instance }) => `n${instance?.[0] ?? "?"}`))

/** Deploys the app, and runs a second copy on the same host behind nginx on `entry`, as the control. */
const withControl = async (options, ...flags) => {
  await cluster(options, options.nodes)
  const app = makeApp("app")
  const home = await deploy("app", app, ...flags)
  const [entry] = otherThan(home)
  await direct(home, app)
  await nginx(entry, `${address(home)}:3000`)
  console.log(`the app runs on n${home}`)
  return { app, entry, home }
}

const counters = async () => {
  const all = await Promise.all(nodes.map(metrics))
  const names = [
    "suspicions_total",
    "cluster_reign_changes_total",
    "gateway_silent_total",
    "gateway_retried_total",
    "gateway_lookups_timed_out_total",
    "gateway_instances"
  ]
  return names.map((name) => `${name} ${all.map((read) => read(`shoal_${name}`)).join("/")}`).join(", ")
}

/** Steady traffic through every node: false failures, latency, and where the app ends up running. */
export const steady = async (options) => {
  const { entry } = await withControl(options)
  const ms = (options.s ?? 180) * 1000
  console.log(`before: ${await counters()}`)
  const send = (n, port) => paced(3, ms, (i) => call(n, "app", { port, body: i % 4 === 3 ? "{}" : undefined }))
  const [control, ...results] = await Promise.all([send(entry, 8000), ...nodes.map((n) => send(n, 80))])
  for (const [i, each] of results.entries()) {
    const local = each.find(({ instance }) => instance?.[0] === String(i + 1))
    const moved = local === undefined ? "never" : `after ${seconds(local.began - each[0].began)}`
    console.log(
      `via n${i + 1}: first ${Math.round(each[0].ms)} ms, ${summary(each)}; ran on ${ranOn(each)}; local ${moved}`
    )
  }
  console.log(`nginx on n${entry}: ${summary(control)}\nafter: ${await counters()}`)
  console.log(
    (await shoal(1, "doctor")).text.split("\n").filter((line) =>
      /^(failed|warn)/.test(line) && !line.includes("certificates")
    ).join("\n")
  )
}

/** All visitors arrive at a node that does not run the app. Passes if their calls stop crossing the slow link. */
export const locality = async (options) => {
  const { entry, home } = await withControl(options)
  const ms = (options.s ?? 60) * 1000
  const [far, near] = await Promise.all([
    paced(options.rate ?? 10, ms, () => call(entry, "app")),
    paced(1, ms, () => call(home, "app", { port: 3000 }))
  ])
  const last = far.slice(-Math.floor(far.length / 4))
  console.log(`via n${entry}: ${summary(far)}; ran on ${ranOn(far)}; ${await counters()}`)
  console.log(`median of the last quarter: ${percentile(last, 0.5)} ms (the app alone: ${percentile(near, 0.5)} ms)`)
  return percentile(last, 0.5) < options.rtt / 2
}

/** The first call through each node, to a warm app and then to a stopped app through all nodes at once. Passes
 * if each app runs on one node only. */
export const first = async (options) => {
  await cluster(options)
  const home = await deploy("app", makeApp("app"))
  const calls = []
  for (const n of otherThan(home)) {
    const { instance, ms, status } = await call(n, "app")
    calls.push({ status })
    console.log(`warm on n${home}, first call via n${n}: ${status} in ${Math.round(ms)} ms, ran on n${instance?.[0]}`)
  }
  await deploy("cold", `${scratch}/app`, "--idle", "2s")
  const counts = [await perNode("shoal_function_instances", "\"app\"")]
  for (const _ of range(4)) {
    await sleep(7000)
    const results = await Promise.all(nodes.map((n) => call(n, "cold")))
    const started = await perNode("shoal_function_instances", "\"cold\"")
    calls.push(...results)
    counts.push(started)
    console.log(
      `stopped: ${results.map(({ ms, status }) => `${status} ${Math.round(ms)} ms`).join(", ")}; instances ${
        started.join("/")
      }`
    )
  }
  console.log(await counters())
  return calls.every(({ status }) => status === 200) && counts.every((each) => each.reduce((a, b) => a + b) === 1)
}

/** One download and one upload through a forwarding node, with small calls alongside, compared with nginx. */
export const transfer = async (options) => {
  const mb = options.mb ?? 50
  // A single instance keeps every call on the link, even if the entry node doubts its peer.
  const { entry } = await withControl(options, "--body", "100MiB", ...options.single === 0 ? [] : ["--single-instance"])
  const cases = { download: { path: `/download?kb=${mb * 1000}` }, upload: { body: Buffer.alloc(mb * 1e6) } }
  const ratios = []
  let isComplete = true
  for (const port of [8000, 80]) await paced(5, 2000, () => call(entry, "app", { port }))
  console.log(`small calls alone: ${summary(await paced(5, 4000, () => call(entry, "app")))}`)
  for (const [kind, request] of Object.entries(cases)) {
    if (options.only && options.only !== kind) continue
    const times = []
    for (const [label, port] of [["nginx", 8000], ["shoal", 80]]) {
      let result
      const large = call(entry, "app", { ...request, port }).then((value) => result = value)
      const small = await paced(5, 120_000, () => call(entry, "app", { port }), () => result !== undefined)
      await large
      if (label === "shoal") isComplete &&= result.status === 200
      times.push(result.status === 200 ? result.ms : Infinity)
      console.log(
        `${kind} ${label}: ${result.status} in ${seconds(result.ms)}, ${(mb * 1000 / result.ms).toFixed(1)} MB/s, ` +
          `ran on n${result.instance?.[0]}; small calls ${summary(small)}`
      )
    }
    ratios.push(times[1] / times[0])
  }
  console.log(`time relative to nginx: ${ratios.map((ratio) => ratio.toFixed(2)).join(", ")}`)
  Goal.report("at most 1.5 times the time of nginx", ratios.every((ratio) => ratio <= 1.5))
  return isComplete
}

/** The link to the app's node drops packets for `gap` milliseconds. The app takes `boot` milliseconds to start. Passes
 * if no call waits for a cold start. */
export const blip = async (options) => {
  const { boot = 5000, gap = 400 } = options
  const { entry, home } = await withControl(options, "--env", `BOOT_MS=${boot}`, "--startup-timeout", "1m")
  // Calls that take a while let the entry node measure the link's round trip.
  const before = await paced(5, 6000, () => call(entry, "app", { path: "/?wait=100" }))
  console.log(`before: ${await counters()}`)
  const send = (port) => paced(10, 10_000, () => call(entry, "app", { port }))
  const pending = Promise.all([send(80), send(8000)])
  await sleep(2000)
  link(entry, home, { ...options, loss: 100 })
  await sleep(gap)
  mesh(options)
  const [during, control] = await pending
  const results = [...before, ...during]
  const slow = (all) => all.filter(({ ms }) => ms > 1500).length
  console.log(`shoal: ${summary(results)}; ran on ${ranOn(results)}\nnginx: ${summary(control)}\n${await counters()}`)
  console.log(
    `calls over 1.5 s: ${slow(results)}, slowest ${seconds(percentile(results, 1))} ` +
      `(nginx: ${slow(control)}, slowest ${seconds(percentile(control, 1))})`
  )
  return results.every(({ status }) => status === 200) && percentile(results, 1) < percentile(control, 1) + boot / 2
}

/** Deploys a large app, and copies the same data to both peers over plain TCP as the control. The goal is a deploy that
 * takes at most twice as long. With `gap`, node 1 loses all packets for that many milliseconds in the middle of both
 * transfers, and another app must keep serving. */
export const deployment = async (options) => {
  await cluster(options)
  const app = makeApp("app", { files: options.files ?? 2000, mb: options.mb ?? 100 })
  await exec(1, ["sh", "-c", `tar c -C ${app} . | gzip -1 > ${scratch}/app.tgz`])
  const sink =
    "require('net').createServer({ allowHalfOpen: true }, (s) => s.resume().on('end', () => s.end())).listen(9000)"
  for (const n of [2, 3]) start(n, "sink", [process.execPath, "-e", sink])
  const countSent = async () =>
    JSON.parse((await exec(1, ["ip", "-j", "-s", "link", "show", "eth0"])).out)[0].stats64.tx.bytes
  if (options.gap) await deploy("other", makeApp("other"))
  let result
  const isDone = () => result !== undefined
  const cutMidway = async () => {
    const before = await countSent()
    for (let i = 0; await countSent() < before + 5e6; i++) {
      if (i === 300) throw new Error("the transfer did not begin")
      await sleep(200)
    }
    for (const n of [2, 3]) link(1, n, { loss: 100 })
    await sleep(options.gap)
    mesh(options)
  }
  const interrupt = async () => {
    const visits = paced(6, 600_000, (i) => call(nodes[i % 3], "other"), isDone)
    await cutMidway()
    if (isDone()) throw new Error("the deploy ended before the outage did: lower mbit")
    console.log(`the other app: ${summary(await visits)}`)
    return (await visits).every(({ status }) => status === 200)
  }
  const [keptServing] = await Promise.all([
    options.gap ? interrupt() : Promise.resolve(true),
    shoal(1, "deploy", app, "--domain", "app.test").then((value) => result = value)
  ])
  console.log(result.text)
  const parts =
    (await exec(1, ["find", `${scratch}/data1`, "-path", "*/files/*", "-type", "f"])).out.split("\n").length - 1
  console.log(`${parts} parts, n1 sent ${Math.round(await countSent() / 1e6)} MB; ${await counters()}`)
  if (options.control !== 0) {
    const copy = (n) => `fs.createReadStream('${scratch}/app.tgz').pipe(net.connect(9000, '${address(n)}')).resume()`
    const copying = Promise.all([2, 3].map((n) => exec(1, [process.execPath, "-e", copy(n)])))
    if (options.gap) await cutMidway()
    const copies = await copying
    const limitMs = 2 * Math.max(...copies.map(({ ms }) => ms))
    const mb = (Fs.statSync(`${scratch}/app.tgz`).size / 1e6).toFixed(0)
    console.log(
      `plain TCP, ${mb} MB to each peer: ${copies.map(({ ms, ok }) => ok ? seconds(ms) : "failed").join(", ")}`
    )
    Goal.report("at most twice the time of plain TCP", result.ms <= limitMs)
  }
  console.log(`the deploy ${result.ok ? "succeeded" : "failed"} after ${seconds(result.ms)}`)
  return result.ok && keptServing
}

/** Enqueue latency with one producer and throughput with 16, through each node, and the time to deploy a handler. */
export const jobs = async (options) => {
  await cluster(options)
  Fs.writeFileSync(`${scratch}/job.mjs`, "export default () => new Response('ok')")
  const deployed = await shoal(1, "deploy", `${scratch}/job.mjs`)
  console.log(`handler deploy: ${deployed.ok ? "ok" : deployed.text} in ${seconds(deployed.ms)}`)
  const producer = (n, producers, each) => `
    const results = [], began = performance.now()
    await Promise.all(Array.from({ length: ${producers} }, async () => { for (let i = 0; i < ${each}; i++) {
      const at = performance.now()
      const response = await fetch("http://127.0.0.1:8080/async-function/job", {
        method: "POST", body: "{}", headers: { authorization: "Bearer ${tokenOf(n)}" }
      })
      const { warnings } = await response.json()
      results.push({ ms: performance.now() - at, status: response.status + (warnings ? " with a warning" : "") })
    } }))
    console.log(JSON.stringify({ results, rate: results.length * 1000 / (performance.now() - began) }))`
  for (const [n, producers, each] of [[1, 1, 25], [3, 1, 25], [1, 16, 12]]) {
    const { out } = await exec(n, [process.execPath, "--input-type=module", "-e", producer(n, producers, each)])
    const { rate, results } = JSON.parse(out)
    console.log(`n${n}, ${producers} producers: ${rate.toFixed(1)} jobs/s, ${summary(results)}`)
  }
  await sleep(3000)
  console.log(
    `${(await shoal(1, "jobs")).text}\nattempts ${await perNode("shoal_job_attempts_total")}; ${await counters()}`
  )
}

/** The only instance's machine loses power (`how=off`), freezes (`freeze`) or has its processes killed (`kill`). */
export const failover = async (options) => {
  await cluster(options)
  const home = await deploy("app", makeApp("app"), ...options.single ? ["--single-instance"] : [])
  const [entry, quiet] = otherThan(home)
  await paced(5, 2000, () => call(entry, "app"))
  console.log(`the app runs on n${home}; instances ${(await perNode("shoal_gateway_instances")).join("/")}`)
  const pending = Promise.all([
    paced(5, 25_000, () => call(entry, "app")),
    paced(5, 25_000, () => call(entry, "app", { body: "{}" })),
    sleep(3000).then(() => paced(1, 22_000, () => call(quiet, "app", { body: "{}" })))
  ])
  await sleep(2000)
  const failedAt = performance.now()
  if (options.how === "off") { for (const n of otherThan(home)) link(home, n, { loss: 100 }) }
  else {for (const { pid } of processes(home)) {
      try {
        process.kill(pid, options.how === "kill" ? "SIGKILL" : "SIGSTOP")
      } catch {}
    }}
  for (const [i, results] of (await pending).entries()) {
    const bad = results.filter(({ ms, status }) => status !== 200 || ms > 1000)
    const until = bad.length === 0 ? 0 : Math.max(...bad.map(({ began }) => began)) - failedAt
    console.log(
      `${["GET", "POST", "POST via an unused node"][i]}: ${summary(results)}; ` +
        `${bad.length} failed or took over 1 s, the last one sent ${seconds(until)} after the failure`
    )
  }
}

/** Round trips on a forwarded WebSocket and on a direct one, then link outages of growing length. */
export const websocket = async (options) => {
  const { entry, home } = await withControl(options, "--single-instance")
  const relay = `net.createServer((s) => { const u = net.connect(3000, '${
    address(home)
  }'); s.setNoDelay(); u.setNoDelay(); s.pipe(u).pipe(s) }).listen(9000)`
  start(entry, "relay", [process.execPath, "-e", relay])
  await sleep(2000)
  const open = (port) =>
    new Promise((done, fail) => {
      const headers = {
        host: "app.test",
        connection: "Upgrade",
        upgrade: "websocket",
        "sec-websocket-version": 13,
        "sec-websocket-key": "dGhlIHNhbXBsZSBub25jZQ=="
      }
      Http.request({ host: address(entry), port, headers }).on("error", fail).on("upgrade", (_, socket) => {
        const waiting = []
        socket.setNoDelay().on("error", () => {}).on("data", (bytes) => bytes.forEach(() => waiting.shift()(200)))
        socket.on("close", () => waiting.splice(0).forEach((each) => each("closed")))
        done(() =>
          new Promise((answered) => {
            const at = performance.now()
            if (socket.destroyed) return answered({ status: "closed", ms: 0 })
            waiting.push((status) => answered({ status, ms: performance.now() - at }))
            socket.write("x")
          })
        )
      }).end()
    })
  const pings = [await open(80), await open(9000)]
  for (const gap of [0, 2, 5, 12]) {
    const pending = Promise.all(pings.map((ping) => paced(5, (gap === 0 ? 40 : gap + 12) * 1000, ping)))
    for (const n of gap > 0 ? otherThan(home) : []) link(home, n, { loss: 100 })
    await sleep(gap * 1000)
    mesh(options)
    const [forwarded, control] = await pending
    console.log(`outage of ${gap} s: shoal ${summary(forwarded)}\n  plain TCP ${summary(control)}`)
  }
  console.log(await counters(), logOf(entry).split("\n").filter((line) => /WARN|ERROR/i.test(line)).slice(0, 5))
}
