/** Runs months of schedules, faults and setting changes through the planner, and judges it by the data that each backup
 * really has. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Random from "effect/Random"
import * as Lineage from "../../../../src/platform/backup/Lineage.ts"
import * as BackupPlan from "../../../../src/platform/backup/offsite/BackupPlan.ts"
import * as Destination from "../../../../src/platform/backup/offsite/Destination.ts"
import * as OffsiteRecord from "../../../../src/platform/backup/OffsiteRecord.ts"

const [hour, day] = [3_600_000, 86_400_000]
const [own, foreign] = ["a".repeat(12), "b".repeat(12)]
const subjects = [["volume", "shop"], ["volume", "blog"], ["volume", "wiki"], ["function", "shop"], ["function", "api"]]
  .map(([kind, name]) => ({ kind, name }) as BackupPlan.Subject)
const schedules = ["0 3 * * *", "0 */6 * * *", "0 4 * * 0"]

/** `data` is the true time of the data, and `at` is the time by the cluster's clock. */
interface Truth {
  readonly state: "whole" | "stale" | "partial" | "unusable"
  readonly data: number
  readonly at: number
}

interface Backup extends BackupPlan.Stored {
  readonly round: string
  readonly passphrase: number
  readonly truth: ReadonlyArray<Truth>
  readonly summary: Parameters<typeof BackupPlan.restore>[0][number]["summary"]
}

const nth = <A>(items: ReadonlyArray<A>, index: number): A => items[index] ?? assert.fail()

const summaryOf = (createdAt: number, round: string, truth: ReadonlyArray<Truth>): Backup["summary"] => {
  const all = subjects.map((subject, index) => ({ ...subject, ...nth(truth, index) }))
  return {
    createdAt,
    round,
    functions: all.filter(({ kind }) => kind === "function").map(({ name }) => name),
    volumes: all.filter(({ kind }) => kind === "volume")
      .map(({ at, name, state }) => ({ name, at: state === "unusable" ? null : at })),
    gaps: all.flatMap(({ kind, name, state }) => state === "whole" ? [] : { kind, name, state, problem: "a fault" })
  }
}

const newestData = (backups: ReadonlyArray<Backup>, index: number, states: ReadonlyArray<Truth["state"]>) =>
  Math.max(
    ...backups.map(({ truth }) => nth(truth, index)).filter(({ state }) => states.includes(state)).map((_) => _.data)
  )

/** Reads summaries only until the plan is final, as the command does. */
const checkRestore = (stored: ReadonlyArray<Backup>, ever: ReadonlyArray<Backup>, request: BackupPlan.Request) => {
  const marked = stored.filter(({ mark }) => mark !== undefined)
  assert.strictEqual(BackupPlan.clusterOf(marked, own), own)
  const backups = marked.filter(({ clusterId }) => clusterId === own)
  let count = 1
  while (count < backups.length && !BackupPlan.restore(backups.slice(0, count), request).isFinal) count++
  const { choices } = BackupPlan.restore(backups.slice(0, count), request)
  for (const [index, { kind, name }] of subjects.entries()) {
    const choice = choices.find((each) => each.kind === kind && each.name === name)
    assert.strictEqual(choice !== undefined, request.names.length === 0 || request.names.includes(name))
    if (choice === undefined) continue
    const accepted: Array<Truth["state"]> = request.allowMissing ? ["whole", "stale", "partial"] : ["whole", "stale"]
    // Partial code has nothing that its function's next backup lacks, so only volumes are promised to survive pruning.
    const best = newestData(kind === "volume" || !request.allowMissing ? ever : backups, index, accepted)
    if (best === -Infinity) continue
    const { data, state } = nth(choice.backup.truth, index)
    assert.include(accepted, state, `the ${kind} ${name}`)
    assert.strictEqual(data, best, `the ${kind} ${name} was restored with older data`)
  }
}

const checkPruning = (before: ReadonlyArray<Backup>, deleted: ReadonlySet<string>, keep: number) => {
  const marked = before.filter(({ clusterId, mark }) => clusterId === own && mark !== undefined)
  const promised = [
    ...before.filter(({ clusterId }) => clusterId !== own),
    ...marked.filter(({ mark }) => mark === "verified").slice(0, keep),
    ...subjects.flatMap((_, index) =>
      [...Map.groupBy(marked.filter(({ truth }) => nth(truth, index).state === "whole"), ({ round }) => round).values()]
        .slice(0, keep).map((round) => nth(round, 0))
    )
  ]
  assert.deepStrictEqual(promised.filter(({ name }) => deleted.has(name)).map(({ name }) => name), [])
}

