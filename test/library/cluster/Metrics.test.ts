/** Tests control plane metrics and spans in virtual time. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Metric from "effect/Metric"
import * as Option from "effect/Option"
import * as Tracer from "effect/Tracer"
import * as Metrics from "../../../src/library/cluster/Metrics.ts"
import * as Member from "../../../src/library/swim/Member.ts"
import { ControlWorld } from "./ControlWorld.ts"

const cluster = (world: ControlWorld): ControlWorld => {
  for (let i = 1; i <= 4; i++) {
    world.start(`n${i}`)
    world.world.runFor(50)
  }
  world.world.runFor(1500)
  return world
}

const valueOf = <Input, State>(world: ControlWorld, metric: Metric.Metric<Input, State>): State =>
  Effect.runSync(Effect.provideService(Metric.value(metric), Metric.MetricRegistry, world.metrics))

describe("Metrics", () => {
  it("measure an outage from the last heartbeat to the next reign", () => {
    const world = cluster(new ControlWorld(3))
    const before = valueOf(world, Metrics.withoutMaster)
    world.kill("n1")
    world.world.runFor(200)
    world.fail("n1")
    world.world.runFor(1000)
    const after = valueOf(world, Metrics.withoutMaster)
    // Each of the three witnesses records less than one heartbeat interval plus the failover.
    assert.strictEqual(after.count - before.count, 3)
    assert.isBelow(after.max, 250)
    assert.strictEqual(valueOf(world, Metrics.hasMaster).value, 1)
  })

  it("count the routes that were registered since the last change of members", () => {
    const world = new ControlWorld(1)
    world.start("n1")
    world.world.runFor(5000)
    for (let i = 0; i < 13; i++) world.run("n1", (manager) => manager.register(`function-${i}`))
    world.world.runFor(500)
    assert.strictEqual(valueOf(world, Metrics.routes).value, 13)
  })

  it("record snapshots, replica lag and handover duration", () => {
    const world = cluster(new ControlWorld(2))
    for (let i = 0; i < 20; i++) world.run("n3", (manager) => manager.register(`function-${i}`))
    world.world.runFor(500)
    assert.isAbove(valueOf(world, Metrics.snapshots).count, 0)
    assert.isAtMost(valueOf(world, Metrics.replicaLag).value, 1100)
    const bytes = valueOf(world, Metrics.snapshotBytes).count
    const done = Metric.withAttributes(Metrics.handovers, { outcome: "done" })
    const before = valueOf(world, done).count
    assert.isTrue(Exit.isSuccess(world.run("n2", (manager) => manager.handover(Member.id("n4")))))
    assert.strictEqual(valueOf(world, done).count, before + 1)
    assert.isBelow(valueOf(world, done).max, 100)
    assert.isAbove(valueOf(world, Metrics.closed).count, 0)
    world.world.runFor(1000)
    // n4 was given the table
    assert.isAtLeast(valueOf(world, Metrics.snapshotBytes).count - bytes, 20 * "function-0".length)
  })

  it("trace a call on both the caller and the master", () => {
    const spans: Array<Tracer.Span> = []
    const tracer = Tracer.make({
      span: (options) => {
        const span = new Tracer.NativeSpan(options)
        spans.push(span)
        return span
      }
    })
    const world = cluster(new ControlWorld(3, {}, tracer))
    spans.length = 0
    assert.isTrue(Exit.isSuccess(world.run("n2", (manager) => manager.handover(Member.id("n4")))))
    const asked = spans.find(({ name }) => name === "ClusterManager.handover")
    const made = spans.find(({ name }) => name === "Handover.transfer")
    assert.isDefined(asked)
    assert.isDefined(made)
    assert.strictEqual(made?.traceId, asked?.traceId)
    const parent = Option.getOrUndefined(made?.parent ?? Option.none())
    assert.isDefined(parent)
    assert.isTrue(spans.some(({ name, spanId }) => spanId === parent?.spanId && name.includes("ClusterTransfer")))
  })
})
