/** Runs everything at once for a long time: visitors, bursts, deploys and jobs, on three small and distant nodes. */
import * as Fs from "node:fs"
import * as Http from "node:http"
import {
  address,
  call,
  cluster,
  curl,
  kills,
  logOf,
  makeApp,
  memory,
  nodes,
  paced,
  perNode,
  seconds,
  shoal,
  sleep,
  summary,
  tally,
  tokenOf
} from "./Rig.js"

/** Each app's heap, in megabytes. Together they fit in the cluster, but not on one node. */
const ballasts = [20, 150, 40, 120, 60, 100, 30, 80, 50, 70]
/** A slow database, a spike of quick calls, and pages that need enough CPU time to scale out. */
const bursts = [
  { rate: 50, ms: 10_000, path: "/?wait=8000" },
  { rate: 200, ms: 3000, path: "/?wait=100" },
  { rate: 60, ms: 5000, path: "/?cpu=20" }
]

/** Passes if the kernel kills nothing, every deploy succeeds, every accepted job runs, and every call gets 200 or 429.
 * Set MEMORY_MB. */
export const soak = async (options) => {
  const ms = (options.minutes ?? 20) * 60_000
  let seed = options.seed ?? 1
  const pick = (values) => values[(seed = seed * 48_271 % 2_147_483_647) % values.length]
  const children = await cluster(options)
  const app = makeApp("app", { files: 20, mb: 2 })
  const names = ballasts.map((_, i) => `app${i}`)
  const began = performance.now()
  const note = (text) => console.log(`${new Date().toISOString().slice(11, 23)} ${text}`)

  const deploy = async (name) => {
    Fs.appendFileSync(`${app}/server.js`, `// ${performance.now()}\n`)
    const [n, env] = [pick(nodes), `BALLAST_MB=${ballasts[names.indexOf(name)]}`]
    const flags = ["--name", name, "--domain", `${name}.test`, "--health", "/", "--env", env]
    const { ms, ok, text } = await shoal(n, "deploy", app, ...flags)
    if (!ok) note(`the deploy of ${name} via n${n} failed: ${text}`)
    return { ms, status: ok ? "ok" : "failed" }
  }
  const visit = async (name, request) => {
    const n = pick(nodes)
    const { ms, status, text } = await call(n, name, request)
    const label = `${request.body === undefined ? "GET" : "POST"} ${name}${request.path} via n${n}`
    if (status !== 200 && status !== 429) note(`${label}: ${status} after ${seconds(ms)} ${text.trim()}`)
    return { ms, status }
  }

  // A job counts as run only when the app itself has reported it here.
  const ran = new Set()
  Http.createServer((request, response) => {
    ran.add(request.url)
    response.end()
  }).listen(9000, address(10))
  const enqueue = async (i) => {
    const [n, at] = [pick(nodes), performance.now()]
    const url = `http://127.0.0.1:8080/async-function/${pick(names)}/?wait=200&report=http://${address(10)}:9000/${i}`
    const reply = await curl(n, "-H", `authorization: Bearer ${tokenOf(n)}`, "-d", "{}", "-w", "%{http_code}", url)
    if (!reply.endsWith("202")) note(`job ${i} via n${n}: ${reply}`)
    return { id: `/${i}`, ms: performance.now() - at, status: Number(reply.slice(-3)) }
  }

  for (const name of names) if ((await deploy(name)).status !== "ok") return false
  note(`deployed ${names.length} apps in ${seconds(performance.now() - began)}`)
  const requests = [{ path: "/" }, { path: "/page" }, { path: "/?wait=300" }, { path: "/?wait=20", body: "{}" }]
  const [steady, spikes, deploys, jobs] = await Promise.all([
    paced(10, ms, () => visit(pick(names), pick(requests))),
    paced(1 / 35, ms, (i) => {
      const [name, { ms, path, rate }] = [pick(names), bursts[i % bursts.length]]
      return paced(rate, ms, (j) => visit(name, { path, body: j % 4 === 0 ? "{}" : undefined }))
    }).then((all) => all.flat()),
    paced(1 / 45, ms, () => deploy(pick(names))),
    paced(1, ms, enqueue),
    paced(1 / 60, ms, async () => {
      const instances = await perNode("shoal_gateway_instances")
      note(`${nodes.map(memory).join(", ")}; instances ${instances.join("/")}; killed ${nodes.map(kills).join("/")}`)
    })
  ])

  const accepted = jobs.filter(({ status }) => status === 202)
  const countLost = () => accepted.filter(({ id }) => !ran.has(id)).length
  for (let i = 0; i < 120 && countLost() > 0; i++) await sleep(1000)
  const warnings = nodes.flatMap((n) => logOf(n).match(/(?<=level=(WARN|ERROR).* message=")[^"]*/g) ?? [])
  console.log(`steady calls: ${summary(steady)}\nbursts: ${summary(spikes)}\ndeploys: ${summary(deploys)}`)
  console.log(`jobs: ${summary(jobs)}\nwarnings: ${tally(warnings)}`)
  const count = (results, ...good) => results.filter(({ status }) => !good.includes(status)).length
  const faults = {
    "kernel kills": nodes.reduce((sum, n) => sum + kills(n), 0),
    "dead nodes": nodes.filter((n) => (children[n].exitCode ?? children[n].signalCode) !== null).length,
    "failed calls": count([...steady, ...spikes], 200, 429) + count(jobs, 202),
    "failed deploys": count(deploys, "ok"),
    "lost jobs": countLost()
  }
  console.log(Object.entries(faults).map(([name, count]) => `${count} ${name}`).join(", "))
  return Object.values(faults).every((count) => count === 0)
}
