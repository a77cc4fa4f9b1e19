/** Runs the scheduler on real catalogs in virtual time. The job queue is a fake that records every request. */
import { describe, expect, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as SubscriptionRef from "effect/SubscriptionRef"
import type { Schedule } from "../../../../src/contract/options/Schedules.ts"
import * as Problems from "../../../../src/library/actor/Problems.ts"
import { ClusterManager } from "../../../../src/library/cluster/ClusterManager.ts"
import * as Trust from "../../../../src/library/cluster/Trust.ts"
import { Catalog } from "../../../../src/platform/catalog/Catalog.ts"
import { CatalogNode } from "../../../../src/platform/catalog/CatalogNode.ts"
import { Jobs } from "../../../../src/platform/jobs/Jobs.ts"
import * as ScheduleRecord from "../../../../src/platform/jobs/schedule/ScheduleRecord.ts"
import * as ScheduleRunner from "../../../../src/platform/jobs/schedule/ScheduleRunner.ts"
import { JobStore, JobStoreError } from "../../../../src/platform/jobs/store/JobStore.ts"
import * as LocalGateway from "../../../../src/platform/placement/LocalGateway.ts"
import { CatalogCluster } from "../../catalog/CatalogCluster.ts"

const ids = ["a", "b", "c"]
const everyTen: Schedule = { cron: "*/10 * * * * *" }

const start = () => {
  const cluster = new CatalogCluster({ seed: 1, ids, kinds: [ScheduleRecord.kind] })
  const now = () => cluster.get(Clock.currentTimeMillis)
  const origin = Math.ceil((now() + 1) / 60_000) * 60_000
  const queue = {
    /** Each request as `node@second`, counting seconds from `origin`. */
    requests: [] as Array<string>,
    ids: new Set<string>(),
    state: "succeeded" as "succeeded" | "running",
    /** Runs after a job has been stored. */
    reply: Effect.void as Effect.Effect<void, JobStoreError>
  }
  const store = Layer.mock(JobStore)({
    kind: "embedded",
    get: (id) =>
      Effect.sync(() =>
        Option.some({
          id,
          queue: "",
          state: queue.state,
          attempts: 1,
          createdAt: 0,
          updatedAt: 0,
          runAt: 0,
          element: ""
        })
      )
  })
  const jobs = (node: string) =>
    Layer.succeed(Jobs, {
      enqueue: ({ id, request }) =>
        Effect.suspend(() => {
          queue.requests.push(`${node}@${(JSON.parse(atob(request.body)).scheduledTime - origin) / 1000}`)
          queue.ids.add(id)
          return Effect.as(queue.reply, { duplicate: false })
        })
    })
  const clock = { offset: 0 }
  const real = cluster.get(Clock.Clock)
  const skewed = () => real.currentTimeMillisUnsafe() + clock.offset
  const standing = cluster.get(SubscriptionRef.make<Trust.Standing>("current"))
  const own = cluster.get(Effect.scoped(Layer.build(Problems.layer)))
  const runners = new Map<string, Fiber.Fiber<void>>()
  const startRunner = (id: string) =>
    runners.set(
      id,
      cluster.fork(Effect.provide(ScheduleRunner.run, [
        store,
        jobs(id),
        LocalGateway.layer,
        Layer.succeedContext(own),
        Layer.succeed(Trust.Trust, {
          standing: SubscriptionRef.get(standing),
          changes: SubscriptionRef.changes(standing),
          unheard: new Set<string>(),
          isJoining: () => false
        }),
        Layer.succeed(
          Clock.Clock,
          Object.create(real, {
            currentTimeMillis: { value: Effect.sync(skewed) },
            sleep: { value: real.sleep.bind(real) }
          })
        ),
        Layer.succeed(Catalog, cluster.catalog(id)),
        Layer.succeed(CatalogNode, cluster.partsOf(id)),
        Layer.succeed(ClusterManager, cluster.manager(id))
      ]))
    )
  const runUntil = (second: number) => cluster.world.runFor(origin + second * 1000 - now())
  cluster.world.runFor(100)
  cluster.reign(1, "a")
  ids.forEach(startRunner)
  runUntil(1)
  return {
    clock,
    cluster,
    origin,
    problems: () => cluster.get(Effect.provideContext(Problems.list, own)).map(({ message }) => message),
    setStanding: (next: Trust.Standing) => cluster.get(SubscriptionRef.set(standing, next)),
    queue,
    runUntil,
    startRunner,
    kill: (id: string) => {
      cluster.fork(Fiber.interruptAll([runners.get(id) ?? []].flat()))
      cluster.kill(id)
    },
    deploy: (code: string, ...schedules: ReadonlyArray<Schedule>) =>
      cluster.get(
        cluster.catalog("b").deploy({
          name: "report",
          bundle: Buffer.from(code),
          options: schedules.length > 0 ? { schedules } : {}
        })
      ),
    progress: () => ScheduleRecord.read(cluster.partsOf("c").recordStore.state, "report")?.schedules
  }
}

describe("ScheduleRunner", () => {
  it("runs each time once across a redeploy and a handover", () => {
    const { cluster, deploy, progress, queue, runUntil } = start()
    deploy("v1", everyTen)
    runUntil(19.99)
    deploy("v2", { ...everyTen, overlap: "allow" })
    runUntil(29.999)
    cluster.reign(2, "b")
    runUntil(45)
    expect(queue.requests).toEqual(["a@10", "a@20", "b@30", "b@40"])
    expect(progress()).toMatchObject([{ runs: 4, skips: [] }])
  })

  it("repeats an unconfirmed request under the same ID after a failover", () => {
    const { cluster, deploy, kill, progress, queue, runUntil } = start()
    deploy("v1", everyTen)
    queue.reply = Effect.never
    runUntil(11)
    kill("a")
    queue.reply = Effect.void
    cluster.tellGone(["b", "c"], ["a"])
    cluster.reign(2, "b")
    runUntil(25)
    expect(queue.requests).toEqual(["a@10", "b@10", "b@20"])
    expect(queue.ids.size).toBe(2)
    expect(progress()).toMatchObject([{ runs: 2 }])
  })

  it("follows rollbacks and removals without making up for the time in between", () => {
    const { cluster, deploy, progress, queue, runUntil } = start()
    const first = deploy("v1", everyTen)
    runUntil(11)
    deploy("v2")
    runUntil(35)
    cluster.get(cluster.catalog("c").point({ manifest: first }))
    runUntil(45)
    cluster.get(cluster.catalog("c").remove("report"))
    runUntil(65)
    expect(progress()).toEqual([])
    deploy("v1", everyTen)
    runUntil(75)
    expect(queue.requests).toEqual(["a@10", "a@40", "a@70"])
    expect(progress()).toMatchObject([{ skips: [] }])
  })

  it("applies each schedule's policy after the whole cluster was down for five minutes", () => {
    const { cluster, deploy, kill, origin, progress, queue, runUntil, startRunner } = start()
    const minutes = [1, 2, 3].map((offset) => (origin / 60_000 + offset) % 60)
    deploy(
      "v1",
      { cron: "* * * * *", missed: "all" },
      { cron: "* * * * * *" },
      { cron: `30 ${minutes.join()} * * * *`, missed: "none" }
    )
    runUntil(2.5)
    ids.forEach(kill)
    runUntil(310)
    for (const id of ids) cluster.start(id)
    cluster.tellMembers()
    runUntil(310.2)
    cluster.reign(2, "c")
    ids.forEach(startRunner)
    runUntil(313.9)
    expect(queue.requests.toSorted()).toEqual(
      ["a@2", ...[60, 120, 180, 240, 300, 310, 311, 312, 313].map((second) => `c@${second}`)].sort()
    )
    expect(progress()?.map(({ skips }) => skips.map(({ count, reason }) => `${count} ${reason}`)))
      .toEqual([[], ["307 missed"], ["3 missed"]])
    expect(cluster.logs.filter((line) => line.includes("were skipped")).join()).toMatch(/"count":307/)
  })

  it("skips or queues runs until the previous one has finished", () => {
    const { deploy, progress, queue, runUntil } = start()
    deploy("v1", everyTen, { cron: "5/10 * * * * *", overlap: "queue" })
    queue.state = "running"
    runUntil(31)
    expect(queue.requests).toEqual(["a@5", "a@10"])
    queue.state = "succeeded"
    runUntil(41)
    expect(queue.requests.slice(2)).toEqual(["a@15", "a@25", "a@35", "a@40"])
    expect(progress()?.map(({ skipped }) => skipped.overlap)).toEqual([2, 0])
  })

  it("retries while jobs cannot be stored, and counts the runs that it missed meanwhile", () => {
    const { cluster, deploy, problems, progress, queue, runUntil } = start()
    deploy("v1", { cron: "* * * * *" })
    queue.reply = Effect.fail(new JobStoreError({ reason: "DiskFull", message: "the disk is full" }))
    runUntil(270)
    expect(problems()).toEqual(["the schedules of report are not running: the disk is full"])
    queue.reply = Effect.void
    runUntil(290)
    expect(problems()).toEqual([])
    expect([...new Set(queue.requests)]).toEqual(["a@60", "a@240"])
    expect(progress()).toMatchObject([{ runs: 2, skipped: { missed: 2 } }])
    expect(cluster.logs.filter((line) => line.includes("cannot start a scheduled run"))).toHaveLength(1)
  })

  it("resumes soon after the master's clock was briefly ahead", () => {
    const { clock, deploy, queue, runUntil } = start()
    deploy("v1", everyTen)
    runUntil(11)
    clock.offset = 7_200_000
    runUntil(21)
    clock.offset = 0
    runUntil(71)
    expect(queue.requests.slice(0, 2)).toEqual(["a@10", "a@7220"])
    expect(queue.requests.slice(-3)).toEqual(["a@50", "a@60", "a@70"])
  })

  it("repeats no run if the master's clock is briefly behind", () => {
    const { clock, deploy, queue, runUntil } = start()
    deploy("v1", everyTen)
    runUntil(19)
    clock.offset = -7_200_000
    runUntil(26)
    clock.offset = 0
    runUntil(41)
    expect(queue.requests).toEqual(["a@10", "a@30", "a@40"])
  })

  it.each(["starting", "waiting", "rejected"] as const)("starts no run while the node is %s", (standing) => {
    const { deploy, queue, runUntil, setStanding } = start()
    deploy("v1", everyTen)
    setStanding(standing)
    runUntil(35)
    expect(queue.requests).toEqual([])
    setStanding("isolated")
    runUntil(41)
    expect(queue.requests).toEqual(["a@30", "a@40"])
  })
})
