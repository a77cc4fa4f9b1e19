/** Keeps this node's share of every background process running. Loaded when a live version first declares one.
 *
 * Each node derives its share from the member list, so no master is involved. A new copy waits until fewer copies than
 * the process's count exist on the nodes that respond. A process with a count of 1 therefore stops before it starts
 * again, whether it is being replaced or moved. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Metric from "effect/Metric"
import * as Schedule from "effect/Schedule"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import type * as Types from "effect/Types"
import type * as Link from "../../contract/protocol/Link.ts"
import * as Stability from "../../contract/Stability.ts"
import * as Background from "../../library/actor/Background.ts"
import * as Problems from "../../library/actor/Problems.ts"
import { ClusterManager } from "../../library/cluster/ClusterManager.ts"
import { Trust } from "../../library/cluster/Trust.ts"
import type { Connection } from "./LocalGateway.ts"
import * as Placement from "./Placement.ts"
import type { TaskPeers } from "./TaskPeers.ts"
import type { Copy, Restarted } from "./TaskStatus.ts"

const pollMs = 250
const turnPolling = Schedule.min([Schedule.exponential(pollMs), Schedule.spaced("1 second")])
const maxBackoffMs = 30_000
/** A copy that has run this long is healthy again, and its backoff is reset. */
const healthyMs = 30_000
/** This many exits in a row count as a crash loop. */
const crashLoop = 3

export const running = Metric.gauge("shoal_background_processes", {
  description: "Background processes running on this node, by function"
})

export const exits = Metric.counter("shoal_background_exits_total", {
  description: "Unexpected exits of background processes on this node, by function",
  incremental: true
})

interface Parts {
  readonly gateway: Connection
  readonly peers: TaskPeers
}

interface Slot {
  readonly manifest: Link.Version
  readonly copy: Types.Mutable<Copy>
  readonly fiber: Fiber.Fiber<void>
}

const hasTurn = Effect.fnUntraced(function*({ gateway, peers }: Parts, { name, options }: Link.Version, copy: Copy) {
  const count = options?.processes?.[copy.process]?.count ?? 0
  const remote = (yield* peers.others(name)).flatMap(({ status }) => status?.copies ?? [])
  const others = [...remote, ...gateway.tasks.status(name).copies]
  return others.filter(({ process, state }) => process === copy.process && state !== "waiting").length < count
})

/** Runs one copy until it is interrupted. */
const keep = Effect.fnUntraced(function*(parts: Parts, manifest: Link.Version, copy: Slot["copy"], key: string) {
  const { tasks } = parts.gateway
  const { name, options, version } = manifest
  const { process } = copy
  const enter = (state: Copy["state"]) =>
    Effect.suspend(() => {
      copy.state = state
      const count = tasks.status(name).copies.filter((each) => each.state === "running").length
      return Metric.update(Metric.withAttributes(running, { function: name }), count)
    })
  yield* Effect.addFinalizer(() => Effect.andThen(enter("stopping"), Problems.resolve(key)))
  const task = `process ${process} of ${name}`
  const turn = Effect.repeat(hasTurn(parts, manifest, copy), { schedule: turnPolling, until: (isTurn) => isTurn })
  yield* Background.supervise(task, turn)
  const command = options?.processes?.[process]?.command
  const request = { _tag: "Run", manifest, command, label: process, isStreamed: false } as const
  let failures = 0
  const recover = Effect.suspend(() => {
    failures = 0
    return Problems.resolve(key)
  })
  const runOnce = Effect.gen(function*() {
    yield* enter("starting")
    const recovery = yield* Effect.forkChild(Effect.delay(recover, healthyMs))
    const { kind, message } = yield* tasks.run(request, () => enter("running"))
    yield* Fiber.interrupt(recovery)
    if (kind === "stopped") return
    const backoffMs = Math.min(maxBackoffMs, 1000 * 2 ** failures++)
    copy.restarts++
    copy.lastExit = message
    yield* enter("restarting")
    yield* Metric.update(Metric.withAttributes(exits, { function: name }), 1)
    yield* Effect.annotateLogs(
      Effect.logWarning("background process exited; restarting it"),
      { function: name, version, process, cause: message, backoffMs }
    )
    if (failures >= crashLoop) {
      yield* Problems.report(key, {
        check: "processes",
        function: name,
        subject: `${name} ${process}`,
        message: `the background process ${process} of ${name} is in a crash loop: it ${message}`,
        remedy: `Run \`shoal logs ${name}\` to see its output.`
      })
    }
    yield* Effect.sleep(backoffMs)
  })
  yield* Background.supervise(task, Effect.forever(runOnce))
}, Effect.scoped)

