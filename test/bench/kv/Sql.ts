/** Measures SQL requests against PostgreSQL and against a put, then with ten times the rows, and then the pause after the
 * owner of a large database crashes. */
import * as Fs from "node:fs"
import { setTimeout as sleep } from "node:timers/promises"
import * as KernelFiles from "../../../src/os/process/KernelFiles.ts"
import { sum } from "../fleet/Figures.ts"
import * as Fleet from "../fleet/Fleet.ts"
import * as ProcessTree from "../functions/ProcessTree.ts"
import { report } from "../Goal.ts"
import { median } from "../Row.ts"
import * as Engines from "./Engines.ts"
import * as Store from "./Store.ts"

/** `warm` is the number of seconds for which each engine runs first. `entries` nodes take the calls. */
export const defaults = { only: "cost,floor,rows,crash", entries: 1, rounds: 5, seconds: 2, warm: 20, megabytes: 100 }
type Options = typeof defaults

interface Case {
  readonly engine: Engines.Engine
  readonly operation: string
  readonly users?: number
}

/** The operations in one request. */
const repeat = 10
const fewUsers = 10_000

const exec = (sql: string, node = 0): Promise<unknown> =>
  Engines.post(node, "/function/sql", { operation: "exec", sql })

const series = (from: number, to: number): string =>
  `(WITH RECURSIVE n(i) AS (SELECT ${from} UNION ALL SELECT i + 1 FROM n WHERE i + 1 < ${to}) SELECT i FROM n)`

const addUsers = (from: number, to: number) =>
  exec(`INSERT INTO users SELECT i, 'user' || i || '@example.com', hex(randomblob(16)) FROM ${series(from, to)}`)

const measure = async ({ engine, operation, users = fewUsers }: Case, callers: number, seconds: number) => {
  const send = (caller: number) => engine.send({ operation, repeat, users }, caller)
  const cost = await Engines.measure(engine, { callers, seconds }, send)
  return new Map([...cost].map(([part, micros]) => [part, micros / repeat]))
}

/** Returns the rounds of each case. */
const compare = async (cases: ReadonlyArray<Case>, callers: number, { rounds, seconds }: Options) => {
  const turns = Engines.range(rounds).flatMap(() => cases)
  const samples = await Fleet.inTurn(turns, (each) => measure(each, callers, seconds))
  return cases.map((each) => {
    const own = samples.filter((_, at) => turns[at] === each)
    Engines.print(`${callers} callers, ${each.operation}, ${each.engine.name}, ${each.users ?? fewUsers} users`, own)
    return own
  })
}

/** Separates the database's process from the instances. The command line of its sandbox names it too. */
const withDatabase = (clocks: Engines.Engine["clocks"]): Engines.Engine["clocks"] => () => {
  const pids = Fleet.processes().filter((pid) => KernelFiles.read(`/proc/${pid}/cmdline`).includes("SqlMain"))
  const own = 1000 * sum(pids.map(ProcessTree.timeOf))
  const { callers = 0, ...threads } = clocks()
  return { callers: callers - own, "SQL process": own, ...threads }
}

const findOwner = async (): Promise<number> => {
  const open = await Fleet.inTurn(Engines.nodes, (node) => Fleet.metric(node, "shoal_sql_databases"))
  return open.indexOf(1)
}

/** A request costs more for each of these that is on another node. */
const printLayout = async (): Promise<void> => {
  const { headers } = await Fleet.request(1, "/function/sql", JSON.stringify({ operation: "nothing" }))
  const caller = String(headers["x-shoal-node"] ?? "n1")
  const primary = await Store.awaitHolders(Engines.nodes)
  console.log(`the function runs on ${caller}, its database on n${await findOwner()}, and the primary on n${primary}`)
}

const measureCosts = async (shoal: Engines.Engine, options: Options): Promise<void> => {
  const postgres = await Engines.onPostgres("postgres-sql", 20)
  for (const engine of [shoal, postgres]) {
    for (const operation of ["read", "insert"]) await measure({ engine, operation }, 32, options.warm / 2)
  }
  await measure({ engine: shoal, operation: "put" }, 32, options.warm / 4)

  const goals = [
    ["read", 32, postgres, "read", 1],
    ["insert", 32, postgres, "insert", 2],
    ["insert", 1, shoal, "put", 1.3]
  ] as const
  for (const [operation, callers, engine, other, goal] of goals) {
    const [ours, theirs] = await compare([{ engine: shoal, operation }, { engine, operation: other }], callers, options)
    const ratio = Engines.ratio(ours, theirs)
    report(
      `${operation} with ${callers} callers costs ${ratio.toFixed(2)} times ${engine.name}'s ${other}, of ${goal}`,
      ratio <= goal
    )
    await printLayout()
  }
}

