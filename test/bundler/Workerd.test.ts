import { describe, expect, it, onTestFinished } from "@effect/vitest"
import { hash } from "node:crypto"
import * as Fs from "node:fs"
import * as Os from "node:os"
import { DatabaseSync } from "node:sqlite"
import { vi } from "vitest"
import * as Assets from "../../src/bundler/workerd/Assets.ts"
import * as Blobs from "../../src/bundler/workerd/gate/Blobs.ts"
import * as Gate from "../../src/bundler/workerd/gate/Gate.ts"
import * as Invocations from "../../src/bundler/workerd/gate/Invocations.ts"
import * as History from "../../src/bundler/workerd/launcher/History.ts"
import * as Migrations from "../../src/bundler/workerd/launcher/Migrations.ts"
import * as Stores from "../../src/bundler/workerd/Stores.ts"
import * as WorkerdLog from "../../src/runtime/executor/process/WorkerdLog.ts"
import { restartFrame, WebSocketFrames } from "../../src/runtime/gateway/http/WebSocketFrames.ts"
import * as Script from "../../src/sdk/sql/Script.ts"

describe("Sql", () => {
  const pieces = [
    ";",
    "'",
    "\"",
    "--",
    "/*",
    "*/",
    "\n",
    "\r\n",
    " END",
    "[",
    "`",
    "é",
    "CREATE TRIGGER ",
    "constructor"
  ]
  const seeded = (seed: number) => {
    let step = 0
    const below = (limit: number) => hash("sha256", `${seed} ${step++}`, "buffer").readUInt32BE() % limit
    return { below, noise: () => Array.from({ length: below(9) }, () => pieces[below(pieces.length)]).join("") }
  }
  const streamed = async (text: string, size: number) =>
    (await Array.fromAsync(Script.stream(text.match(new RegExp(`[^]{1,${size}}`, "g")) ?? []))).flat()

  it("finds the statements that SQLite does, however the text arrives", async () => {
    const database = new DatabaseSync(":memory:")
    database.exec("CREATE TABLE t (a)")
    for (let seed = 0; seed < 300; seed++) {
      const { below, noise } = seeded(seed)
      const select = () =>
        `SELECT ${Script.quoteText(noise())} AS ${Script.quoteName(noise())}, CASE 1 WHEN 1 THEN 1 END`
      const statements = Array.from(
        { length: below(5) },
        () => below(2) ? select() : `create /*;*/ trigger a AFTER INSERT ON t BEGIN ${select()}; ${select()}; --\nend`
      )
      const text = `BEGIN;${statements.map((each) => `${each};-- ${noise().replaceAll("\n", "")}\n`).join("")}COMMIT;`
      for (const each of statements) expect(database.prepare(`${each}; SELECT 1`).sourceSQL).toBe(`${each};`)
      expect(Script.split(text), `seed ${seed}`).toEqual(statements)
      expect(await streamed(text, 1 + below(20)), `seed ${seed}`).toEqual(statements)
    }
  })

  it("gives arbitrary text the same result in any pieces", async () => {
    for (let seed = 0; seed < 1000; seed++) {
      const { noise } = seeded(seed)
      const text = `${noise()}${noise()};`
      expect(await streamed(text, 1).catch(String), `seed ${seed}`).toEqual(await streamed(text, 999).catch(String))
    }
  })

  it("rejects input that ends early between two statements", async () => {
    const read = (...chunks: Array<string>) => Array.fromAsync(Script.stream(Script.requireEnd(chunks, "--end")))
    expect((await read("SELECT 1;--e", "nd")).flat()).toEqual(["SELECT 1"])
    await expect(read("SELECT 1;")).rejects.toThrow("only part")
  })

  it("rejects an unfinished string, and a statement over the limit", async () => {
    expect(() => Script.split("SELECT 'a;")).toThrow("ends inside")
    await expect(Array.fromAsync(Script.stream([`'${"a".repeat(2 ** 24)}`]))).rejects.toThrow("exceeds")
  })
})

