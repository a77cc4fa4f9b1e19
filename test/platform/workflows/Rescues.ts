/** The rules by which nodes allow and rescue inline runs. Each has a mutant that must not survive its scenario. */
import { Effect, Layer, SubscriptionRef } from "effect"
import { TestClock } from "effect/testing"
import assert from "node:assert/strict"
import { setImmediate as nextTurn } from "node:timers/promises"
import type * as KvLink from "../../../src/contract/protocol/KvLink.ts"
import * as WorkflowTicket from "../../../src/contract/protocol/WorkflowTicket.ts"
import { ClusterManager } from "../../../src/library/cluster/ClusterManager.ts"
import { Catalog } from "../../../src/platform/catalog/Catalog.ts"
import { Jobs, type NewJob } from "../../../src/platform/jobs/Jobs.ts"
import { JobStore } from "../../../src/platform/jobs/store/JobStore.ts"
import { Kv } from "../../../src/platform/kv/Kv.ts"
import * as Rescue from "../../../src/platform/workflows/Rescue.ts"
import * as FunctionIndex from "../../../src/runtime/gateway/dispatch/FunctionIndex.ts"
import * as InlineGate from "../../../src/runtime/gateway/kv/InlineGate.ts"

const prefix = WorkflowTicket.prefixOf("shop")
const alive = (id: string, bootId = 1) => ({ id, bootId, status: "alive" })

/** Lets a sweep load its code and finish its promises, which the test's clock does not follow. */
const settle = async (): Promise<void> => {
  for (let turn = 0; turn < 5; turn++) {
    await import("../../../src/platform/workflows/Sweep.ts")
    await nextTurn()
  }
}

/** A store with the tickets of one function, each of which is named after its execution. */
class Store {
  readonly stamps = new Map<string, WorkflowTicket.Stamp>()
  operations = 0
  isDown = false

  run(operation: KvLink.Operation): KvLink.Result {
    this.operations++
    if (this.isDown) return { _tag: "Failure", reason: "unavailable", message: "no quorum" }
    if (operation._tag !== "List") {
      for (const { key } of operation._tag === "Commit" ? operation.writes : []) {
        this.stamps.delete(key.slice(prefix.length))
      }
      return { _tag: "Written", version: "1" }
    }

    const tickets = [...this.stamps].map(([id, stamp]) => ({
      key: prefix + id,
      text: JSON.stringify({ workflow: "Order", id }),
      metadata: JSON.stringify(stamp)
    }))
    const keys = [{ key: ".workflows/shop/count/running/Order", text: "1" }, ...tickets]
    return { _tag: "Page", isExtended: true, keys: keys.filter(({ key }) => key.startsWith(operation.prefix)) }
  }
}

const start = Effect.gen(function*() {
  const store = new Store()
  const rescued: Array<string> = []
  const views = yield* SubscriptionRef.make<object>({ role: "replica", members: [] })
  const manifest = { name: "shop", version: "v1", options: { kv: { FLOWS: "flows" } } }
  const handlers: { lostRuns?: (lost: WorkflowTicket.Lost) => void } = {}
  const enqueue = ({ request }: NewJob) =>
    Effect.sync(() => ({ duplicate: !rescued.push(JSON.parse(atob(request.body)).takesOver) }))
  const services = Layer.mergeAll(
    Layer.succeed(ClusterManager, { view: SubscriptionRef.get(views), views: SubscriptionRef.changes(views) } as never),
    Layer.succeed(Catalog, {
      list: Effect.succeed([{ name: "shop", versions: [{ manifest }], aliases: {} }]),
      value: () => Effect.succeedNone
    } as never),
    Layer.succeed(Kv, {
      exists: Effect.succeed(true),
      run: (operation: KvLink.Operation) => Effect.sync(() => store.run(operation))
    } as never),
    Layer.succeed(Jobs, { enqueue }),
    Layer.succeed(JobStore, {} as never)
  )
  yield* Layer.build(Layer.provide(Rescue.layer({ handle: (each) => void Object.assign(handlers, each) }), services))

  /** Returns the executions that have got a job meanwhile. */
  const advance = Effect.fnUntraced(function*(seconds: number) {
    for (let second = 0; second <= seconds; second++) {
      yield* Effect.promise(settle)
      if (second < seconds) yield* TestClock.adjust("1 second")
    }
    return rescued.splice(0)
  })
  const see = (role: string, ...members: ReadonlyArray<object>) =>
    Effect.andThen(SubscriptionRef.set(views, { role, members }), advance(1))
  return { store, handlers, advance, see }
})

const play = (scenario: (node: Effect.Success<typeof start>) => Effect.Effect<void>) => (): Promise<void> =>
  Effect.runPromise(Effect.provide(Effect.scoped(Effect.flatMap(start, scenario)), TestClock.layer()))

export const scenarios: Readonly<Record<string, () => Promise<void>>> = {
  "the master rescues the runs of a node that fails or restarts": play(Effect.fnUntraced(function*(node) {
    for (const id of ["n1", "n2", "n3", "n4"]) node.store.stamps.set(id, { id, bootId: 1 })
    assert.deepEqual(yield* node.see("replica", alive("n2"), alive("n3"), alive("n4")), [])
    assert.deepEqual(yield* node.see("master", alive("n2"), alive("n3"), alive("n4")), ["n1"])
    yield* node.advance(40)

    const suspect = { ...alive("n3"), status: "suspect" }
    assert.deepEqual(yield* node.see("master", alive("n2"), suspect, alive("n4", 2)), ["n4"])
    yield* node.advance(40)
    assert.deepEqual(yield* node.see("master", alive("n2"), { ...suspect, status: "dead" }, alive("n4", 2)), ["n3"])
    assert.deepEqual([...node.store.stamps.keys()], ["n2"])
  })),

  "a rescue outlasts an outage, finds a late commit, and then costs nothing": play(Effect.fnUntraced(function*(node) {
    const { store } = node
    for (const id of ["lost", "running"]) store.stamps.set(id, { id: "n1", bootId: 1 })
    store.isDown = true
    node.handlers.lostRuns?.({ name: "shop", namespace: "flows", keys: [`${prefix}lost`, `${prefix}late`] })
    assert.deepEqual(yield* node.advance(60), [])
    store.isDown = false
    assert.deepEqual(yield* node.advance(5), ["lost"])
    store.stamps.set("late", { id: "n1", bootId: 1 })
    assert.deepEqual(yield* node.advance(40), ["late"])

    yield* node.see("master", alive("n1"))
    yield* node.advance(40)
    const { operations } = store
    yield* node.see("master", alive("n1"), alive("n2"))
    yield* TestClock.adjust("1 day")
    assert.deepEqual([yield* node.advance(1), store.operations], [[], operations])
  })),

  "only the sole live version runs inline, once every node could rescue it": async () => {
    const isOpen = (cluster: InlineGate.Cluster, version: string, split?: object) => {
      const functions = FunctionIndex.make()
      const manifests = [{ version: "v1" }, { version: "v2" }]
      const shop = { name: "shop", aliases: { live: "v1" }, manifests, split }
      FunctionIndex.update(functions, { functions: [shop], removed: [] } as never)
      return InlineGate.isOpen(cluster, { draining: false, functions, stopped: new Set() }, { name: "shop", version })
    }
    assert.ok(isOpen({}, "v1"))
    assert.ok(!isOpen({}, "v2") && !isOpen({}, "v1", { from: "v1", to: "v2" }))
    assert.ok(!isOpen({ isMixed: true }, "v1") && !isOpen({ hasOldNode: true }, "v1"))
  }
}
