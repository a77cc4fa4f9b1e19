/** Runs the job runner on a real catalog in virtual time. The gateway is a fake. */
import { describe, expect, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Scope from "effect/Scope"
import * as SubscriptionRef from "effect/SubscriptionRef"
import type * as JobLink from "../../../src/contract/protocol/JobLink.ts"
import * as Problems from "../../../src/library/actor/Problems.ts"
import { ClusterManager } from "../../../src/library/cluster/ClusterManager.ts"
import * as Trust from "../../../src/library/cluster/Trust.ts"
import { Peers } from "../../../src/library/peers/Peers.ts"
import { Catalog } from "../../../src/platform/catalog/Catalog.ts"
import { CatalogNode } from "../../../src/platform/catalog/CatalogNode.ts"
import * as JobPermits from "../../../src/platform/jobs/JobPermits.ts"
import * as JobRunner from "../../../src/platform/jobs/JobRunner.ts"
import * as EmbeddedStore from "../../../src/platform/jobs/store/EmbeddedStore.ts"
import { JobStore } from "../../../src/platform/jobs/store/JobStore.ts"
import { CatalogCluster } from "../catalog/CatalogCluster.ts"

const start = () => {
  const cluster = new CatalogCluster({ seed: 1, ids: ["a"] })
  cluster.world.runFor(100)
  cluster.reign(1, "a")
  cluster.world.runFor(1000)
  const catalog = cluster.catalog("a")
  const standing = cluster.get(SubscriptionRef.make<Trust.Standing>("current"))
  const deliver: JobRunner.Deliver = (job) => {
    const missing: JobLink.Missing = JSON.parse(job.request)
    return Effect.match(catalog.resolve(job.function, missing.ref), {
      onSuccess: () => ({ _tag: "Done" }),
      onFailure: () => ({ _tag: "Dead", message: "gone", missing })
    })
  }
  let announce: Effect.Effect<void> = Effect.void
  const runner = Effect.flatMap(JobRunner.make(deliver), ({ watch }) => announce = watch("work"))
  const layer = Layer.effectDiscard(runner).pipe(
    Layer.provideMerge([EmbeddedStore.layerMemory, JobPermits.layer]),
    Layer.provideMerge([
      Problems.layer,
      Layer.succeed(Trust.Trust, {
        standing: SubscriptionRef.get(standing),
        changes: SubscriptionRef.changes(standing),
        unheard: new Set<string>(),
        isJoining: () => false
      }),
      Layer.succeed(Catalog, catalog),
      Layer.succeed(CatalogNode, cluster.partsOf("a")),
      Layer.succeed(ClusterManager, cluster.manager("a")),
      Layer.mock(Peers)({ deadlines: { raceAfter: (effect) => effect } })
    ])
  )
  const context = cluster.get(Layer.buildWithScope(layer, Scope.makeUnsafe()))
  const store = Context.get(context, JobStore)
  return {
    enqueue: (missing: JobLink.Missing) =>
      cluster.get(store.enqueue({ name: "work", id: "job", element: JSON.stringify(missing), isCustomId: true })),
    announce: () => cluster.get(Effect.delay(announce, 1)),
    wait: (ms: number) => cluster.world.runFor(ms),
    after: (ms: number) => {
      cluster.world.runFor(ms)
      const { attempts, state } = Option.getOrThrow(cluster.get(store.get("job")))
      const problems = cluster.get(Effect.provideContext(Problems.list, context)).map(({ message }) => message)
      return { state: state === "running" ? "waiting" : state, attempts, problems }
    },
    deploy: (alias = "live") => cluster.get(catalog.deploy({ name: "work", alias, bundle: Buffer.from("code") })),
    remove: () => cluster.get(Effect.delay(catalog.remove("work"), 1000)),
    setStanding: (next: Trust.Standing) => cluster.get(SubscriptionRef.set(standing, next))
  }
}

describe("JobRunner", () => {
  it("ends a removed function's workers until the store announces another job", () => {
    const { after, announce, deploy, enqueue, remove, wait } = start()
    deploy()
    remove()
    wait(5000)
    deploy()
    enqueue({})
    expect(after(1000).state).toBe("waiting")
    announce()
    expect(after(1000).state).toBe("succeeded")
  })

  it("keeps the jobs of a function that it does not know, and reports them within a minute", () => {
    const { after, deploy, enqueue } = start()
    enqueue({})
    expect(after(60_000)).toMatchObject({ state: "waiting", problems: [expect.stringContaining("does not know")] })
    deploy()
    expect(after(2000)).toEqual({ state: "succeeded", attempts: 1, problems: [] })
  })

  it.each([undefined, "live", "@abcdef12"])("gives up on a function that was removed (%s)", (ref) => {
    const { after, deploy, enqueue, remove } = start()
    const { createdAt } = deploy()
    remove()
    enqueue({ ref, deployedAt: createdAt })
    expect(after(1000).state).toBe("dead")
  })

  it("does not take an earlier removal for the removal of a later deploy", () => {
    const { after, deploy, enqueue, remove } = start()
    const { createdAt } = deploy()
    remove()
    enqueue({ deployedAt: createdAt + 60_000 })
    expect(after(5000).state).toBe("waiting")
  })

  it("waits for an alias that it has not heard of", () => {
    const { after, deploy, enqueue } = start()
    enqueue({ ref: "beta", deployedAt: deploy().createdAt })
    expect(after(5000).state).toBe("waiting")
    deploy("beta")
    expect(after(2000).state).toBe("succeeded")
  })

  it("runs no jobs while its peers reject its key", () => {
    const { after, deploy, enqueue, setStanding } = start()
    deploy()
    setStanding("rejected")
    enqueue({})
    expect(after(60_000)).toMatchObject({ state: "waiting", attempts: 0 })
    setStanding("current")
    expect(after(1000).state).toBe("succeeded")
  })
})