it("keeps the rows that refer to a table which a migration replaces", async () => {
  const folder = Fs.mkdtempSync(`${Os.tmpdir()}/shoal-`)
  onTestFinished(() => Fs.rmSync(folder, { recursive: true }))
  const migrate = (...scripts: Array<string>) =>
    Migrations.applyToFile(
      `${folder}/db`,
      "db",
      scripts.map((sql, at) => ({ name: `m${at}`, statements: Script.split(sql) }))
    )
  const rebuild = (
    where: string
  ) => `PRAGMA foreign_keys=OFF; CREATE TABLE next (id PRIMARY KEY); INSERT INTO next SELECT id FROM users WHERE ${where};
    DROP TABLE users; ALTER TABLE next RENAME TO users; PRAGMA foreign_keys=ON`
  await migrate(
    `CREATE TABLE users (id PRIMARY KEY); CREATE TABLE posts (user REFERENCES users ON DELETE CASCADE);
    INSERT INTO users VALUES (1), (2); INSERT INTO posts VALUES (1), (2)`,
    rebuild("true"),
    rebuild("true").replace("foreign_keys=OFF", "defer_foreign_keys=ON"),
    `PRAGMA foreign_keys=OFF; CREATE TABLE copy AS SELECT * FROM users; DROP TABLE users;
    CREATE TABLE users (id PRIMARY KEY); INSERT INTO users SELECT * FROM copy`,
    "DELETE FROM users WHERE id = 2"
  )
  await expect(migrate(rebuild("false"))).rejects.toThrow(/m0 failed.*posts refers to a missing row/)
  const database = new DatabaseSync(`${folder}/db`)
  expect(database.prepare("SELECT user FROM posts").all()).toEqual([{ user: 1 }])
  database.close()
})

it("publishes no symlink to a repository's history, or out of the project", () => {
  const project = Fs.mkdtempSync(`${Os.tmpdir()}/shoal-`)
  onTestFinished(() => Fs.rmSync(project, { recursive: true }))
  const site = `${project}/site`
  for (const folder of [site, `${project}/.git`]) Fs.mkdirSync(folder)
  for (const file of ["a.txt", ".git/config"]) Fs.writeFileSync(`${project}/${file}`, "text")
  const link = (filePath: string, target: string) => {
    Fs.symlinkSync(target, `${site}/${filePath}`)
    const index = { manifest: Buffer.alloc(60), files: { ["0".repeat(32)]: { filePath } } }
    return Object.values(Assets.select(index, { project, site, modules: [] }).files)
  }
  expect([link("a", "../a.txt"), link("b", "../.git/config")]).toEqual([[{ filePath: "a" }], []])
  expect(() => link("c", import.meta.filename)).toThrow("outside the project")
})

it("finds the ends of seeded frames in any chunks", () => {
  for (let seed = 0; seed < 200; seed++) {
    const noise = hash("sha512", String(seed), "buffer")
    const all = Array.from(
      noise.subarray(0, 8),
      (size) =>
        Buffer.concat([size < 126 ? Buffer.of(0x82, size) : Buffer.of(0x82, 126, 0, size), Buffer.alloc(size, noise)])
    )
    const ends = all.map((_, at) => Buffer.concat(all.slice(0, at + 1)).length)
    const bytes = Buffer.concat(all)
    const frames = new WebSocketFrames()
    for (let at = 0; at < bytes.length;) {
      const chunk = bytes.subarray(at, at + 1 + noise.readUInt8(at % noise.length) % 9)
      frames.push(chunk)
      at += chunk.length
      expect(frames.canClose, `seed ${seed}`).toBe(ends.includes(at))
    }
  }
})

