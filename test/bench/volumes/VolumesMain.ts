/** Measures snapshots and moves on three isolating nodes with 1 GB of memory each. It needs root, for cgroups.
 *
 * By default, it compares the checkout with the previous release, which `--alone` leaves out. `--large files` measures a
 * volume with 100,000 files instead, and `--large rows` one of 5 GB. `--first MB` measures only the first snapshot of a
 * database of that size, with the two releases in alternating runs, each on a new cluster. */
import { randomBytes } from "node:crypto"
import * as Fs from "node:fs"
import { tmpdir } from "node:os"
import * as Path from "node:path"
import { setTimeout as sleep } from "node:timers/promises"
import { parseArgs } from "node:util"
import * as Project from "../../bundler/Project.ts"
import { LocalCluster, shoal } from "../../system/e2e/LocalCluster.ts"
import * as Installed from "../../tools/Installed.ts"
import * as PreviousRelease from "../../tools/PreviousRelease.ts"

const { values: flags } = parseArgs({
  options: {
    large: { type: "string" },
    first: { type: "string" },
    runs: { type: "string", default: "3" },
    alone: { type: "boolean" }
  }
})
const baseline = PreviousRelease.version
const env = { SHOAL_KEY: randomBytes(32).toString("base64") }
const folder = Fs.mkdtempSync(Path.join(tmpdir(), "shoal-bench-"))
const names = ["n1", "n2", "n3"]
const timeoutMs = 900_000

const isUnified = Fs.existsSync("/sys/fs/cgroup/cgroup.controllers")
const groupOf = (name: string, controller: string) =>
  `/sys/fs/cgroup/${isUnified ? "" : controller}/shoal-volumes-${process.pid}-${name}`
const groupsOf = (name: string) => [...new Set(["cpuacct", "memory"].map((each) => groupOf(name, each)))]
const readField = (file: string, field: RegExp) => Number(field.exec(Fs.readFileSync(file, "utf8"))?.[1])
const cpuSeconds = () =>
  names.reduce((sum, name) =>
    sum + (isUnified
      ? readField(`${groupOf(name, "cpuacct")}/cpu.stat`, /usage_usec (\d+)/) / 1e6
      : readField(`${groupOf(name, "cpuacct")}/cpuacct.usage`, /(\d+)/) / 1e9), 0)
/** The most that one node uses with all its processes, without the page cache. */
const memoryMb = () =>
  Math.max(...names.map((name) => readField(`${groupOf(name, "memory")}/memory.stat`, /^(?:anon|rss) (\d+)/m))) / 1e6

const server = `const fs = require("node:fs")
const db = new (require("node:sqlite").DatabaseSync)("data/app.db", { timeout: 5000 })
db.exec("pragma journal_mode = wal; create table if not exists t (id integer primary key, padding)")
if (process.argv[2] === "rows") {
  for (let mb = 0; mb < process.argv[3]; mb += 4) {
    db.exec("with recursive n(i) as (select 1 union all select i + 1 from n where i < 1024) insert into t select null, randomblob(4000) from n")
  }
} else if (process.argv[2] === "files") {
  const directory = "data/" + Date.now()
  for (let at = 0; at < process.argv[3]; at++) {
    if (at % 1000 === 0) fs.mkdirSync(directory + "/" + at / 1000, { recursive: true })
    fs.writeFileSync(directory + "/" + Math.floor(at / 1000) + "/" + at, require("node:crypto").randomBytes(200))
  }
} else require("node:http").createServer((_, response) => {
  db.exec("insert into t values (null, 1); update t set padding = randomblob(4000) where id = (select abs(random()) % max(id) from t)")
  response.end()
}).listen(process.env.PORT)`

type Results = Record<string, Array<number>>

const repeat = async (work: () => Promise<void>) => {
  for (let count = 0; count < Number(flags.runs); count++) await work()
}

