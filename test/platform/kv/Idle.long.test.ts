/** Counts what the control plane of an idle cluster does. On a quiet machine, waking up costs more than the work. */
import { expect, it, onTestFinished } from "@effect/vitest"
import { KvCluster } from "../../simulation/kv/KvCluster.ts"

const seconds = 120

it("keeps the timers and messages of three idle holders from growing", () => {
  const cluster = new KvCluster()
  onTestFinished(() => cluster.close())
  cluster.growTo(3)
  expect(cluster.put(1, "key", "")._tag).toBe("Written")
  cluster.settle()
  cluster.world.runFor(120_000)

  const { net, world } = cluster
  const before = { ...net.counters, events: world.events }
  world.runFor(1000 * seconds)

  // Each second has three probes, ten heartbeats and six lease renewals. Events are timers and deliveries.
  expect((net.counters.sent - before.sent) / seconds).toBeLessThan(6.2)
  expect((net.counters.segments - before.segments) / seconds).toBeLessThan(25.5)
  expect((world.events - before.events) / seconds).toBeLessThan(87)
})