/** Measures the same calls without SQL: an empty one, and one that reads a key. */
const measureFloor = async (engine: Engines.Engine, options: Options): Promise<void> => {
  await engine.send({ operation: "seed" }, 0)
  const cases = ["nothing", "get", "read"].map((operation) => ({ engine, operation }))
  for (const each of cases) await measure(each, 32, options.warm / 4)
  await compare(cases, 32, options)
}

const measureGrowth = async (engine: Engines.Engine, options: Options): Promise<void> => {
  const run = (users: number) =>
    compare(["read", "insert"].map((operation) => ({ engine, operation, users })), 32, options)
  const addEvents = (count: number, users: number) =>
    exec(
      `INSERT INTO events (user, body) SELECT abs(random()) % ${users}, hex(randomblob(54)) FROM ${series(0, count)}`
    )

  await exec("DELETE FROM events")
  await addEvents(2 * fewUsers, fewUsers)
  const few = await run(fewUsers)
  await addUsers(fewUsers, 10 * fewUsers)
  await addEvents(18 * fewUsers, 10 * fewUsers)
  await sleep(5000)
  const many = await run(10 * fewUsers)
  const [read, insert] = few.map((each, at) => Engines.ratio(many[at], each).toFixed(2))
  console.log(`ten times the rows: a read costs ${read} times as much, and an insert ${insert}`)
}

const measureCrash = async ({ megabytes, rounds }: Options): Promise<void> => {
  await exec("DELETE FROM events; CREATE TABLE ballast (data)")
  for (let size = 0; size < megabytes; size += 5) {
    await exec(`INSERT INTO ballast SELECT randomblob(1000) FROM ${series(0, 4880)}`)
  }

  const pauses = await Fleet.inTurn(Engines.range(rounds), async () => {
    // Only a restart closes the database on the nodes that have taken it over before.
    for (const node of Engines.nodes) {
      if (await Fleet.metric(node, "shoal_sql_databases") === 0) continue
      await Fleet.stop(node)
      await Store.join(node, (node + 1) % 3)
      await Store.awaitHolders(Engines.nodes)
    }
    await sleep(10_000)
    for (const node of Engines.nodes) await Engines.post(node, "/function/sql", { operation: "insert", users: 1 })
    const owner = await findOwner()
    const caller = (owner + 1) % 3
    const role = await Store.awaitHolders(Engines.nodes) === owner ? "the primary" : "a holder"

    const began = performance.now()
    await Store.kill([owner])
    await Engines.post(caller, "/function/sql", { operation: "insert", users: 1 })
    const seconds = (performance.now() - began) / 1000
    console.log(`n${owner}, which was also ${role}, crashed: the next insert took ${seconds.toFixed(1)} s`)

    await Store.join(owner, caller)
    await Store.awaitHolders(Engines.nodes)
    return seconds
  })
  report(`${megabytes} MB serve again after ${median(pauses).toFixed(1)} s, of 5`, median(pauses) <= 5)
}

export const run = async (options: Options): Promise<void> => {
  const code = Fs.readFileSync(new URL("durable/sql.js", import.meta.url), "utf8")
  const clocks = await Engines.startShoal("sql", code, { kv: { DB: "./sql.DB", KV: true } })
  await exec(`CREATE TABLE users (id INTEGER PRIMARY KEY, email TEXT UNIQUE, name TEXT);
    CREATE TABLE events (id INTEGER PRIMARY KEY, user INTEGER, body TEXT); CREATE INDEX by_user ON events (user)`)
  await addUsers(0, fewUsers)
  await Store.awaitHolders(Engines.nodes)
  const send: Engines.Engine["send"] = (body, caller) =>
    Engines.post((1 + caller % options.entries) % 3, "/function/sql", body)
  const shoal = { name: "shoal", clocks: withDatabase(clocks), send }

  const parts = options.only.split(",")
  if (parts.includes("cost")) await measureCosts(shoal, options)
  if (parts.includes("floor")) await measureFloor(shoal, options)
  if (parts.includes("rows")) await measureGrowth(shoal, options)
  if (parts.includes("crash")) await measureCrash(options)
}
