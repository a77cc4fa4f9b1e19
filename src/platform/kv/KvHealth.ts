/** Reports the key-value store's health as metrics, and as problems for `shoal doctor` and alerts. */
import * as Effect from "effect/Effect"
import * as Metric from "effect/Metric"
import type * as KvLink from "../../contract/protocol/KvLink.ts"
import * as ProjectNames from "../../contract/protocol/ProjectNames.ts"
import * as Problems from "../../library/actor/Problems.ts"
import type { Client } from "./Client.ts"
import type { Engines } from "./engine/Engines.ts"
import type { Status } from "./KvSchemas.ts"
import * as KvStatus from "./KvStatus.ts"
import * as StoreView from "./StoreView.ts"

export const bytes = Metric.gauge("shoal_kv_bytes", {
  description: "Size of the embedded key-value store, on the master"
})

export const maxBytes = Metric.gauge("shoal_kv_max_bytes", {
  description: "Size limit of the embedded key-value store, on the master"
})

export const copies = Metric.gauge("shoal_kv_copies", {
  description:
    "Copies of the embedded key-value store by state, on the master: primary, current, copying, diverged or missing"
})

export const shortfall = Metric.gauge("shoal_kv_copy_shortfall", {
  description: "Complete, writable copies that the embedded key-value store lacks, on the master"
})

export const latency = Metric.gauge("shoal_kv_holder_latency_seconds", {
  description: "Median time for which a key-value write waits for each holder, on the master"
})

export const conflicts = Metric.gauge("shoal_kv_conflicts", {
  description: "Discarded key-value writes that have not been cleared, on the master"
})

export const rejected = Metric.counter("shoal_kv_rejected_total", {
  description: "Reads and writes through this node that the key-value store rejected, by operation and reason",
  incremental: true
})

const intervalSeconds = 2
/** How long a rejected write stays a problem. */
const rejectionMs = 60_000

const publishLatencies = Effect.fnUntraced(function*({ holders }: Status) {
  // A former holder must not keep its last value.
  const registry = yield* Metric.MetricRegistry
  for (const [key, { id }] of registry) if (id === latency.id) registry.delete(key)

  for (const { latencyMs, node: holder } of holders) {
    if (latencyMs !== undefined) yield* Metric.update(Metric.withAttributes(latency, { holder }), latencyMs / 1000)
  }
})

/** Publishes the master's review of the holders. They do not matter while the data is in PostgreSQL. */
const publish = Effect.fnUntraced(function*({ record, store }: Engines, reviewed: Status) {
  const status = (yield* record).engine === "embedded" ? reviewed : KvStatus.unused
  yield* Problems.replace("kv", StoreView.isCoordinator(store.view) ? KvStatus.problems(status, store.view) : [], {
    isListed: true
  })
  yield* Metric.update(bytes, status.bytes)
  yield* Metric.update(maxBytes, status.maxBytes)
  yield* Metric.update(conflicts, status.conflicts)
  yield* publishLatencies(status)
  yield* Metric.update(shortfall, KvStatus.shortfall(status))

  const states = status.holders.map(({ state }) => state)
  // A copy that no node can hold is missing too.
  while (states.length < (status.promised ?? 0)) states.push("missing")
  for (const state of ["primary", "current", "copying", "diverged", "missing"]) {
    yield* Metric.update(Metric.withAttributes(copies, { state }), states.filter((each) => each === state).length)
  }
})

export interface Watch {
  /** The client, with its rejections counted. */
  readonly post: Client
  readonly publish: (status: Status) => Effect.Effect<void>
  /** Resolves old rejections, and withdraws the master's reports when the node loses that role. */
  readonly run: Effect.Effect<never>
}

export const watch = (engines: Engines, client: Client): Watch => {
  const { store } = engines
  let published: Status | undefined
  /** The ticks for which this node has been the master without finishing a review. */
  let unreviewed = 0
  const report = (status: Status) => Effect.map(publish(engines, status), () => void (published = status))
  /** By problem. A cache that keeps reaching its limit must not hide other rejections. */
  const rejectedAt = new Map<string, number>()
  const count = Effect.fnUntraced(
    function*({ _tag, namespace }: KvLink.Operation, { isOwnLimit = false, message, reason }: KvLink.Failure) {
      const operation = _tag === "Get" || _tag === "List" ? "read" : "write"
      yield* Metric.update(Metric.withAttributes(rejected, { operation, reason }), 1)
      if (operation === "read") return

      const isPreviews = isOwnLimit && ProjectNames.previewOf(namespace) !== undefined
      const problem = isPreviews ? "kv/previews" : isOwnLimit ? "kv/limits" : "kv/writes"
      rejectedAt.set(problem, store.now())
      yield* Problems.report(problem, {
        check: "kv",
        ...isPreviews && { subject: namespace },
        message: `a write to ${namespace} was rejected in the last minute: ${message}`,
        remedy: isOwnLimit ? "Run `shoal kv list`." : "Run `shoal kv status`.",
        isWarning: reason !== "full" || isOwnLimit
      })
    }
  )
  return {
    post: (operation, done, caller) =>
      client(operation, (result) => {
        const isExpected = result._tag !== "Failure" || result.isClaimed === true
        if (!isExpected && !["condition-failed", "not-a-counter", "too-large"].includes(result.reason)) {
          store.fork(count(operation, result))
        }
        done(result)
      }, caller),
    publish: report,
    run: Effect.forever(Effect.gen(function*() {
      yield* StoreView.tick(store, intervalSeconds)
      for (const [problem, at] of rejectedAt) if (store.now() > at + rejectionMs) yield* Problems.resolve(problem)
      if (!StoreView.isCoordinator(store.view) && published !== KvStatus.unused) yield* report(KvStatus.unused)

      // Silence would look like health, just when the holders are starting.
      const isUnknown = StoreView.isCoordinator(store.view) && store.known !== undefined &&
        published?.layout === undefined
      unreviewed = isUnknown ? unreviewed + 1 : 0
      if (unreviewed > 0) store.nudge()
      if (unreviewed !== 2) return

      published = undefined
      yield* Problems.replace("kv", [KvStatus.unreviewed], { isListed: true })
    }))
  }
}
