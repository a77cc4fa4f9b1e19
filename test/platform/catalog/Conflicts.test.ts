/** Conflict resolution between replicas that write independently and exchange records. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Random from "effect/Random"
import * as Manifest from "../../../src/contract/Manifest.ts"
import * as CatalogState from "../../../src/platform/catalog/CatalogState.ts"
import * as Changes from "../../../src/platform/catalog/Changes.ts"
import * as Conflicts from "../../../src/platform/catalog/Conflicts.ts"
import * as Stamp from "../../../src/platform/catalog/Stamp.ts"
import * as ConflictCheck from "../../../src/platform/health/doctor/ConflictCheck.ts"
import * as Findings from "../../../src/platform/health/doctor/Findings.ts"

type FunctionRecord = CatalogState.FunctionRecord

const name = Manifest.FunctionName.make("hello")
const digest = (n: number): string => String(n).padStart(64, "0")

class Replica {
  readonly state = CatalogState.make()
  readonly master: string
  epoch: number

  constructor(master: string, epoch = 1) {
    this.master = master
    this.epoch = epoch
  }

  get record(): FunctionRecord {
    return CatalogState.get(this.state, name) ?? CatalogState.empty(name)
  }

  get live(): number | undefined {
    const move = CatalogState.current(this.record, "live")
    return move && Number(move.version)
  }

  get versions(): Array<number> {
    return this.record.versions.map(({ manifest }) => Number(manifest.version))
  }

  get lost(): Array<number | "removal"> {
    return Conflicts.of(this.record).map(({ lost }) => lost === undefined ? "removal" : Number(lost))
  }

  learn(record: FunctionRecord): void {
    CatalogState.apply(this.state, Conflicts.resolve(this.state, structuredClone(record)))
    this.epoch = Math.max(this.epoch, this.state.epoch)
  }

  /** Without `now`, writes a plain counter, as in the oldest stored records. */
  private write(now: number | undefined, build: (fresh: Stamp.Stamp) => FunctionRecord): void {
    const { epoch, master, state } = this
    const counted = { epoch, master, sequence: (state.highest?.sequence ?? 0) + 1 }
    this.learn(build(now === undefined ? counted : CatalogState.nextStamp(state, { epoch, master, above: 0, now })))
  }

  deploy(n: number, now: number | undefined, alias = "live", asOf?: number): void {
    const version = digest(n)
    const manifest = { name, version, bundle: version, size: 1, limits: Manifest.defaults, env: {}, createdAt: 0 }
    this.write(now, (fresh) => {
      const change = Changes.deploy(this.record, { manifest, alias, fresh, at: now ?? 0, asOf })
      return Changes.keepRollbackTarget(this.record, change, fresh)
    })
  }

  finish(write: "promotion" | "abort", now: number): void {
    const move = CatalogState.current(this.record, "rollout")
    if (move === undefined || this.live === undefined) return
    this.deploy(Number(move.version), now, write === "abort" ? "rollout" : "live", Stamp.following(move.stamp, write))
  }

  remove(now: number, startedAt = 0): void {
    if (CatalogState.isVisible(this.record)) this.write(now, (fresh) => Changes.remove(this.record, fresh, startedAt))
  }

  erase(n: number, now: number): void {
    this.write(now, (fresh) => Changes.erase(this.record, digest(n), fresh))
  }
}

const heal = (...replicas: ReadonlyArray<Replica>): void => {
  for (let round = 0; round < 3; round++) for (const a of replicas) for (const b of replicas) a.learn(b.record)
}

/** Two replicas with version 1. The second is cut off and has claimed a higher epoch. */
const partitioned = () => {
  const [main, cut] = [new Replica("a"), new Replica("b", 5)]
  main.deploy(1, 100)
  cut.learn(main.record)
  return { main, cut }
}