/** Waits until a new copy has kept running for `Stability.processMs`. Returns the problem if it has not. */
const verify = Effect.fnUntraced(function*({ copy }: Slot) {
  let since = yield* Clock.currentTimeMillis
  while (copy.restarts === 0 && copy.state !== "stopping") {
    const now = yield* Clock.currentTimeMillis
    if (copy.state !== "running") since = now
    else if (now - since >= Stability.processMs) return undefined
    yield* Effect.sleep(pollMs)
  }
  return `the background process ${copy.process} ${copy.lastExit ?? "was replaced or moved during the restart"}`
})

export const start = Effect.fnUntraced(function*(
  parts: Parts
): Effect.fn.Return<void, never, ClusterManager | Scope.Scope | Trust> {
  const { gateway, gateway: { tasks } } = parts
  const cluster = yield* ClusterManager
  const runFork = Effect.runForkWith(yield* Effect.context<never>())
  const slots = new Map<string, Slot>()
  const fibers = new Set<Slot["fiber"]>()
  let started = 0
  const retire = (key: string): void => {
    const slot = slots.get(key)
    if (slot === undefined) return
    slots.delete(key)
    slot.copy.state = "stopping"
    slot.fiber.interruptUnsafe()
  }
  const launch = (key: string, manifest: Link.Version, process: string): Slot => {
    retire(key)
    const copy: Slot["copy"] = { process, version: manifest.version, state: "waiting", restarts: 0 }
    tasks.copies.set(copy, manifest.name)
    const slot = { manifest, copy, fiber: runFork(keep(parts, manifest, copy, `process ${++started}`)) }
    fibers.add(slot.fiber)
    slot.fiber.addObserver(() => {
      tasks.copies.delete(copy)
      fibers.delete(slot.fiber)
    })
    slots.set(key, slot)
    return slot
  }
  let hasStopped = false
  const stop = Effect.suspend(() => {
    hasStopped = true
    for (const key of slots.keys()) retire(key)
    return Effect.asVoid(Fiber.awaitAll([...fibers]))
  })
  const restart = Effect.fnUntraced(function*(name: string): Effect.fn.Return<Omit<Restarted, "instances">> {
    const own = [...slots].filter(([, { manifest }]) => manifest.name === name)
    const fresh = own.map(([key, { copy, manifest }]) => launch(key, manifest, copy.process))
    const errors = (yield* Effect.forEach(fresh, verify, { concurrency: "unbounded" })).filter((error) => error)
    return { processes: fresh.length - errors.length, error: errors[0] }
  })
  tasks.background = { restart, stop }
  yield* Effect.addFinalizer(() => stop)
  const trust = yield* Trust
  const changes = Stream.merge(cluster.views, trust.changes)
  yield* Background.fork(
    "background process triggers",
    Stream.runForEach(changes, () => gateway.index.processesChanged.open)
  )
  const assign = Effect.gen(function*() {
    yield* gateway.index.processesChanged.await
    gateway.index.processesChanged.closeUnsafe()
    const isAble = !["starting", "rejected"].includes(yield* trust.standing) && !hasStopped
    const view = yield* cluster.view
    const manifests = [...gateway.index.withProcesses.values()].filter(({ name }) =>
      isAble && !gateway.index.stopped.has(name)
    )
    const wanted = Placement.assign(view, manifests, (name) => gateway.index.holderOf(view, name))
    for (const key of slots.keys()) if (!wanted.has(key)) retire(key)
    for (const [key, { manifest, process }] of wanted) {
      if (slots.get(key)?.manifest.version !== manifest.version) launch(key, manifest, process)
    }
  })
  yield* Background.fork("background process placement", Effect.forever(assign), {
    wake: gateway.index.processesChanged
  })
})
