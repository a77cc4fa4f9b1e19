/** A volume on small and distant nodes. */
import * as Fs from "node:fs"
import { call, cgroup, cluster, deploy, kills, nodes, paced, scratch, seconds, shoal, summary } from "./Rig.js"

const server = `
const db = new (require("node:sqlite").DatabaseSync)("data/app.db", { timeout: 5000 })
db.exec("pragma journal_mode = wal; create table if not exists rows (id integer, bytes blob)")
require("node:http").createServer(({ method, url }, response) => {
  const [, id, size] = url.split("/")
  if (method === "POST") db.prepare("insert into rows values (?, randomblob(?))").run(Number(id), Number(size))
  if (url !== "/check") return response.end("ok")
  response.setHeader("x-rows", db.prepare("select group_concat(id) as ids from rows where id >= 0").get().ids ?? "")
  response.end(db.prepare("pragma integrity_check").get().integrity_check)
}).listen(process.env.PORT)
`

/** Snapshots, moves and redeploys a SQLite app with `mb` megabytes of data, while every node accepts writes. Passes if
 * every command and write succeeds, no row is lost, and the kernel kills nothing. */
export const volume = async (options) => {
  await cluster(options)
  const app = `${scratch}/ledger`
  Fs.mkdirSync(app)
  Fs.writeFileSync(`${app}/package.json`, JSON.stringify({ scripts: { start: "node server.js" } }))
  Fs.writeFileSync(`${app}/server.js`, server)
  const home = await deploy("app", app, "--volume", "data")
  const write = (n, id, size) => call(n, "app", { path: `/${id}/${size}`, body: "" })
  for (let i = 0; i < (options.mb ?? 100); i++) if ((await write(home, -1, 1e6)).status !== 200) return false

  let isDone = false
  const writing = paced(3, 800_000, (id) => write(id % 3 + 1, id, 100), () => isDone)
  const target = `n${home % 3 + 1}`
  const commands = []
  Fs.appendFileSync(`${app}/server.js`, "// The second version.\n")
  for (const line of ["volume snapshot app", `volume move app --to ${target}`, `deploy ${app} --name app`]) {
    const { ms, ok, text } = await shoal(1, ...line.split(" "))
    console.log(`shoal ${line}: ${seconds(ms)}\n${text}`)
    commands.push(ok)
  }
  isDone = true
  const writes = await writing
  const { headers = {}, text } = await call(home, "app", { path: "/check" })
  const stored = new Set(headers["x-rows"]?.split(","))
  const lost = writes.filter(({ status }, id) => status === 200 && !stored.has(String(id))).length
  const killed = cgroup ? nodes.reduce((sum, n) => sum + kills(n), 0) : 0
  console.log(`writes: ${summary(writes)}\n${lost} lost rows, ${killed} kernel kills, integrity check: ${text}`)
  return !commands.includes(false) && writes.every(({ status }) => status === 200) && lost + killed === 0 &&
    text === "ok" && headers["x-shoal-node"] === target
}
