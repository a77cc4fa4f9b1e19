/** Workers with D1. */
import * as Fs from "node:fs"
import { call, cgroup, cluster, deploy, diskMb, dataDir, kills, paced, processes, range, scratch, shoal, summary } from "./Rig.js"

const worker = `export default { fetch: async ({ method }, { DB }) => Response.json(
  await DB.prepare(method === "POST" ? "INSERT INTO hits DEFAULT VALUES RETURNING id" : "SELECT max(id) AS id FROM hits").first("id")
) }`

const writeApp = () => {
  const app = `${scratch}/hits`
  const config = { name: "hits", main: "index.js", compatibility_date: "2026-01-01", d1_databases: [{ binding: "DB" }] }
  Fs.mkdirSync(`${app}/migrations`, { recursive: true })
  Fs.writeFileSync(`${app}/migrations/1.sql`, "CREATE TABLE hits (id INTEGER PRIMARY KEY)")
  Fs.writeFileSync(`${app}/wrangler.json`, JSON.stringify(config))
  Fs.writeFileSync(`${app}/function.json`, `{ "workerd": {} }`)
  Fs.writeFileSync(`${app}/index.js`, worker)
  return app
}

/** Eight visitors send `requests`, of which every tenth writes. Passes if all succeed, and the kernel kills nothing. */
export const workerd = async ({ requests = 200_000, ...options }) => {
  await cluster(options, 1)
  const app = writeApp()
  await deploy("hits", app)
  const samples = []
  let sent = 0
  let failed = 0
  await Promise.all(range(8).map(async () => {
    for (let id; (id = sent++) < requests;) {
      if (id % 500 === 0) samples.push(processes(1).find(({ command }) => command[0].endsWith("/workerd")))
      if ((await call(1, "hits", id % 10 === 0 ? { body: "" } : {})).status !== 200) failed++
    }
  }))
  const sizes = samples.map(({ mb }) => Math.round(mb * 2 ** 20 / 1e6))
  const restarts = new Set(samples.map(({ pid }) => pid)).size - 1
  console.log(`PSS in MB: peak ${Math.max(...sizes)}; ${sizes.filter((_, at) => at % 40 === 0).join(", ")}`)
  console.log(`${await diskMb(dataDir(1))} MiB of disk`)
  Fs.appendFileSync(`${app}/index.js`, "\nglobalThis.version = 2")
  let isDone = false
  const visits = paced(20, 300_000, () => call(1, "hits"), () => isDone)
  const { out } = await shoal(1, "deploy", app, "--json")
  isDone = true
  console.log(`a redeploy uploaded ${JSON.parse(out).uploadedBytes} bytes; visitors: ${summary(await visits)}`)
  const lost = Math.ceil(requests / 10) - Number((await call(1, "hits")).text)
  const killed = cgroup ? kills(1) : 0
  console.log(`${failed} failed requests, ${lost} lost rows, ${restarts} restarts, ${killed} kernel kills`)
  return [failed, lost, restarts, killed].every((count) => count === 0)
}

/** Compares `rounds` minutes of visits at each snapshot interval, with 100,000 rows of `bytes` bytes. */
export const interval = async ({ bytes = 500, rounds = 3, ...options }) => {
  await cluster(options)
  const owner = await deploy("hits", writeApp())
  const inserts = range(100_000).map((id) => `INSERT INTO filler (id, body) VALUES (${id}, randomblob(${bytes}));\n`)
  Fs.writeFileSync(`${scratch}/seed.sql`, `CREATE TABLE filler (id INTEGER PRIMARY KEY, body);\n${inserts.join("")}`)
  const seeded = await shoal(1, "d1", "query", "hits", "--file", `${scratch}/seed.sql`)
  const { mb, pid } = processes(owner).find(({ command }) => command[0].endsWith("/workerd"))
  const cpuMs = parseInt(Fs.readFileSync(`/proc/${pid}/schedstat`, "utf8")) / 1e6
  console.log(`${seeded.text} in ${Math.round(seeded.ms)} ms; workerd: ${Math.round(cpuMs)} ms of CPU, ${Math.round(mb)} MB`)

  const all = []
  for (const every of ["1h", "1m"]) {
    await shoal(1, "volume", "snapshot", "hits")
    await shoal(1, "volume", "set", "hits", "--interval", every)
    for (const _ of range(rounds)) {
      const visits = await paced(50, 62_000, (id) => call(owner, "hits", id % 10 === 0 ? { body: "" } : {}))
      console.log(`${every}: ${summary(visits)}`)
      all.push(...visits)
    }
  }
  console.log((await shoal(1, "volume", "list", "hits")).text)
  return seeded.ok && all.every(({ status }) => status === 200)
}

/** Passes if a backup of `count` Workers is barely larger than one of the first. */
export const backup = async ({ count = 10, ...options }) => {
  await cluster(options, 1)
  const app = writeApp()
  const sizes = []
  for (const at of range(count)) {
    Fs.appendFileSync(`${app}/index.js`, `\nglobalThis.version = ${at}`)
    await deploy(`hits${at}`, app)
    if (at === 0 || at === count - 1) sizes.push(JSON.parse((await shoal(1, "backup", `${scratch}/all.tar`, "--json")).out).bytes)
  }
  console.log(`one Worker: ${sizes[0]} bytes; ${count} Workers: ${sizes[1]} bytes`)
  return sizes[1] < 1.5 * sizes[0]
}