describe("concurrent deploys", () => {
  it("are ordered by time, and the loser is reported until the next deploy", () => {
    const { cut, main } = partitioned()
    cut.deploy(2, 200)
    main.deploy(3, 300)
    main.deploy(4, 400)
    heal(main, cut)
    assert.deepStrictEqual([cut.live, cut.versions, cut.lost], [4, [4, 3, 2, 1], [2]])
    const finding = () => Findings.of(Effect.runSync(ConflictCheck.examine([cut.record])))[0]
    assert.isFalse(finding()?.isWell)
    assert.include(finding()?.remedy, "shoal rollback hello@")
    main.deploy(4, 500)
    heal(main, cut)
    assert.isTrue(finding()?.isWell)
    assert.deepStrictEqual(cut.lost, [])
  })

  it("are not reported when a node merely missed a write", () => {
    const { cut, main } = partitioned()
    main.deploy(2, 200)
    main.deploy(3, 300)
    cut.learn({ ...main.record, aliases: { live: main.record.aliases["live"]?.slice(0, 1) ?? [] } })
    assert.deepStrictEqual([cut.live, cut.lost], [3, []])
  })

  it("are not decided by an aborted rollout", () => {
    const { cut, main } = partitioned()
    cut.deploy(9, 150)
    main.deploy(2, 200)
    for (const n of [3, 4]) {
      cut.deploy(n, n * 100, "rollout")
      cut.finish("abort", n * 100 + 50)
    }
    heal(main, cut)
    assert.deepStrictEqual([main.live, cut.live, cut.lost], [2, 2, [9]])
    main.deploy(5, 500)
    assert.deepStrictEqual([main.live, main.lost], [5, []])
    assert.strictEqual(CatalogState.previous(main.record, "live")?.version, digest(2))
  })

  it("give an old disk no priority", () => {
    for (const time of [100, undefined]) {
      const [old, rebuilt] = [new Replica("a", 3), new Replica("b")]
      old.deploy(1, time)
      rebuilt.deploy(2, 200)
      heal(old, rebuilt)
      assert.deepStrictEqual([old.live, old.lost], [2, [1]])
    }
  })
})

describe("a removal", () => {
  it("spares a deploy it never saw, whether earlier or later", () => {
    for (const time of [150, 250, 350]) {
      const { cut, main } = partitioned()
      cut.deploy(2, 200)
      cut.remove(300)
      main.deploy(3, time)
      main.deploy(4, time + 10)
      const stale = main.record
      heal(main, cut)
      assert.deepStrictEqual([cut.live, cut.versions, cut.lost], [4, [4, 3], ["removal"]])
      cut.remove(400)
      cut.learn(stale)
      assert.deepStrictEqual(cut.versions, [])
    }
  })

  it("is not undone by a stale disk, however much history it has missed", () => {
    const { main } = partitioned()
    main.deploy(1, 110, "pinned")
    const stale = new Replica("c")
    stale.learn(main.record)
    stale.deploy(2, 120)
    main.learn(stale.record)
    for (let n = 3; n < 50; n++) main.deploy(n, n * 100)
    main.remove(9000)
    heal(main, stale)
    assert.deepStrictEqual(stale.versions, [])
  })

  it("is not undone by an automatic promotion", () => {
    const { cut, main } = partitioned()
    main.deploy(2, 200, "rollout")
    cut.learn(main.record)
    main.remove(300)
    cut.finish("promotion", 400)
    heal(main, cut)
    assert.deepStrictEqual(cut.versions, [])
  })

  it("is not undone by an aborted rollout", () => {
    const { cut, main } = partitioned()
    main.remove(200)
    cut.deploy(2, 300, "rollout")
    cut.finish("abort", 400)
    heal(main, cut)
    assert.deepStrictEqual([cut.live, cut.versions], [undefined, [2]])
  })

  it("spares a function that the other side created first, even when repeated", () => {
    const [main, cut] = [new Replica("a"), new Replica("b", 5)]
    main.deploy(1, 100)
    cut.deploy(2, 200)
    cut.remove(300)
    cut.deploy(3, 400)
    cut.remove(500)
    heal(main, cut)
    assert.deepStrictEqual([cut.live, cut.versions], [1, [1]])
  })

  it("spares the promotion of a rollout it never saw", () => {
    const { cut, main } = partitioned()
    cut.deploy(2, 200, "rollout")
    cut.finish("promotion", 250)
    main.deploy(3, 300)
    main.remove(400)
    heal(main, cut)
    assert.deepStrictEqual([main.live, main.versions], [2, [2]])
  })

  it("holds in a rebuilt cluster when an old disk returns", () => {
    const [old, rebuilt] = [new Replica("a", 3), new Replica("b")]
    old.deploy(1, 100)
    rebuilt.deploy(2, 200)
    rebuilt.remove(300, 150)
    heal(old, rebuilt)
    assert.deepStrictEqual(old.versions, [])
  })
})