const measureRelease = async (entry: string, results: Results): Promise<void> => {
  const headers = { authorization: `Bearer ${(await shoal(["key", "token"], { env, entry })).stdout.trim()}` }
  const join = (name: string) => groupsOf(name).map((group) => `echo $$ > ${group}/cgroup.procs; `).join("")
  const cluster = await LocalCluster.start(3, {
    env,
    entry,
    headers,
    args: ["--isolation=required", "--master-timeout=30s"],
    placeOf: (name) => ({ host: "127.0.0.1", command: ["sh", "-c", `${join(name)}exec "$@"`, "sh"] })
  })
  const note = (name: string, value: number) => {
    console.error(`${name}: ${value.toFixed(2)}`)
    ;(results[name] ??= []).push(value)
  }
  const run = async (...args: ReadonlyArray<string>) => {
    const { code, stderr } = await shoal(args, {
      entry,
      timeoutMs,
      env: { ...env, SHOAL_SERVER: cluster.node("n1").http }
    })
    if (code !== 0 || stderr.includes("not atomic")) throw new Error(`shoal ${args.join(" ")}: ${stderr}`)
  }
  /** Includes the work that follows on all nodes, less what idle nodes use in that time. */
  const measure = async (name: string, args: ReadonlyArray<string>, isWriting = false) => {
    await sleep(2000)
    const idleFrom = cpuSeconds()
    await sleep(1000)
    const [cpuFrom, began, peak] = [cpuSeconds(), performance.now(), { mb: 0, ms: 0, isDone: !isWriting }]
    const sampler = setInterval(() => peak.mb = Math.max(peak.mb, memoryMb()), 50)
    const writing = (async () => {
      for (let last = performance.now(); !peak.isDone; await sleep(20)) {
        if ((await cluster.node("n1").call(`/function/${args[2]}`)).status !== 200) continue
        peak.ms = Math.max(peak.ms, -last + (last = performance.now()))
      }
    })()
    await run(...args)
    note(`${name}: seconds`, (performance.now() - began) / 1000)
    await sleep(1000)
    peak.isDone = true
    await writing
    clearInterval(sampler)
    if (isWriting) note(`${name}: longest gap between writes, seconds`, peak.ms / 1000)
    else {
      note(
        `${name}: CPU seconds`,
        cpuSeconds() - cpuFrom - (cpuFrom - idleFrom) * (performance.now() - began) / 1000
      )
    }
    note(`${name}: peak MB`, peak.mb)
  }
  const create = async (name: string) => {
    await run("deploy", Path.join(folder, "app"), `--name=${name}`, "--volume=data", "--memory=256")
    await run("volume", "snapshot", name)
  }
  const fill = (name: string, what: string) => run("run", name, "--", `node server.js ${what}`)
  try {
    if (flags.first) {
      // In its first minute, a node discards unused bytecode at every major collection.
      const settled = sleep(60_000)
      await create("rows")
      await run("volume", "set", "rows", "--max-size=10G")
      await fill("rows", `rows ${flags.first}`)
      await settled
      return await measure(`${flags.first} MB, first`, ["volume", "snapshot", "rows"])
    }
    for (const [name, what] of [["files", "files 100000"], ["rows", "rows 4800"]] as const) {
      if (name !== flags.large) continue
      await create(name)
      await run("volume", "set", name, "--max-size=10G")
      await fill(name, what)
      await measure(`${what}, first`, ["volume", "snapshot", name])
      await measure(`${what}, unchanged`, ["volume", "snapshot", name])
      await measure(`${what}, under writes`, ["volume", "snapshot", name], true)
      await measure(`${what}, move`, ["volume", "move", name], true)
    }
    if (flags.large) return
    await create("files")
    await repeat(async () => {
      await run("run", "files", "--", "rm -rf data/[0-9]*; node server.js files 3000")
      await measure("3,000 new files", ["volume", "snapshot", "files"])
    })
    await create("rows")
    await fill("rows", "rows 512")
    await run("volume", "snapshot", "rows")
    await repeat(() => measure("512 MB, unchanged", ["volume", "snapshot", "rows"]))
    await repeat(() => measure("512 MB, move", ["volume", "move", "rows"], true))
  } finally {
    await cluster.stop()
  }
}

const median = (values: ReadonlyArray<number> = []) => values.toSorted((a, b) => a - b)[values.length >> 1] ?? NaN

Project.write(Path.join(folder, "app"), {
  "package.json": `{ "scripts": { "start": "node server.js" } }`,
  "server.js": server
})
for (const name of names) {
  for (const group of groupsOf(name)) Fs.mkdirSync(group)
  Fs.writeFileSync(`${groupOf(name, "memory")}/${isUnified ? "memory.max" : "memory.limit_in_bytes"}`, "1000000000")
}
try {
  const previous = PreviousRelease.unpack(Path.join(folder, "previous"))
  const isCompared = !flags.large && !flags.alone
  const now: Results = {}
  const before: Results = {}
  const measureBoth = async () => {
    await measureRelease(Installed.get().bin, now)
    if (isCompared) await measureRelease(previous, before)
  }
  await (flags.first ? repeat(measureBoth) : measureBoth())
  for (const [name, values] of Object.entries(now)) {
    const [own, old] = [median(values), median(before[name])]
    console.log(
      `${name}: ${own.toFixed(2)}${
        isCompared ? `; ${baseline}: ${old.toFixed(2)}; ratio ${(own / old).toFixed(3)}` : ""
      }`
    )
  }
} finally {
  await sleep(2000)
  for (const group of names.flatMap(groupsOf)) Fs.rmdirSync(group)
  Fs.rmSync(folder, { recursive: true })
}
