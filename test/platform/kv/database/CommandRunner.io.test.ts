import { describe, expect, it } from "@effect/vitest"
import * as Result from "effect/Result"
import * as Fs from "node:fs"
import { tmpdir } from "node:os"
import * as Path from "node:path"
import type { DatabaseSync } from "node:sqlite"
import { onTestFinished } from "vitest"
import * as CopyState from "../../../../src/platform/kv/CopyState.ts"
import * as CommandRunner from "../../../../src/platform/kv/database/CommandRunner.ts"
import { defaultLimits } from "../../../../src/platform/kv/database/Copy.ts"
import * as SqliteFile from "../../../../src/platform/kv/database/SqliteFile.ts"
import { Table } from "../../../../src/platform/kv/database/Table.ts"
import type { Single, Write } from "../../../../src/platform/kv/KvSchemas.ts"
import { mulberry32 } from "../../../../src/testing/World.ts"

const namespace = "test"
const keys = Array.from({ length: 300 }, (_, i) => `key ${i}`)
const valueOf = (key: string) => new TextEncoder().encode(key.repeat(20))
const put = (key: string): Single => ({ _tag: "Put", namespace, key, value: valueOf(key) })

/** A copy that is the only holder. */
const open = (limits = defaultLimits) => {
  const dir = Fs.mkdtempSync(Path.join(tmpdir(), "shoal-kv-"))
  const file = SqliteFile.make(dir)
  let execute = CommandRunner.make(file, SqliteFile.make, limits)
  let term = ""
  let number = 0
  onTestFinished(() => {
    file.close()
    Fs.rmSync(dir, { recursive: true })
  })
  const run = <Name extends keyof CommandRunner.Commands>(
    name: Name,
    ...[input]: Parameters<CommandRunner.Commands[Name]>
  ) => {
    const reply = execute([name, input])
    if ("reason" in reply) throw new Error(`${reply.reason}: ${reply.message}`)
    return reply.value as ReturnType<CommandRunner.Commands[Name]>
  }
  return {
    dir,
    file,
    run,
    close: () => {
      file.close()
      execute = CommandRunner.make(file, SqliteFile.make, limits)
    },
    begin: (copy = "a") => {
      const over = run("inspect").state?.promised ?? 0
      const layout = {
        term: over + 1,
        id: term = `${over + 1}-${copy}`,
        bases: [],
        active: [],
        absent: [],
        diverged: []
      }
      const state = run("prepare", { layout, copy, over, unfenced: [] })
      run("install", { layout, sequence: state.sequence, history: CopyState.historyOf(state), now: 0 })
    },
    write: (writes: ReadonlyArray<Write>, maxBytes = 1e9) => {
      const submissions = [{ session: dir, pass: "", number: ++number, attempt: number, writes }]
      const { batch, results } = run("draft", {
        term,
        now: 0,
        maxBytes,
        fullNode: undefined,
        blobs: ["b"],
        submissions,
        sweeps: false
      })
      run("apply", { term, batch })
      return results.flat()
    },
    read: (wanted: ReadonlyArray<string>) =>
      run("read", { term, pass: "", now: 0, reads: wanted.map((key) => ({ _tag: "Get", namespace, key })) })
        .map((result) => result._tag === "Found" ? result.value : null)
  }
}

const filled = (limits = defaultLimits) => {
  const copy = open(limits)
  copy.begin()
  copy.write(keys.map(put))
  copy.close()
  return copy
}