const simulate = Effect.fnUntraced(function*(seed: number) {
  const rolls = yield* Effect.replicateEffect(Random.next, 50_000).pipe(Random.withSeed(seed))
  let rolled = 0
  const random = () => nth(rolls, rolled++ % rolls.length)
  const oneOf = <A>(items: ReadonlyArray<A>): A => nth(items, Math.floor(random() * items.length))
  // A snapshot's time is all that shows a fallback to an older one, so that fault needs a correct clock.
  const hasWrongClock = seed % 3 === 0
  const start = Date.UTC(2027, 0, 1)
  const faults = subjects.map((): Truth | undefined => undefined)
  let [plan, requests, passphrase, skew] = [{ url: "/", sealed: "", schedule: nth(schedules, 0), keep: 14 }, 0, 0, 0]
  let [stored, ever] = [new Array<Backup>(), new Array<Backup>()]
  let last: OffsiteRecord.Attempt | undefined
  let lineage = Lineage.empty
  let deletions = 0

  const add = (clusterId: string, now: number, rest: Pick<Backup, "mark" | "round" | "truth">) => {
    const at = Math.max(now, (stored.find((each) => each.clusterId === clusterId)?.at ?? -1) + 1)
    const writer = clusterId.slice(0, 8)
    const name = Destination.nameOf({ at, clusterId, writer })
    if (clusterId === own) lineage = Lineage.add(lineage, [{ at, writer }])
    const backup = { ...rest, name, clusterId, at, writer, passphrase, summary: summaryOf(now, rest.round, rest.truth) }
    stored = [backup, ...stored].sort((a, b) => a.name < b.name ? 1 : -1)
    return backup
  }

  for (let time = start; time < start + 120 * day; time += hour) {
    if (hasWrongClock && random() < 0.002) skew = skew === 0 ? oneOf([-400, 400]) * day : 0
    const now = time + skew
    for (const [index, { kind }] of subjects.entries()) {
      if (random() > 0.004) continue
      const age = hasWrongClock ? 0 : oneOf([0, 3 * day])
      const state = oneOf(["whole", "whole", "partial", "unusable", kind === "volume" ? "stale" : "whole"] as const)
      faults[index] = state === "whole" ? undefined : { state, data: time - age, at: now - age }
    }
    if (random() < 0.01) requests++
    if (random() < 0.002) plan = { ...plan, keep: oneOf([1, 2, 5, 30]), schedule: oneOf(schedules) }
    if (random() < 0.0005) [passphrase, ever] = [passphrase + 1, []]
    const truth = faults.map((fault): Truth =>
      fault?.state === "stale" ? fault : { state: fault?.state ?? "whole", data: time, at: now }
    )
    if (random() < 0.02) add(foreign, now, { mark: "verified", round: "", truth })
    const situation = { last, requests, now }
    if (OffsiteRecord.dueAt(plan, situation) > now) continue
    const retried = OffsiteRecord.retried(plan, situation)
    const gaps = truth.flatMap(({ state }, index) => state === "whole" ? [] : String(index))
    if (retried?.lacking?.blobs.every((gap) => gaps.includes(gap))) continue
    const round = retried?.round ?? String(time)
    const attempt = { node: "n1", bootId: 0, requests, round, startedAt: now, endedAt: now, warnings: [] }
    if (random() < 0.1) {
      add(own, now, { mark: undefined, round, truth })
      last = { ...attempt, error: "cut off" }
      continue
    }
    last = gaps.length === 0 ? attempt : { ...attempt, error: "incomplete", lacking: { volumes: [], blobs: gaps } }
    const added = add(own, now, { mark: gaps.length === 0 ? "verified" : "incomplete", round, truth })
    ever.push(added)
    // Pruning can fail.
    if (random() < 0.05) continue
    const visible = stored.map((backup) =>
      backup.passphrase === passphrase ? backup : { ...backup, summary: undefined }
    )
    const deleted = new Set(BackupPlan.expired(visible, added, { keep: plan.keep, lineage }).map(({ name }) => name))
    checkPruning(stored, deleted, plan.keep)
    stored = stored.filter(({ name }) => !deleted.has(name))
    deletions += deleted.size
    const readable = stored.filter((backup) => backup.clusterId !== own || backup.passphrase === passphrase)
    const incomplete = readable.filter(({ clusterId, mark }) => clusterId === own && mark === "incomplete")
    assert.isAtMost(incomplete.length, (plan.keep + 2) * (subjects.length + 1))
    checkRestore(readable, ever, { names: oneOf([[], ["shop"], ["blog", "api"]]), allowMissing: random() < 0.5 })
  }
  return deletions
})

