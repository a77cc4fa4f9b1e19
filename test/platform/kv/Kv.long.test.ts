import { afterEach, describe, expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { Kv } from "../../../src/platform/kv/Kv.ts"
import * as Paths from "../../../src/platform/kv/Paths.ts"
import { encode, KvCluster, namespace } from "../../simulation/kv/KvCluster.ts"

let cluster: KvCluster

const start = (size: number): void => {
  cluster = new KvCluster()
  cluster.growTo(size)
  expect(cluster.put(1, "first", "1")._tag).toBe("Written")
  cluster.settle()
}

const admin = (machine: number, path: string, body?: object, method?: "DELETE" | "PUT") =>
  JSON.parse(cluster.request(machine, `/system/${path}`, body, method).body)

const increment = (machine: number, key: string, options?: object) =>
  cluster.call(machine, { _tag: "Increment", namespace, key, by: 1, ...options })

const readFirst = { _tag: "Get", namespace, key: "first" } as const

const failure = (reason: string, text: string) => ({ _tag: "Failure", reason, message: expect.stringContaining(text) })

/** Splits a pair, and recovers the side that cannot write. */
const diverge = (): void => {
  cluster.split([1])
  cluster.world.runFor(20_000)
  for (const machine of [1, 2]) admin(machine, "kv/recover", {})
}

/** Returns the tiebreaker of a pair, and the other holder. */
const roles = () => {
  const tiebreaker = Number(admin(1, "kv").tiebreaker.slice(1))
  return { tiebreaker, other: 3 - tiebreaker }
}

const count = (machine: number, rows: string) =>
  cluster.machine(machine).storage.kv.database?.prepare(`SELECT count(*) AS n FROM ${rows}`).get()?.["n"]

afterEach(() => cluster.close())

describe("the key-value store", () => {
  it("does not exist until it is used", () => {
    cluster = new KvCluster()
    cluster.growTo(3)
    expect(admin(2, "kv")).toMatchObject({ holders: [], obstacle: null })
    expect(admin(2, "kv/conflicts")).toEqual({ conflicts: [], next: null })
    cluster.stop([1])
    expect([...cluster.machines.values()].map(({ storage }) => storage.kv.exists())).toEqual([false, false, false])
  })

  it("is created by a write on a node that is stopping", () => {
    cluster = new KvCluster()
    cluster.growTo(1)
    cluster.machine(1).embed(Kv.use((kv) => kv.handOver("stopped")))
    expect(cluster.put(1, "key", "last words")._tag).toBe("Written")

    cluster.stop([1])
    cluster.start([1])
    expect(cluster.get(1, "key")).toBe("last words")
  })

  it.each([2, 3])("serves a read on one of %i holders only if its outage ends in time", (size) => {
    start(size)
    const cutOff = size === 2 ? roles().other : 1
    cluster.split([cutOff])
    cluster.world.runFor(3600)
    cluster.world.after(400, () => cluster.heal())
    expect(cluster.get(cutOff, "first")).toBe("1")

    cluster.settle()
    cluster.split([cutOff])
    cluster.world.runFor(8000)
    expect(cluster.get(cutOff, "first")).toEqual(failure("unavailable", "the key-value store is unavailable"))
    expect(cluster.get(cutOff, "first", namespace, { allowsStale: true })).toBe("1")
  })

  it("lets a read wait for the tiebreaker to continue alone", () => {
    start(2)
    cluster.split([1])
    cluster.world.runFor(3100)
    const tags: Array<string> = []
    for (const machine of [1, 2]) cluster.post(machine, readFirst, ({ _tag }) => tags.push(_tag))
    cluster.until("answer both reads", () => tags.length === 2)
    expect(tags.sort()).toEqual(["Failure", "Found"])
  })

  it("is not created by a minority", () => {
    cluster = new KvCluster()
    cluster.growTo(3)
    cluster.split([1])
    expect(cluster.put(1, "key", "")).toEqual(failure("unavailable", "waiting for n2, n3"))
  })

  it("is created only by the half that has the first node", () => {
    cluster = new KvCluster()
    cluster.growTo(2)
    cluster.split([1])
    cluster.world.runFor(20_000)
    expect([2, 1].map((machine) => increment(machine, "key")._tag)).toEqual(["Failure", "Written"])
  })

  it("lists any keys in the order of their bytes, through every node", () => {
    start(4)
    const keys = [
      "\0",
      "\0\0",
      "\x01",
      "\x01\x02",
      "\x02",
      " ",
      "%",
      "a",
      "a\0b",
      "a\x01",
      "first",
      "é",
      "\ufeffa",
      "\uffff",
      "😀"
    ]
    for (const key of cluster.shuffle(keys)) cluster.put(cluster.pick(cluster.running), key, JSON.stringify(key))
    cluster.put(1, "other", "", { namespace: `${namespace}-2` })
    for (const machine of cluster.running) {
      const list = (prefix: string, limit: number, after?: string) =>
        cluster.call(machine, { _tag: "List", namespace, prefix, limit, after })
      expect(list("", 15)).toEqual({ _tag: "Page", keys: keys.map((key) => ({ key })) })
      expect(list("a", 2)).toEqual({ _tag: "Page", keys: [{ key: "a" }, { key: "a\0b" }], next: "a\0b" })
      expect(list("a", 2, "a\0b")).toEqual({ _tag: "Page", keys: [{ key: "a\x01" }] })
      expect(keys.map((key) => cluster.get(machine, key))).toEqual(keys.map((key) => JSON.stringify(key)))
    }
  })

  it("ends a counter's window when its first lifetime does, and sweeps it", () => {
    start(3)
    expect(increment(1, "window", { ttlMs: 1000 })).toMatchObject({ count: 1 })
    cluster.world.runFor(600)
    expect(increment(2, "window", { ttlMs: 1000, by: 5 })).toMatchObject({ count: 6 })
    cluster.world.runFor(500)
    expect(cluster.get(3, "window")).toBeNull()
    cluster.world.runFor(2000)
    expect(count(3, "rows WHERE path LIKE '%window'")).toBe(0)
  })

  it("rejects an increment of text, or past the safe integers", () => {
    start(1)
    for (const text of ["", "1.5", "x", String(Number.MAX_SAFE_INTEGER)]) {
      cluster.put(1, "key", text)
      expect(increment(1, "key")).toMatchObject({ reason: "not-a-counter" })
      expect(cluster.get(1, "key")).toBe(text)
    }
  })

  it("frees a large value that was replaced", () => {
    start(3)
    for (const text of ["old", "new"]) cluster.put(2, "large", "", { value: encode(text, 1_200_000) })
    cluster.world.runFor(70_000)
    expect(cluster.running.map((machine) => count(machine, "parts"))).toEqual([3, 3, 3])
    expect(cluster.get(3, "large")).toBe("new")
    expect(cluster.call(3, { _tag: "Get", namespace, key: "large", maxBytes: 1e6 })).toEqual({
      _tag: "Oversized",
      size: 1_200_000
    })
  })

  it("reads and deletes while most disks are full, and writes again afterward", () => {
    start(3)
    const disks = [2, 3].map((machine) => cluster.machine(machine).storage.kv)
    for (const disk of disks) disk.free = 0
    cluster.world.runFor(3000)
    increment(1, "first")
    expect(cluster.put(1, "more", "")).toEqual(failure("full", "is nearly full"))
    expect(JSON.stringify(admin(2, "doctor"))).toContain("a write to test was rejected")
    expect(cluster.request(1, "/metrics").body).toMatch(/shoal_kv_rejected_total{operation="write",reason="full"} 1/)
    expect(cluster.get(3, "first")).toBe("2")
    expect(cluster.call(2, { _tag: "Delete", namespace, key: "first" })._tag).toBe("Written")
    for (const disk of disks) disk.free = 2 ** 30
    cluster.world.runFor(3000)
    expect(cluster.put(1, "more", "")._tag).toBe("Written")
  })

  it("fails when every copy is gone, until the operator accepts the loss", () => {
    start(3)
    cluster.world.runFor(2000)
    cluster.crash([1, 2, 3])
    for (const { storage } of cluster.machines.values()) storage.kv.remove()
    cluster.start([1, 2, 3])
    expect(cluster.get(2, "first")).toEqual(failure("unavailable", "shoal kv recover"))
    expect(admin(2, "kv/recover", {})).toMatchObject({ obstacle: null })
    expect(cluster.get(2, "first")).toBeNull()
  })

  it("recovers every key from three copies that are each damaged elsewhere", () => {
    start(3)
    const all = [1, 2, 3]
    for (const machine of all) cluster.put(1, `key${machine}`, "intact")
    const before = cluster.contents(1)
    cluster.world.runFor(2000)
    cluster.crash(all)
    for (const machine of all) {
      cluster.machine(machine).storage.kv.database?.exec(
        `UPDATE rows SET value = x'00' WHERE path LIKE '%key${machine}'`
      )
    }
    cluster.start(all)
    expect(cluster.get(2, "first")).toEqual(failure("unavailable", "shoal kv recover"))
    admin(2, "kv/recover", {})
    cluster.settle()
    expect(cluster.contents(3)).toEqual(before)
  })

  it.each([0, 1])("does not spread a write that the disk of running holder %i has lost", (position) => {
    start(3)
    const { kv } = cluster.machine(cluster.settle()[position] ?? 0).storage
    kv.database?.exec("CREATE TEMP TABLE old AS SELECT * FROM rows WHERE path LIKE '% first'")
    increment(1, "first", { by: 500 })
    kv.database?.exec("REPLACE INTO rows SELECT * FROM old")
    expect(increment(1, "first")).toMatchObject({ count: 502 })
    expect(cluster.settle().map((machine) => cluster.get(machine, "first"))).toEqual(["502", "502", "502"])
    expect(kv.damaged()).toHaveLength(1)
  })

  it("does not fill the only other copy from a file that has lost a row", () => {
    start(2)
    cluster.stop([2])
    cluster.put(1, "other", "1")
    cluster.machine(1).storage.kv.database?.exec("DELETE FROM rows WHERE path LIKE '% first'")
    cluster.start([2])
    cluster.world.runFor(5000)
    admin(1, "kv/recover", {})
    cluster.settle()
    expect(Object.fromEntries(cluster.contents(2))).toEqual({ first: "1", other: "1" })
  })

  it.each([
    ["loses a row", "DELETE FROM rows WHERE path LIKE '% z'"],
    ["goes back to an old row", "REPLACE INTO rows SELECT * FROM old"]
  ])("keeps a returning copy's rows if the primary %s during the fill", (_, damage) => {
    start(2)
    const { database } = cluster.machine(1).storage.kv
    increment(1, "z")
    database?.exec("CREATE TEMP TABLE old AS SELECT * FROM rows WHERE path LIKE '% z'")
    increment(1, "z")
    cluster.put(1, "expiring", "", { ttlMs: 3000 })
    cluster.stop([2])
    cluster.world.runFor(5000)
    for (let i = 0; i < 40; i++) cluster.put(1, `key${i}`, "", { value: encode("", 60_000) })
    cluster.put(1, "zz", "")
    // Without a log, the fill compares every key.
    database?.exec("DELETE FROM changes")
    cluster.machine(2).start([1])
    for (let ms = 0; ms < 30_000 && count(2, "rows WHERE path LIKE '% key%'") === 0; ms++) cluster.world.runFor(1)
    expect(count(2, "rows WHERE path LIKE '% zz'")).toBe(0)
    database?.exec(damage)
    cluster.world.runFor(5000)
    expect(cluster.machine(1).storage.kv.damaged()).toHaveLength(1)
    cluster.crash([1])
    cluster.world.runFor(30_000)
    admin(2, "kv/recover", {})
    expect(cluster.get(2, "z")).toBe("2")
  })

  it("does not catch up from a write that rests on a row that the primary has lost", () => {
    start(2)
    increment(1, "first", { by: 500 })
    cluster.stop([2])
    cluster.machine(1).storage.kv.database?.exec("DELETE FROM rows WHERE path LIKE '% first'")
    increment(1, "first")
    cluster.start([2])
    cluster.world.runFor(5000)
    expect(cluster.machine(1).storage.kv.damaged()).toHaveLength(1)
    expect(count(2, "rows WHERE CAST(value AS TEXT) = '501'")).toBe(1)
  })

  it("does not take a logged row that a side has lost for a deletion", () => {
    start(2)
    diverge()
    cluster.put(1, "other", "1")
    increment(2, "first")
    cluster.machine(2).storage.kv.database?.exec("DELETE FROM rows WHERE path LIKE '% first'")
    cluster.heal()
    cluster.world.runFor(60_000)
    expect(cluster.machine(2).storage.kv.damaged()).toHaveLength(1)
    expect(count(1, "rows WHERE path LIKE '% first'")).toBe(1)
  })

  it("counts the complete copies while a holder verifies its file, and exports each holder's latency", () => {
    start(3)
    cluster.stop([3])
    cluster.machine(3).storage.kv.speed = { rowMs: 1000, syncMs: 0 }
    cluster.start([3])
    for (let left = 8; left > 0; left--) {
      increment(1, "first")
      cluster.world.runFor(1100)
    }
    expect(admin(1, "kv")).toMatchObject({ completeCopies: 2, delayed: [{ message: "n3 is verifying its copy" }] })
    expect(JSON.stringify(admin(1, "doctor"))).toContain("has 2 complete copies: n3 is verifying its copy")
    expect(cluster.request(1, "/metrics").body.match(/^shoal_kv_holder_latency_seconds.* 0\.0/gm)).toHaveLength(2)
  })

  it("lets a holder with a sick disk stop, and does not readmit it for another's departure", () => {
    start(3)
    cluster.machine(3).storage.kv.speed = { rowMs: 0, syncMs: 5000 }
    increment(1, "first")
    cluster.machine(2).stop()
    const began = cluster.world.now
    for (let count = 3; count < 23; count++) {
      expect(increment(1, "first")).toMatchObject({ count })
      cluster.world.runFor(1000)
    }
    expect(cluster.running).toContain(2)

    cluster.stop([3])
    expect(cluster.world.now - began).toBeLessThan(60_000)
  })

  it("keeps a leaving holder while the node that it waits for is suspected", () => {
    start(3)
    cluster.stop([3])
    cluster.machine(3).storage.kv.speed = { rowMs: 10_000, syncMs: 0 }
    cluster.start([3])
    cluster.world.runFor(5000)
    cluster.machine(2).stop()
    cluster.setPaused(3, true)
    cluster.until("suspect n3", () => cluster.request(1, "/system/members").body.includes(`"suspect"`))
    cluster.world.runFor(2500)
    cluster.setPaused(3, false)
    cluster.world.runFor(5000)
    expect(admin(1, "kv")).toMatchObject({ completeCopies: 2 })
  })

  it("needs little extra space to catch up on many overwrites", () => {
    start(2)
    const overwrite = (text: string) => {
      for (let i = 0; i < 150; i++) cluster.put(1, `key${i}`, "", { value: encode(text, 60_000) })
    }
    overwrite("old")
    cluster.stop([2])
    overwrite("new")
    cluster.machine(2).start([1])
    let most = 0
    for (let ms = 0; ms < 10_000; ms += 2) {
      cluster.world.runFor(2)
      most = Math.max(most, Number(count(2, "deferred")))
    }
    expect(most).toSatisfy((rows: number) => rows > 0 && rows < 75)
    expect(count(2, "rows WHERE CAST(value AS TEXT) LIKE 'new%'")).toBe(150)
  })

  it("lets an export wait for a long verification", () => {
    start(1)
    for (let key = 0; key < 200; key++) cluster.put(1, `${key}`, "")
    cluster.crash([1])
    Object.assign(cluster.machine(1).storage.kv, { isLarge: true, speed: { scrubMs: 150 } })
    cluster.start([1])
    const scan = cluster.machine(1).embed(Kv.use((kv) => Stream.runCount(kv.scan(namespace))))
    expect(scan && cluster.world.join(scan)).toMatchObject({ value: 201 })
  })

  it("writes before its verification ends, although the other copies have missed megabytes", () => {
    start(3)
    for (const machine of [2, 3]) cluster.stop([machine])
    for (let key = 0; key < 100; key++) cluster.put(1, `${key}`, "", { value: encode("", 60_000) })
    cluster.stop([1])
    Object.assign(cluster.machine(1).storage.kv, { isLarge: true, speed: { scrubMs: 400 } })
    cluster.start([2, 3, 1])
    cluster.world.runFor(15_000)
    expect(increment(1, "first")).toMatchObject({ count: 2 })
    expect(admin(1, "kv").holders).toContainEqual(expect.objectContaining({ verification: expect.any(Number) }))
  })

  it("drops a waiting write whose caller has given up", () => {
    start(1)
    cluster.machine(1).storage.kv.speed = { syncMs: 3000 }
    const operation = { _tag: "Increment", namespace, key: "first" } as const
    cluster.post(1, { ...operation, by: 1 }, () => {})
    cluster.world.runFor(100)
    cluster.machine(1).embed(Effect.timeoutOption(Kv.use((kv) => kv.run({ ...operation, by: 100 })), 500))
    expect(increment(1, "first")).toMatchObject({ count: 3 })
  })

  it("only warns about a namespace that has reached its limit, which survives the primary", () => {
    start(3)
    cluster.put(2, namespace, "", { namespace: Paths.limits, metadata: "100" })
    cluster.stop(cluster.settle().slice(0, 1))
    const [machine = 0] = cluster.settle().slice(1)
    expect(cluster.put(machine, "more", "")).toMatchObject(failure("full", "test has reached its limit"))
    cluster.world.runFor(1000)
    const findings = admin(machine, "doctor").findings.filter(({ check }: { check: string }) => check === "kv")
    expect(findings).toMatchObject([{ isWell: true }])
    expect(JSON.stringify(findings)).toContain("has reached its limit")
  })

  it("hands the tiebreaker over when its holder stops, but waits for one that has crashed", () => {
    start(2)
    const { other, tiebreaker: winner } = roles()
    cluster.crash([winner])
    expect(increment(other, "first")).toEqual(failure("unavailable", `waiting for n${winner}`))
    expect(cluster.get(other, "first", namespace, { allowsStale: true })).toBe("1")

    cluster.start([winner])
    cluster.settle()
    cluster.stop([winner])
    expect(increment(other, "first")).toMatchObject({ count: 2 })
  })

  it("names the tiebreaker to the doctor only while there are two holders", () => {
    const note = () =>
      /with two nodes, the key-value store stops if (\w+) fails/.exec(JSON.stringify(admin(1, "doctor")))
    start(2)
    cluster.world.runFor(2000)
    expect(note()?.[1]).toBe(`n${roles().tiebreaker}`)

    cluster.growTo(3)
    cluster.settle()
    cluster.world.runFor(2000)
    expect([note(), admin(1, "kv").tiebreaker]).toEqual([null, null])
  })

  it("refuses to forget a crashed tiebreaker until the operator has accepted the loss", () => {
    start(2)
    const { other, tiebreaker } = roles()
    const name = `n${tiebreaker}`
    cluster.world.runFor(60_000)
    increment(other, "first")
    cluster.put(other, "clock", "", { ttlMs: 3_600_000 })
    const clock = cluster.call(other, { _tag: "Get", namespace, key: "clock" })
    const writtenAt = clock._tag === "Found" ? Number(clock.expiresAt) - 3_600_000 : 0
    cluster.crash([tiebreaker])
    cluster.world.runFor(30_000)

    const waysOut = expect.stringMatching(`bring back ${name}, or .*shoal kv recover --accept-loss`)
    expect(admin(other, "forget", { name })).toMatchObject({ reason: "in-use", message: waysOut })
    expect(cluster.request(other, "/system/members").body).toContain(`"dead"`)
    expect(increment(other, "first")).toMatchObject({ reason: "unavailable", message: waysOut })
    expect(admin(other, "kv").recoverable).toEqual({ node: `n${other}`, writtenAt: expect.closeTo(writtenAt, -3) })

    expect(admin(other, "kv/recover", {})).toMatchObject({ obstacle: null })
    expect(admin(other, "forget", { name })).toMatchObject({ forgotten: true })
    expect(increment(other, "first")).toMatchObject({ count: 3 })
  })

  it("forgets a crashed holder that it does not wait for", () => {
    start(2)
    const { other, tiebreaker } = roles()
    cluster.crash([other])
    cluster.world.runFor(30_000)
    expect(admin(tiebreaker, "forget", { name: `n${other}` })).toMatchObject({ forgotten: true })
    expect(admin(tiebreaker, "kv").holders).toMatchObject([{ node: `n${tiebreaker}` }])
  })

  it("refuses to forget the nodes that may have created it out of reach", () => {
    cluster = new KvCluster()
    cluster.growTo(3)
    cluster.deploy(1, "shop", "hello", { options: { kv: { DATA: true } } })
    cluster.split([3])
    cluster.world.runFor(60_000)
    cluster.put(1, "first", "1")
    expect(admin(3, "kv").obstacle).toContain("waiting for n1, n2")
    expect(admin(3, "forget", { name: "n1" }))
      .toMatchObject({ reason: "in-use", message: expect.stringContaining("may have created it") })

    admin(3, "kv/recover", {})
    expect(admin(3, "forget", { name: "n1" })).toMatchObject({ forgotten: true })
    expect(cluster.put(3, "other", "2")._tag).toBe("Written")

    cluster.stop([3])
    cluster.heal()
    cluster.start([3])
    cluster.settle()
    expect(Object.fromEntries(cluster.contents(3))).toEqual({ first: "1", other: "2" })
  })

  it("lets a minority forget a node if no function has a binding", () => {
    cluster = new KvCluster()
    cluster.growTo(3)
    cluster.crash([1, 2])
    cluster.world.runFor(60_000)
    expect(admin(3, "forget", { name: "n1" })).toMatchObject({ forgotten: true })
  })

  it("keeps a lone holder that needs five seconds for each sync", () => {
    start(1)
    cluster.machine(1).storage.kv.speed = { rowMs: 0, syncMs: 5000 }
    for (let count = 2; count < 8; count++) expect(increment(1, "first")).toMatchObject({ count })
  })

  it("applies the retry of a write that only a returning holder had synced", () => {
    start(3)
    const [primary = 0, ahead = 0, behind = 0] = cluster.settle()
    cluster.split([behind])
    for (const key of ["first", "other"]) {
      cluster.post(primary, { _tag: "Increment", namespace, key, by: 1, idempotencyKey: "order" }, () => {})
    }
    cluster.world.runFor(200)
    cluster.powerOff([1, 2, 3])
    cluster.heal()
    cluster.start([primary, behind])
    expect(increment(primary, "first")).toMatchObject({ count: 2 })
    cluster.start([ahead])
    cluster.settle()
    expect(admin(1, "kv/conflicts").conflicts).toContainEqual(expect.objectContaining({ key: "first", value: "2" }))
    for (const key of ["first", "other"]) increment(ahead, key, { idempotencyKey: "order" })
    expect(Object.fromEntries(cluster.contents(1))).toEqual({ first: "3", other: "1" })
  })

  it("warns about one missing copy, and fails the checks without a second", () => {
    start(3)
    for (const [lost, machine] of [3, 2].entries()) {
      cluster.world.runFor(2000)
      cluster.crash([machine])
      cluster.world.runFor(20_000)
      expect(cluster.request(1, "/metrics").body).toContain(`shoal_kv_copies{state="missing"} ${lost + 1}`)
      expect(admin(1, "doctor").findings).toContainEqual(expect.objectContaining({ check: "kv", isWell: lost === 0 }))
    }
  })

  it("keeps its time while only the holder with a wrong clock runs", () => {
    start(3)
    cluster.machine(3).skew.offset = 7_200_000
    cluster.put(1, "session", "1", { ttlMs: 3_600_000 })
    cluster.stop([1, 2])
    cluster.world.runFor(10_000)
    expect(cluster.get(3, "session")).toBe("1")
  })

  it("starts with the right one of two clocks", () => {
    for (const offset of [-7_200_000, 7_200_000]) {
      start(2)
      cluster.powerOff([1, 2])
      cluster.machine(1).skew.offset = offset
      cluster.start([1, 2])
      cluster.put(1, "session", "1", { ttlMs: 60_000 })
      cluster.machine(1).skew.offset = 0
      cluster.world.runFor(10_000)
      expect(cluster.get(2, "session")).toBe("1")
      cluster.world.runFor(51_000)
      expect(cluster.get(2, "session")).toBeNull()
    }
  })

  it("stores no part of a large value that it rejects", () => {
    start(1)
    expect(cluster.put(1, "first", "", { value: encode("", 1e6), ifVersion: null })).toEqual(
      failure("condition-failed", "exists")
    )
    expect(count(1, "parts")).toBe(0)
  })

  it("refuses the only copy if it is from before the last start", () => {
    start(1)
    cluster.stop([1])
    const rollBack = cluster.machine(1).storage.kv.snapshot()
    cluster.start([1])
    increment(1, "first")
    cluster.stop([1])
    rollBack()
    cluster.start([1])
    expect(cluster.get(1, "first")).toEqual(failure("unavailable", "no complete, current copy"))
    admin(1, "kv/recover", {})
    expect(cluster.get(1, "first")).toBe("1")
  })

  it("continues alone after a power failure only once it is recovered", () => {
    start(3)
    cluster.powerOff([1, 2, 3])
    cluster.start([2])
    cluster.world.runFor(30_000)
    expect(cluster.get(2, "first")).toEqual(failure("unavailable", "waiting for n1, n3"))
    expect(admin(2, "forget", { name: "n1" })).toMatchObject({ reason: "in-use" })
    admin(2, "kv/recover", {})
    expect(increment(2, "first")).toMatchObject({ count: 2 })
  })

  it("keeps the later write of two sides, and exports the other", () => {
    start(2)
    for (const key of ["deleted", "revived"]) cluster.put(1, key, "0")
    diverge()
    for (const machine of [1, 2]) increment(machine, "first")
    cluster.put(1, "deleted", "", { value: Uint8Array.of(255), metadata: "[1]" })
    for (const key of ["deleted", "revived"]) cluster.call(2, { _tag: "Delete", namespace, key })
    cluster.put(1, "revived", "1")
    cluster.heal()
    cluster.settle()
    expect(Object.fromEntries(cluster.contents(1))).toEqual({ first: "2", revived: "1" })
    expect(admin(2, "kv/conflicts").conflicts).toMatchObject([
      { namespace, key: "deleted", value: "/w==", base64: true, metadata: [1] },
      { key: "first", value: "2", base64: false },
      { key: "revived", value: null }
    ])
    expect(JSON.stringify(admin(2, "doctor"))).toContain("discarded 3 writes")
    expect(admin(2, "kv/conflicts", undefined, "DELETE")).toEqual({ cleared: 3 })
    expect(admin(1, "kv")).toMatchObject({ conflicts: 0 })
  })
})
