import { fork } from "node:child_process"
import { hash } from "node:crypto"
import { once } from "node:events"
import * as Fs from "node:fs"
import { tmpdir } from "node:os"
import * as Path from "node:path"
import { DatabaseSync } from "node:sqlite"
import { expect, it, onTestFinished } from "vitest"
import * as Scan from "../../../../src/runtime/executor/scan/Scan.ts"

const rows = 3000

const inspect = (file: string) => {
  const database = new DatabaseSync(file)
  try {
    expect(database.prepare("pragma integrity_check").get()).toEqual({ integrity_check: "ok" })
    return database.prepare("select count(*) as rows, sum(v) as total from t").get()
  } finally {
    database.close()
  }
}

/** Starts an app in its own process, because POSIX locks do not apply within one. */
const start = async (vfs: string, pragmas: string) => {
  const root = Fs.mkdtempSync(Path.join(tmpdir(), "shoal-scan-"))
  const at = (path: string) => Path.join(root, path)
  for (const name of ["data", "scratch"]) Fs.mkdirSync(at(name))
  Fs.writeFileSync(
    at("app.cjs"),
    `const db = new (require("node:sqlite").DatabaseSync)("file:data/app.db?vfs=${vfs}", { timeout: 30000 })
    process.on("message", ({ sql, everyMs }) => {
      db.exec(sql)
      if (everyMs) setInterval(() => db.exec(sql), everyMs)
      process.send("done")
    })`
  )
  const app = fork(at("app.cjs"), { cwd: root, execArgv: ["--no-warnings"] })
  const exited = once(app, "exit")
  const kill = async () => {
    app.kill("SIGKILL")
    await exited
  }
  onTestFinished(() => kill().then(() => Fs.rmSync(root, { recursive: true })))
  const run = async (sql: string, everyMs?: number) => {
    app.send({ sql, everyMs })
    expect(await Promise.race([once(app, "message"), exited])).toContain("done")
  }
  await run(`${pragmas}; pragma cache_size = 10; create table t (v, padding); create index i on t (v);
    with recursive n(i) as (select 1 union all select i + 1 from n where i < ${rows})
    insert into t select 0, randomblob(1000) from n`)
  const restore = async () => {
    const items = await Array.fromAsync(Scan.walk(root, ["data"], at("scratch")))
    Fs.writeFileSync(at("restored.db"), Buffer.concat(items.filter((item) => item instanceof Uint8Array)))
    return inspect(at("restored.db"))
  }
  const digests = () =>
    Fs.readdirSync(at("data"), { withFileTypes: true }).filter((entry) => entry.isFile())
      .map(({ name }) => [name, hash("sha1", Fs.readFileSync(at(`data/${name}`)))])
  return { digests, kill, restore, run }
}

it.each([
  ["unix-dotfile", "pragma journal_mode = delete"],
  ["unix-dotfile", "pragma locking_mode = exclusive; pragma journal_mode = wal"],
  ["unix", "pragma journal_mode = persist"],
  ["unix", "pragma locking_mode = exclusive"],
  ["unix", "pragma journal_mode = wal"]
])(
  "saves committed rows and changes no file, during a transaction and after a crash (%s, %s)",
  async (vfs, pragmas) => {
    const { digests, kill, restore, run } = await start(vfs, pragmas)
    const expectTotal = async (total: number) => {
      const before = digests()
      expect(await restore()).toEqual({ rows, total })
      expect(digests()).toEqual(before)
    }
    await run("begin; update t set v = 1")
    await expectTotal(0)
    await run("commit")
    await expectTotal(rows)
    await run("begin; update t set v = 2")
    await kill()
    await expectTotal(rows)
  }
)

it.each([
  ["unix", "pragma journal_mode = delete", 20],
  ["unix", "pragma journal_mode = truncate; pragma synchronous = off", 1],
  ["unix", "pragma journal_mode = wal; pragma wal_autocheckpoint = 1; pragma synchronous = off", 1],
  ["unix-dotfile", "pragma journal_mode = delete", 100]
])("saves whole transactions while the app keeps writing (%s, %s)", async (vfs, pragmas, everyMs) => {
  const { restore, run } = await start(vfs, pragmas)
  await run(`update t set v = v + iif(rowid = 1, 1, -1) where rowid in (1, ${rows})`, everyMs)
  for (let round = 0; round < 5; round++) expect(await restore()).toEqual({ rows, total: 0 })
  await run("select 1")
})
