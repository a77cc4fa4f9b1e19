/** The pure decisions about a group's members. */
import { assert, describe, it } from "@effect/vitest"
import * as Prng from "../../../../src/library/swim/Prng.ts"
import * as GroupControl from "../../../../src/runtime/executor/channel/GroupControl.ts"
import { Fence } from "../../../../src/runtime/executor/group/Fence.ts"
import { LoadTimeout } from "../../../../src/runtime/executor/group/LoadTimeout.ts"
import { MemoryLedger } from "../../../../src/runtime/executor/group/MemoryLedger.ts"
import { type Sample, StallDetector, type Timing } from "../../../../src/runtime/executor/group/StallDetector.ts"
import * as GroupPolicy from "../../../../src/runtime/executor/pool/groups/GroupPolicy.ts"
import { LeakSuspects } from "../../../../src/runtime/executor/pool/groups/LeakSuspects.ts"

describe("StallDetector", () => {
  /** Returns the time of each verdict's first occurrence. */
  const watch = (count: number, sampleAt: (index: number) => Partial<Sample & Timing>) => {
    const detector = new StallDetector(400)
    const found: Record<string, number> = {}
    for (let index = 0; index < count; index++) {
      const usual = { member: 7, isLoading: false, limitMb: 128, turn: 0, usedMb: 10 }
      const sample = { ...usual, elapsedMs: 50, delayMs: 0, starvedMs: 0, ...sampleAt(index) }
      for (const verdict of detector.record(sample, sample)) {
        const isMemory = verdict._tag === "Stalled" && verdict.isOutOfMemory
        if (verdict._tag !== "Usage") found[`${isMemory ? "Full" : verdict._tag} ${verdict.member}`] ??= 50 * index
      }
    }
    return found
  }

  it("suspects, then moves, then gives up on a member that never yields", () =>
    assert.deepStrictEqual(watch(60, () => ({})), { "Running 7": 50, "Blocking 7": 500, "Stalled 7": 2000 }))

  it("needs few samples of a light load, and none once every sign of load has faded", () => {
    const detector = new StallDetector(400)
    const record = (member: number, count = 1, turn = 0) => {
      const sample = { member, isLoading: false, limitMb: 128, turn, usedMb: 10 }
      for (let at = 0; at < count; at++) detector.record(sample, { elapsedMs: 50, delayMs: 0, starvedMs: 0 })
      return { isQuiet: detector.isQuiet, isSettled: detector.isSettled }
    }
    assert.deepStrictEqual(record(GroupControl.noMember), { isQuiet: true, isSettled: true })
    assert.deepStrictEqual(record(7), { isQuiet: false, isSettled: false })
    assert.deepStrictEqual(record(GroupControl.noMember), { isQuiet: true, isSettled: false })

    // A stall counts toward the next one for a while.
    record(7, 3, 1)
    assert.deepStrictEqual(record(GroupControl.noMember), { isQuiet: false, isSettled: false })
    assert.deepStrictEqual(record(GroupControl.noMember, 100), { isQuiet: true, isSettled: false })
    assert.deepStrictEqual(record(GroupControl.noMember, 2000), { isQuiet: true, isSettled: true })
  })

  it("gives a load longer, and does not hold it against the member", () =>
    assert.deepStrictEqual(watch(110, () => ({ isLoading: true })), { "Running 7": 50, "Stalled 7": 5000 }))

  it("ignores a member that is always running, but yields", () =>
    assert.deepStrictEqual(watch(1000, (turn) => ({ turn })), {}))

  it("forgives rare short stalls", () =>
    assert.hasAllKeys(watch(20_000, (at) => ({ turn: at % 400 < 3 ? -1 : at })), ["Running 7", "Running 0"]))

  it("does not blame a member for waiting for a core, or for one long pause", () => {
    assert.notProperty(watch(400, (at) => ({ turn: at >> 3, starvedMs: 49 })), "Blocking 7")
    assert.deepStrictEqual(watch(9, (turn) => ({ turn, ...turn === 4 && { elapsedMs: 9000, delayMs: 9000 } })), {})
  })

  it("gives up on a starved loop that never yields, but only once it has really blocked the others", () => {
    assert.approximately(watch(200, () => ({ starvedMs: 45 }))["Stalled 7"] ?? 0, 6000, 50)
    assert.strictEqual(watch(600, () => ({ starvedMs: 49 }))["Stalled 7"], 25_000)
    assert.hasAllKeys(watch(2000, () => ({ starvedMs: 50 })), ["Running 7"])
    assert.hasAllKeys(watch(2000, () => ({ starvedMs: 49, isLoading: true })), ["Running 7"])
  })

  it("gives up at once on a stall that fills the heap", () =>
    assert.strictEqual(watch(10, (at) => ({ usedMb: 10 + 80 * at }))["Full 7"], 150))
})