describe("a copy's file", () => {
  it("either has every value or is refused, whichever bytes are damaged", () => {
    const copy = filled()
    const intact = Fs.readFileSync(copy.file.path)
    let refused = 0
    for (let seed = 1; seed <= 400; seed++) {
      const random = mulberry32(seed)
      const bytes = Buffer.from(intact)
      const at = Math.floor(random() * bytes.length)
      bytes.fill(random() * 256, at, Math.min(bytes.length, at + (seed % 4 === 0 ? 4096 : 1)))
      Fs.writeFileSync(copy.file.path, seed % 10 === 0 ? intact.subarray(0, at) : bytes)
      Fs.rmSync(Path.join(copy.dir, "kv-position"), { force: true })
      if (copy.run("inspect").state === undefined) refused++
      else {
        copy.begin()
        expect(copy.read(keys).join("|"), `seed ${seed}`).toBe(keys.map(valueOf).join("|"))
      }
      copy.close()
      for (const path of copy.file.damaged()) Fs.rmSync(path)
    }
    expect(refused).toBeGreaterThan(200)
  })

  it("never reports a key as missing because its index entry is damaged", () => {
    const copy = filled()
    const intact = Fs.readFileSync(copy.file.path)
    for (const [i, key] of keys.slice(100).entries()) {
      // The index has a path and a row ID, and the table has a path and its term.
      const at = intact.toString("latin1").search(new RegExp(`test ${key}(?!1-a|")`))
      Fs.writeFileSync(copy.file.path, Buffer.from(intact).fill(i % 2 === 0 ? "a" : "z", at + 5, at + 6))
      const table = new Table(copy.file.open())
      // Some matches are stale copies in free space.
      const found = Result.merge(Result.try(() => table.get(`test ${key}`)))
      expect(found, key).toBeDefined()
      copy.close()
    }
  })

  it("does not leave a key out of a listing because its row looks like a tombstone", () => {
    const database = filled().file.open()
    database.exec("UPDATE rows SET size = NULL WHERE path = 'test key 150'")
    expect(() => new Table(database).list("test ", "", 1000)).toThrow("checksum")
  })

  it("notices that row through the index of live rows too", () => {
    const database = filled().file.open()
    database.enableDefensive(false)
    const redefine = (from: string, to: string) =>
      database.exec(`PRAGMA writable_schema = ON;
        UPDATE sqlite_schema SET sql = replace(sql, '${from}', '${to}') WHERE name = 'live'; PRAGMA writable_schema = RESET`)
    // Damage changes a row without updating its indexes.
    redefine("size", "writer")
    database.exec("UPDATE rows SET size = NULL WHERE path = 'test key 150'")
    redefine("writer", "size")

    const table = new Table(database)
    table.indexLiveRows(0)
    expect(() => table.list("test ", "", 1000)).toThrow("checksum")
  })

  it("gets its log and its index of live rows if it was written without them", () => {
    const copy = filled()
    copy.file.open().exec("DROP TABLE changes; DROP INDEX live")
    copy.close()
    const nearlyFull = CommandRunner.make({ ...copy.file, room: () => 1000 }, SqliteFile.make)
    expect(nearlyFull(["inspect", undefined])).toMatchObject({ value: { state: { copy: "a" }, isIndexed: false } })
    copy.close()
    expect(copy.run("inspect").isIndexed).toBe(true)
    copy.begin()
    const before = copy.run("landmarks")
    copy.write([put("new")])

    const { ours } = copy.run("findFork", before) ?? expect.fail()
    expect(copy.run("readLog", ours).paths).toEqual(["test new", `!receipts ${copy.dir}`])
    expect(copy.read(keys)).toEqual(keys.map(valueOf))
  })

  it("tells a put from a deletion with the same idempotency key", () => {
    const copy = open()
    copy.begin()
    copy.write([{ ...put("a"), idempotencyKey: "x" }, { _tag: "Delete", namespace, key: "a", idempotencyKey: "x" }])
    expect(copy.read(["a"])).toEqual([null])
  })

  it.each([
    "DELETE FROM parts",
    "ALTER TABLE rows RENAME digest TO digesu",
    "PRAGMA user_version = 0",
    "UPDATE OR REPLACE parts SET blob = 'b' WHERE blob = 'c'"
  ])(
    "is set aside after %s",
    (damage) => {
      const copy = open()
      copy.begin()
      for (const blob of "bc") copy.run("putPart", { term: "1-a", part: { blob, index: 0, data: valueOf(blob) } })
      copy.write([{ _tag: "Put", namespace, key: "a", value: new Uint8Array(), blob: { id: "b", size: 20 } }])
      copy.close()
      copy.file.open().exec(damage)
      copy.close()
      expect(copy.run("inspect")).toMatchObject({ state: undefined, damaged: [expect.any(String)] })
    }
  )

  it("becomes incomplete if its write-ahead log is lost", () => {
    const copy = filled()
    const before = Fs.readFileSync(copy.file.path)
    copy.begin()
    copy.write([put("new")])
    copy.close()
    expect(copy.run("inspect").state?.history).toBeDefined()
    copy.close()
    Fs.writeFileSync(copy.file.path, before)
    expect(copy.run("inspect").state).toMatchObject({ copy: "a", history: undefined })
  })

  it.each([
    [
      "a changed value",
      (bytes: Buffer) => Buffer.from(bytes.toString("latin1").replaceAll("150key", "150kez"), "latin1"),
      299
    ],
    [
      "a lost page",
      (bytes: Buffer) => bytes.fill(0, bytes.indexOf("150key") & ~4095, (bytes.indexOf("150key") | 4095) + 1),
      270
    ],
    ["a lost end", (bytes: Buffer) => bytes.subarray(0, bytes.indexOf("250key")), 220],
    ["a lost header", (bytes: Buffer) => bytes.fill(1, 0, 100), 0]
  ])("gives up its intact rows after %s", (_, damage, atLeast) => {
    const copy = filled()
    Fs.writeFileSync(copy.file.path, damage(Fs.readFileSync(copy.file.path)))
    expect(copy.run("inspect").state).toBeUndefined()
    copy.run("salvage", { copy: "b" })
    expect(copy.run("inspect").state).not.toHaveProperty("history")
    copy.begin("b")
    const kept = keys.filter((key) => copy.read([key])[0] !== null)
    expect(kept.length).toBeGreaterThanOrEqual(atLeast)
    expect(copy.read(kept)).toEqual(kept.map(valueOf))
  })

  it("stops serving when it is deleted or overwritten while it is open", () => {
    for (const change of [(path: string) => Fs.rmSync(path), Fs.writeFileSync]) {
      const copy = filled()
      const old = Fs.readFileSync(copy.file.path)
      Fs.utimesSync(copy.file.path, 0, 0)
      copy.begin()
      change(copy.file.path, old)
      expect(() => copy.read(keys)).toThrow("stale")
      expect(() => copy.write([put("new")])).toThrow("stale")
    }
  })

  it("is left untouched if a newer release wrote it", () => {
    const copy = filled()
    copy.file.open().exec("PRAGMA user_version = 2")
    copy.close()
    expect(() => copy.run("inspect")).toThrow("a newer release")
    expect(Fs.readdirSync(Path.dirname(copy.file.path))).toEqual(["store.db"])
  })

  it.each<[string, (database: DatabaseSync) => unknown, RegExp]>([
    ["a wrong statement", (database) => database.exec("SELECT nope FROM rows"), /^failed: .*no such column/],
    ["a wrong binding", (database) => database.prepare("SELECT 1").get(1), /^failed: .*a bug in Shoal on Node/],
    ["a missing method", (database) => Reflect.get(database, "nope")(), /^failed: .*a bug in Shoal on Node/],
    ["a refused write", (database) => database.exec("PRAGMA query_only = ON; DELETE FROM rows"), /^disk: /]
  ])("stays in place after %s, and names the cause", (_, fail, expected) => {
    const { file, run } = filled()
    const faults = [fail]
    const open = (): DatabaseSync => {
      const database = file.open()
      faults.pop()?.(database)
      return database
    }
    const reply = CommandRunner.make({ ...file, open }, SqliteFile.make)(["inspect", undefined])
    expect("reason" in reply ? `${reply.reason}: ${reply.message}` : "no failure").toMatch(expected)
    expect(run("inspect")).toMatchObject({ state: { copy: "a" }, damaged: [] })
  })

  it("accepts only writes that add nothing once the store is full", () => {
    const copy = filled()
    copy.begin()
    const results = copy.write([put("new"), put("key 1"), { _tag: "Delete", namespace, key: "key 2" }], 1000)
    expect(results).toMatchObject([{ reason: "full" }, { _tag: "Written" }, { _tag: "Written" }])
  })

  it("adopts a newer copy from an unused directory, and leaves one that has diverged", () => {
    for (const hasDiverged of [false, true]) {
      const own = filled()
      const idle = open()
      Fs.cpSync(own.dir, idle.dir, { recursive: true })
      idle.begin("b")
      idle.write([put("new")])
      idle.close()
      if (hasDiverged) {
        own.begin()
        own.write([put("own")])
      }
      expect(own.run("adopt", idle.dir)).toBe(hasDiverged ? undefined : "a")
      expect(idle.file.exists()).toBe(hasDiverged)
      own.begin()
      expect(own.read(["new", "own"])).toEqual(hasDiverged ? [null, valueOf("own")] : [valueOf("new"), null])
    }
  })
})