describe("BackupPlan", () => {
  it.effect.each(Array.from({ length: 9 }, (_, index) => index + 1))(
    "keeps every promised copy and restores the newest data, with seed %i",
    (seed) => Effect.map(simulate(seed), (deletions) => assert.isAbove(deletions, 0))
  )

  const backupOf = (functions: ReadonlyArray<string>, volumes: ReadonlyArray<string>) => ({
    summary: { createdAt: 0, functions, volumes: volumes.map((name) => ({ name, at: 0 })), gaps: [] }
  })
  const chosen = (backups: ReadonlyArray<ReturnType<typeof backupOf>>, names: ReadonlyArray<string>) =>
    BackupPlan.restore(backups, { names, allowMissing: false }).choices
      .map(({ backup, kind, name }) => `${kind} ${name} ${backups.indexOf(backup)}`)

  it("finds a removed function in an earlier backup only if it is named", () => {
    const backups = [backupOf(["api"], ["shop"]), backupOf(["api", "shop"], ["shop"])]
    assert.deepStrictEqual(chosen(backups, ["shop"]), ["function shop 1", "volume shop 0"])
    assert.deepStrictEqual(chosen(backups, []), ["function api 0", "volume shop 0"])
  })

  it("restores a named function with its workflows", () => {
    const namespaces = ["shop/DB", "stock", "workflows-api", "workflows-shop"]
    const backups = [{ summary: { ...backupOf(["api", "shop"], []).summary, namespaces } }]
    assert.deepStrictEqual(chosen(backups, ["shop"]), [
      "function shop 0",
      "namespace shop/DB 0",
      "namespace workflows-shop 0"
    ])
  })

  it("does not bring back data that a restore had replaced", () => {
    const gaps = [{ kind: "volume", name: "shop", state: "stale", problem: "" }] as const
    const choose = (more: { isLatest?: true }) =>
      BackupPlan.restore([
        { summary: { createdAt: 30, functions: [], volumes: [{ name: "shop", at: 10, ...more }], gaps } },
        { summary: { createdAt: 20, functions: [], volumes: [{ name: "shop", at: 20 }], gaps: [] } }
      ], { names: [], allowMissing: false }).choices[0]?.at
    assert.strictEqual(choose({ isLatest: true }), 10)
    assert.strictEqual(choose({}), 20)
  })

  it("does not bring back a volume that its function has given up", () => {
    assert.deepStrictEqual(chosen([backupOf(["shop"], []), backupOf(["shop"], ["shop"])], ["shop"]), [
      "function shop 0"
    ])
  })
})

describe("OffsiteRecord.dueAt", () => {
  const plan = { url: "/", sealed: "", schedule: "0 0 * * *", keep: 14 }
  const minutesAfter = (outcome: Partial<OffsiteRecord.Attempt>) => {
    const last = {
      node: "n1",
      bootId: 0,
      requests: 1,
      startedAt: 0,
      endedAt: 0,
      warnings: [],
      error: "failed",
      ...outcome
    }
    return OffsiteRecord.dueAt(plan, { last, requests: 1, now: 0 }) / 60_000
  }

  it("backs off only while attempts cost an upload, and never past the schedule", () => {
    assert.strictEqual(minutesAfter({}), 15)
    assert.deepStrictEqual([1, 2, 4, 20].map((failedUploads) => minutesAfter({ failedUploads })), [15, 30, 120, 1440])
  })

  it("does not repeat a backup that lacks nothing", () => {
    assert.strictEqual(minutesAfter({ lacking: { volumes: [], blobs: [] } }), 1440)
  })
})