describe("LoadTimeout", () => {
  it("blames a load only for the time that it ran, and extends the timeout while cores are scarce", () => {
    const timeout = new LoadTimeout()
    assert.deepStrictEqual(
      [timeout.expire({ now: 0, elapsedMs: 3000, starvedMs: 500 }), timeout.at(1)],
      ["blocked", 3000]
    )
    assert.strictEqual(timeout.expire({ now: 0, elapsedMs: 3000, starvedMs: 2900 }), "starved")
    assert.deepStrictEqual([timeout.at(1), timeout.at(60_000)], [90_000, 3000])
    assert.strictEqual(timeout.expire({ now: 0, elapsedMs: 90_000, starvedMs: 87_000 }), "blocked")
  })
})

describe("MemoryLedger", () => {
  const empty = { heapMb: 10, buffersMb: 0, codeMb: 0, sampled: new Map<number, number>(), allocations: [], limits: [] }
  const when = { now: 0, tookMs: 100 }

  it("audits for lasting growth, but not for garbage, and not too often", () => {
    const isDue = (usedAt: (index: number) => number, now: number) => {
      const ledger = new MemoryLedger(400)
      ledger.audit(empty, when)
      return Array.from({ length: 50 }, (_, at) => ledger.record({ usedMb: usedAt(at) }, now)).includes(
        true
      )
    }
    assert.deepStrictEqual(
      [isDue((at) => 10 + at % 10 * 8, 1000), isDue(() => 50, 1000), isDue(() => 50, 999)],
      [false, true, false]
    )
    assert.isTrue(isDue(() => 401, 0))
  })

  it("audits as soon as a growing member may be over its limit, however long audits take", () => {
    const ledger = new MemoryLedger(1000)
    const audit = (mb: number) =>
      ledger.audit({ ...empty, heapMb: 10 + mb, sampled: new Map([[1, mb]]), limits: [[1, 128]] }, when)
    audit(0)
    audit(140)
    assert.isFalse(ledger.record({ usedMb: 155 }, 0))
    assert.isTrue(ledger.isGrowth(165))
    assert.isTrue(ledger.record({ usedMb: 165 }, 0))

    audit(140)
    assert.isFalse(ledger.record({ usedMb: 165 }, 0), "the member has stopped growing")
  })

  it("divides the growth of buffers by allocation, and takes it back when they are freed", () => {
    const ledger = new MemoryLedger(400)
    ledger.audit(empty, when)
    const allocations = [{ member: 1, heapMb: 0, buffersMb: 90 }, { member: 2, heapMb: 900, buffersMb: 10 }]
    const grown = ledger.audit({ ...empty, heapMb: 15, sampled: new Map([[3, 5]]), buffersMb: 50, allocations }, when)
    assert.deepStrictEqual([Object.fromEntries(grown.guesses), grown.isSuspicious], [{ 1: 45, 2: 5 }, true])
    assert.strictEqual(ledger.audit(empty, when).guesses.size, 0)
  })
})