describe("a large file", () => {
  const large = () => {
    const copy = filled({ ...defaultLimits, upfrontBytes: 0, scrubBytes: 20_000 })
    copy.begin()
    copy.write([put("last")])
    copy.close()
    const alter = (sql: string) => {
      const database = copy.file.open()
      database.enableDefensive(false)
      database.exec(sql)
      copy.close()
    }
    const finish = (meanwhile?: () => unknown) => {
      while (copy.run("scrub") !== undefined) meanwhile?.()
    }
    return { ...copy, alter, finish }
  }

  it("is verified while keys change on both sides of its position", () => {
    const copy = large()
    const random = mulberry32(1)
    const pick = () => `key ${Math.floor(400 * random())}${["", "\uffff", "😀"][Math.floor(3 * random())]}`
    expect(copy.run("inspect").verification).toBe(0)
    copy.begin()
    copy.finish(() => copy.write([put(pick()), put(pick()), { _tag: "Delete", namespace, key: pick() }]))
    expect(copy.run("inspect")).toMatchObject({ verification: undefined, damaged: [] })
  })

  const redefine = (
    from: string,
    to: string
  ) => `PRAGMA writable_schema = ON; UPDATE sqlite_schema SET sql = replace(sql, '${from}', '${to}') WHERE name = 'live';
    PRAGMA writable_schema = RESET;`

  it.each([
    ["a row", "DELETE FROM rows WHERE path = 'test key 77'"],
    ["a value", "UPDATE rows SET value = x'00' WHERE path = 'test key 77'"],
    ["its index entries", `${redefine("size", "blob")} REINDEX live; ${redefine("blob", "size")}`]
  ])("is set aside once it turns out to have lost %s, and gives up its intact rows", (_, damage) => {
    const copy = large()
    copy.alter(damage)
    copy.begin()
    expect(copy.read(["last"])).toEqual([valueOf("last")])
    expect(copy.finish).toThrow("is damaged")
    copy.run("salvage", { copy: "b" })
    copy.begin("b")
    expect(copy.read(["last"])).toEqual([valueOf("last")])
  })

  it("is refused at once if its last write is missing, or after a mismatch", () => {
    const torn = large()
    torn.alter("DELETE FROM rows WHERE path = 'test last'")
    expect(torn.run("inspect").state).toBeUndefined()

    const copy = large()
    copy.alter("DELETE FROM rows WHERE path = 'test key 77'")
    copy.begin()
    copy.run("close")
    expect(copy.run("inspect").state).toBeUndefined()
  })

  it("knows the size of its namespaces, also after 0.8.0 has written to it", () => {
    const copy = large()
    const usage = (term: string) => {
      copy.begin()
      return copy.run("usage", { term, pass: "", now: 0 }).find((_) => _.namespace === namespace)
    }
    const before = usage("3-a")
    expect(before).toMatchObject({ keys: 301 })
    copy.close()

    const table = new Table(copy.file.open())
    table.setRecord("totals", table.totals)
    table.setRecord("usage test", { ...before, keys: 7 })
    copy.close()
    expect(usage("4-a")).toEqual(before)
    copy.write([put("new")])
    copy.close()
    expect(usage("5-a")).toMatchObject({ keys: 302 })
  })
})