it("closes a WebSocket only between frames, and only once", () => {
  const frames = new WebSocketFrames()
  const bytes = Buffer.concat([
    Buffer.of(0x89, 0, 0x81, 1, 0x88, 0x82, 126, 1, 0),
    Buffer.alloc(256),
    Buffer.of(0x82, 127, 0, 0, 0, 0, 0, 1, 0, 0),
    Buffer.alloc(65_536)
  ])
  frames.push(bytes)
  const ends = [...bytes, ...restartFrame].flatMap((byte, at) => {
    frames.push(Uint8Array.of(byte))
    return frames.canClose ? [at + 1] : []
  })
  expect(ends).toEqual([2, 5, 265, bytes.length])
})

it("delays a stop until the app's invocations have ended, apart from those of Durable Objects", async () => {
  vi.useFakeTimers()
  onTestFinished(() => void vi.useRealTimers())
  const { outcome } = Invocations.track({ event: { executionModel: "stateless" } })
  Invocations.track({ event: { executionModel: "durableObject" } })
  const request = new Request("http://app/cdn-cgi/grace", { headers: { "x-shoal-health": "5000" } })
  let status: number | undefined
  void Gate.fetch(request, { APP: { fetch: vi.fn(), scheduled: vi.fn() } }).then((response) => status = response.status)
  await vi.advanceTimersByTimeAsync(20_000)
  expect(status).toBeUndefined()
  outcome?.()
  await vi.advanceTimersByTimeAsync(100)
  expect(status).toBe(204)
})

it("keeps a class's data through renames, and gives it to no new class", () => {
  const { classes, deleted } = Stores.classesOf({
    exports: {},
    migrations: [
      { tag: "v1", new_classes: ["A", "X"] },
      { tag: "v2", renamed_classes: [{ from: "A", to: "B" }], deleted_classes: ["X"] },
      { tag: "v3", renamed_classes: [{ from: "B", to: "C" }], new_sqlite_classes: ["A", "X"] }
    ]
  })
  expect([...classes].map(([name, store]) => `${name} ${store.name} ${store.hasSql}`))
    .toEqual(["C A false", "A A-v3 true", "X X-v3 true"])
  expect(deleted).toEqual(["X"])
})

it("notices a rename that takes two deploys, and allows a rollback", () => {
  const version = (names: string, ...retired: Array<string>) => ({
    retired,
    stores: names.split("").map((name) => ({ kind: "r2" as const, name }))
  })
  const removed = [version("ab"), version("a")].reduce(History.extend, [])
  expect(() => History.extend(removed, version("ac"))).toThrow(`{"c":"b"}`)
  expect([version("ac", "b"), version("acd"), version("ab")].reduce(History.extend, removed)).toHaveLength(4)
})

it("reads the rest of an object that the disk rejects", async () => {
  let left = 20
  const body = new ReadableStream({
    type: "bytes",
    pull: (into) => {
      into.enqueue(new Uint8Array(65_536))
      if (--left === 0) into.close()
    }
  })
  const fail = () => Promise.reject(new Error("full"))
  const disk = { fetch: fail, scheduled: fail }
  const request = new Request("http://disk/a", { method: "PUT", body, duplex: "half" })
  await expect(Blobs.fetch(request, { BLOBS: disk, SYNC: disk })).rejects.toThrow("full")
  expect(left).toBe(0)
})

it("matches the rules of _routes.json", () => {
  const matched = (rule: string) =>
    ["/", "/api", "/api/", "/api/a.js", "/apis"].filter((path) => Gate.matches(rule, path)).join(" ")
  expect(["/", "/*", "/api", "/api/*", "/api*", "/*.js"].map(matched))
    .toEqual([
      "/",
      "/ /api /api/ /api/a.js /apis",
      "/api /api/",
      "/api /api/ /api/a.js",
      "/api /api/ /api/a.js /apis",
      "/api/a.js"
    ])
})

it("logs a Worker's output and workerd's errors, but not its diagnostics", () => {
  const lines = [
    { level: "log", message: "a" },
    { level: "info", source: "x", message: "b" },
    { level: "error", source: "x", message: "c" },
    null
  ]
  expect(lines.map((line) => WorkerdLog.parse(JSON.stringify(line), "warn")))
    .toEqual([["info", "a"], undefined, ["error", "c"], ["warn", "null"]])
})