describe("retention", () => {
  it("keeps the rollback target through any number of aborted rollouts and repeated deploys", () => {
    const { main } = partitioned()
    main.deploy(2, 200)
    for (let n = 3; n < 80; n++) {
      main.deploy(n, n * 100, "rollout")
      main.finish("abort", n * 100 + 50)
      if (n > 40) main.deploy(2, n * 100 + 60)
      assert.strictEqual(CatalogState.previous(main.record, "live")?.version, digest(1))
      assert.isAtMost(main.versions.length, CatalogState.keptVersions + 1)
      assert.deepStrictEqual(main.lost, [])
    }
  })

  it("keeps an erased version out after its tombstone has expired", () => {
    const { cut, main } = partitioned()
    main.deploy(2, 200)
    main.erase(1, 250)
    for (let n = 3; n < 50; n++) {
      main.deploy(n, n * 100)
      main.learn(cut.record)
      assert.notInclude(main.versions, 1)
    }
    assert.isUndefined(main.record.erased)
  })

  it("keeps serving when an erase beats a concurrent rollback to that version", () => {
    const { cut, main } = partitioned()
    main.deploy(2, 200)
    cut.learn(main.record)
    cut.deploy(1, 300)
    main.erase(1, 400)
    heal(main, cut)
    assert.deepStrictEqual([cut.live, cut.versions], [2, [2]])
  })
})

/** Runs random writes and exchanges on three replicas with skewed clocks, and returns every record they ever held. */
const history = (seed: number) =>
  Effect.gen(function*() {
    const below = (limit: number) => Random.nextIntBetween(0, limit, { halfOpen: true })
    const replicas = [new Replica("a"), new Replica("b"), new Replica("c")] as const
    const skews = [0, yield* below(2000), yield* below(200)]
    const records: Array<FunctionRecord> = []
    for (let step = 0; step < 50; step++) {
      const [who, action, n] = [yield* below(3), yield* below(20), 1 + (yield* below(30))]
      const replica = replicas[who] ?? assert.fail()
      const now = step * 20 + (skews[who] ?? 0)
      if (action < 7) {
        replica.deploy(n, step < 5 ? undefined : now)
        assert.strictEqual(replica.live, n, `a deploy beats all that it saw, seed ${seed}`)
      } else if (action < 10) replica.deploy(n, now, "rollout")
      else if (action < 12) replica.finish(action === 10 ? "promotion" : "abort", now)
      else if (action === 12) replica.remove(now)
      else if (action === 13) replica.erase(replica.versions.findLast((one) => one !== replica.live) ?? 0, now)
      else if (action < 16) replica.epoch++
      else replica.learn(replicas[n % 3]?.record ?? assert.fail())
      records.push(replica.record)
    }
    return { replicas, records }
  }).pipe(Random.withSeed(seed), Effect.runSync)

describe("random histories", () => {
  const seeds = Array.from({ length: 80 }, (_, seed) => seed)
  const { canonical, merge } = CatalogState

  it("merge commutatively, associatively and idempotently", () => {
    for (const seed of seeds) {
      const [{ record: a }, { record: b }, { record: c }] = history(seed).replicas
      assert.strictEqual(canonical(merge(a, b)), canonical(merge(b, a)), `seed ${seed}`)
      assert.strictEqual(canonical(merge(merge(a, b), c)), canonical(merge(a, merge(b, c))), `seed ${seed}`)
      assert.strictEqual(canonical(merge(a, a)), canonical(a), `seed ${seed}`)
    }
  })

  it("converge on a live version that is the latest write", () => {
    for (const seed of seeds) {
      const { records, replicas } = history(seed)
      heal(...replicas)
      const [first] = replicas
      for (const { record } of replicas) assert.strictEqual(canonical(record), canonical(first.record), `seed ${seed}`)
      const writes = [...records, first.record].flatMap(({ aliases, removed }) => [
        ...aliases["live"] ?? [],
        ...(removed === undefined ? [] : [{ stamp: removed, version: undefined }])
      ])
      const winner = writes.sort((x, y) => Stamp.compare(y.stamp, x.stamp))[0]
      assert.strictEqual(winner?.version, first.record.aliases["live"]?.[0]?.version, `seed ${seed}`)
    }
  })
})