it("honors a lease only in time, in its term, with its pass and until the copy is fenced", () => {
  const copy = open()
  copy.begin()
  copy.write([{ _tag: "Put", namespace, key: "a", value: valueOf("a"), expiresAt: 5000 }])
  const read = (at: number, changes = {}) => {
    const lease = { term: "1-a", pass: "", until: 3000, offset: 0, ...changes }
    return copy.run("readLeased", { at, lease, names: [namespace, "a"] })?.[0]?._tag
  }
  expect(read(0)).toBe("Doubtful")
  const { question } = copy.run("readConsistently", {
    term: "1-a",
    pass: "",
    now: 0,
    reads: [{ _tag: "List", namespace, prefix: "", limit: 1 }]
  })
  copy.run("confirm", question ?? expect.unreachable("the read asked for no confirmation"))
  expect([read(2999), read(2999, { offset: 2001 })]).toEqual(["Found", "Missing"])
  expect(() => read(3000)).toThrow("stale")
  expect(() => read(0, { term: "0-a" })).toThrow("stale")
  expect(() => read(0, { pass: "other" })).toThrow("closed")

  const layout = { term: 2, id: "2-a", bases: [], active: [], absent: [], diverged: [] }
  copy.run("prepare", { layout, copy: "a", over: 1, unfenced: [] })
  expect(() => read(0)).toThrow("stale")
})

describe("A primary's batch", () => {
  const start = () => {
    const copy = open()
    copy.begin()
    const term = "1-a"
    const draft = (number: number, now: number) => {
      const submissions = [{ session: "s", pass: "", number, attempt: number, writes: [put("key")] }]
      return copy.run("draft", { term, now, maxBytes: 1e9, fullNode: undefined, blobs: [], submissions, sweeps: false })
        .batch
    }
    return { ...copy, draft, commit: (sequence: number) => copy.run("applyDraft", { term, sequence }) }
  }

  it("is applied from the latest draft only, and moves the copy's mark", () => {
    const { commit, draft, file, run } = start()
    const replaced = draft(1, 1000)
    const latest = draft(2, 2000)
    expect(() => commit(replaced.sequence)).toThrow("stale")

    commit(latest.sequence)
    expect(run("lastBatch").rows).toEqual(latest.rows)
    expect(file.readMark()).toContain(String(latest.sequence))
    expect(() => commit(latest.sequence)).toThrow("stale")
  })

  it("renews its session's receipt once a minute, and keeps the indexes right", () => {
    const { commit, draft, run } = start()
    const expiries = [0, 59_000, 60_000, 61_000].map((now, index) => {
      const { rows, sequence } = draft(index + 1, now)
      commit(sequence)
      return rows.at(-1)?.expiresAt
    })
    expect(expiries).toEqual([3_600_000, 3_600_000, 3_660_000, 3_660_000])

    run("close")
    expect(run("inspect").damaged).toEqual([])
  })
})