describe("GroupPolicy", () => {
  const members = (count: number, first: Partial<GroupPolicy.Usage>, rest: Partial<GroupPolicy.Usage> = {}) =>
    Array.from({ length: count }, (_, at) => ({
      version: `v${at}`,
      share: 0,
      calls: 0,
      memoryMb: 1,
      guessedMb: 0,
      limitMb: 128,
      ...at === 0 ? first : rest
    }))
  const summarize = (relief: GroupPolicy.Relief<GroupPolicy.Usage>) =>
    !("members" in relief) ? relief._tag : `${relief._tag} ${relief.members.length} from ${relief.members[0]?.version}`
  const busy = { total: 0.9, ms: 2000 }

  it("separates a member that dominates, unless its calls are too short for another core to help", () => {
    assert.strictEqual(
      summarize(GroupPolicy.relieveLoad(members(9, { share: 0.9, calls: 99 }), busy)),
      "Separate 1 from v0"
    )
    assert.strictEqual(summarize(GroupPolicy.relieveLoad(members(9, { share: 0.9, calls: 40_000 }), busy)), "None")
  })

  it("splits a group that is evenly busy", () => {
    const each = { share: 0.09, calls: 100 }
    assert.strictEqual(summarize(GroupPolicy.relieveLoad(members(10, each, each), busy)), "Split 5 from v1")
    assert.strictEqual(summarize(GroupPolicy.relieveLoad(members(10, each, each), { ...busy, total: 0.6 })), "None")
  })

  it("separates a member over its limit, or the one that fills the group, and otherwise splits a full group", () => {
    const relieve = (memoryMb: number, totalMb: number) =>
      summarize(GroupPolicy.relieveMemory(members(40, { memoryMb }), { totalMb, softMb: 400 }))
    assert.deepStrictEqual(
      [relieve(150, 200), relieve(100, 200), relieve(100, 410), relieve(9, 410)],
      ["Separate 1 from v0", "None", "Separate 1 from v0", "Split 10 from v3"]
    )
    const guessed = members(40, { memoryMb: 150, guessedMb: 100 })
    assert.strictEqual(summarize(GroupPolicy.relieveMemory(guessed, { totalMb: 200, softMb: 400 })), "Weigh")
  })
})

describe("Fence", () => {
  it("tells the calls that started from those that never will, across the end of 32 bits", () => {
    const loop = new Fence()
    assert.isTrue(loop.pass(2 ** 32 - 1) && loop.pass(2 ** 32 + 1))
    const stream = new Fence(loop.buffer).close()
    assert.isFalse(loop.pass(2 ** 32 + 2))
    assert.deepStrictEqual([-1, 1, 2].map((id) => GroupControl.isStarted(2 ** 32 + id, stream)), [true, true, false])
  })
})

describe("GroupControl", () => {
  const reports: ReadonlyArray<GroupControl.Report> = [
    { _tag: "Exited", member: 1, code: -1 },
    { _tag: "Threw", member: 1, message: "m" },
    { _tag: "Running", member: 0 },
    { _tag: "Stalled", member: 1, started: -5, isOutOfMemory: true },
    { _tag: "Usage", shares: [[1, 0.5]], total: 0.5, ms: 2000 },
    { _tag: "Sizes", sizes: [[1, 9]], guesses: [], total: 20, weighed: 0 }
  ]

  it("accepts each report, without unknown fields", () =>
    assert.deepStrictEqual(reports.map((each) => GroupControl.parse({ ...each, id: 9 }, 10)), [...reports]))

  it("never lets a damaged field through", () => {
    const random = Prng.make(1)
    const pick = <A>(all: ReadonlyArray<A>): A => all[Prng.below(random, all.length)] as A
    const junk = [null, {}, "x".repeat(99), [[1]], [["1", 1]], [[1, -1]], NaN, Infinity, Array(300).fill([1, 1])]
    for (let round = 0; round < 2000; round++) {
      const report = pick(reports)
      const [key, value] = [pick(Object.keys(report)), pick(junk)]
      const parsed = GroupControl.parse({ ...report, [key]: value }, 10)
      assert.notDeepEqual(Reflect.get(parsed ?? {}, key), value, `round ${round}`)
    }
  })
})

describe("A version that was cleared of a leak", () => {
  it.each([
    ["is spared while the process has not doubled", { otherMb: 0, totalMb: 199, now: 1 }, true],
    ["is spared while another member may be the cause", { otherMb: 30, totalMb: 400, now: 1 }, true],
    ["is a suspect again if nothing else explains the growth", { otherMb: 2, totalMb: 200, now: 1 }, false],
    ["is a suspect again after ten minutes", { otherMb: 30, totalMb: 100, now: 600_000 }, false]
  ])("%s", (_, { now, otherMb, totalMb }, isCleared) => {
    const suspects = new LeakSuspects()
    suspects.clear({ member: 1, version: "a" }, { now: 0, totalMb: 100 })
    suspects.review([{ version: "a", mb: 90 }, { version: "b", mb: otherMb }], { now, totalMb })
    assert.strictEqual(suspects.isCleared("a", now), isCleared)
  })
})
