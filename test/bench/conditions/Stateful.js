/** What the visitors of grouped functions with data get over real links, and when a machine fails. */
import * as Fs from "node:fs"
import * as Goal from "../Goal.ts"
import { call, cluster, link, nodes, paced, percentile, processes, range, scratch, shoal, sleep, summary } from "./Rig.js"

const codeOf = (name) => `export default async ({ url }, { DATA }) => Response.json(["${name}",
  url.endsWith("read") ? await DATA.get("visits") : url.endsWith("write") ? await DATA.increment("visits") : 0])`

const hasSucceeded = ({ status }) => status === 200

/** Deploys and warms up the functions. Returns a way to call a random one. */
const openShop = async ({ functions = 20, ...options }) => {
  await cluster(options)
  const names = range(functions).map((index) => `f${index}`)
  for (const name of names) {
    const settings = { domains: [`${name}.test`], group: "shop", kv: { DATA: "shop" } }
    Fs.mkdirSync(`${scratch}/${name}`)
    Fs.writeFileSync(`${scratch}/${name}/function.json`, JSON.stringify(settings))
    Fs.writeFileSync(`${scratch}/${name}/index.mjs`, codeOf(name))
  }
  const { ok, text } = await shoal(1, "deploy", ...names.map((name) => `${scratch}/${name}`))
  if (!ok) throw new Error(text)

  const send = (entries, kind) => (count) => {
    const name = names[Math.floor(names.length * Math.random())]
    return call(entries[count % entries.length], name, { path: `/${kind}`, body: kind === "write" ? "{}" : undefined })
  }
  await paced(20, 15_000, send(nodes, "write"))
  return send
}

/** The round trips of each kind of call. Passes if all calls succeed. */
export const distance = async ({ s = 15, ...options }) => {
  const send = await openShop(options)
  const goals = { read: 0.25, write: 3.5 }
  let isRight = true
  for (const [kind, rate] of [["read", 10], ["write", 3], ["write", 100]]) {
    const results = await paced(rate, 1000 * s, send(nodes, kind))
    const trips = percentile(results, 0.5) / options.rtt
    console.log(`${kind} at ${rate}/s: ${summary(results)}`)
    Goal.report(`it takes ${trips.toFixed(2)} round trips, and may take ${goals[kind]}`, trips <= goals[kind])
    isRight &&= results.every(hasSucceeded)
  }
  return isRight
}

/** Calls the other nodes while `victim` loses its power, or with `how=kill`, only its processes. */
export const outage = async ({ how = "off", s = 15, victim = 1, ...options }) => {
  const send = await openShop(options)
  const others = nodes.filter((node) => node !== victim)
  const pending = Promise.all(["plain", "read", "write"].map((kind) => paced(10, 1000 * s, send(others, kind))))

  await sleep(3000)
  if (how !== "kill") for (const node of others) link(victim, node, { loss: 100 })
  await sleep(20)
  for (const { pid } of processes(victim)) {
    try {
      process.kill(pid, "SIGKILL")
    } catch (error) {
      if (error.code !== "ESRCH") throw error
    }
  }

  const [plain, read, write] = await pending
  for (const [kind, results] of Object.entries({ plain, read, write })) console.log(`${kind}: ${summary(results)}`)
  const goalMs = 4000
  Goal.report(`the slowest write takes at most ${goalMs} ms`, percentile(write, 1) <= goalMs)
  return [...plain, ...read, ...write].every(hasSucceeded)
}
