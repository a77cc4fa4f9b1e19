/** Known bugs that the lifecycle test must detect. `npm run sim -- mutants` runs them. */
import type { Edit, Mutant } from "../mutants/Mutant.ts"
import type { Property } from "./Client.ts"
import type * as Faults from "./Faults.ts"
import type { Scenario } from "./Scenario.ts"

interface Bug extends Edit {
  readonly name: string
  /** A second edit, for a bug that has two fixes. */
  readonly also?: Edit
  readonly violates: Property
  /** The type of scenario that exposes the bug. `real` is `realScenario`. */
  readonly only: "routine" | "volumes" | "conditions" | "real" | Faults.Kind
}

/** The steps for bugs that only real processes expose. */
export const realScenario: Scenario = {
  seed: 1,
  size: 1,
  infrastructure: "processes",
  steps: [{ op: "upgrade" }, { op: "reboot", first: 0, count: 1, crash: true }, { op: "upgrade" }]
}

const bugs: ReadonlyArray<Bug> = [
  {
    name: "leave-without-handover",
    file: "src/platform/catalog/Departure.ts",
    original: "if (digests.length === 0) return",
    replacement: "if (digests.length >= 0) return",
    violates: "replicated",
    only: "routine"
  },
  {
    name: "move-without-freeze",
    file: "src/platform/volumes/Replacement.ts",
    original: "if (!isStoppedEarly) yield* parts.freeze(name)",
    replacement: "",
    violates: "safety",
    only: "volumes"
  },
  {
    name: "snapshot-without-copies",
    file: "src/platform/volumes/SnapshotStore.ts",
    original: "nodes.filter((id) => id !== self),",
    replacement: "nodes.slice(0, 0),",
    also: {
      file: "src/platform/volumes/SnapshotStore.ts",
      original: "(isKeeper ? keep(",
      replacement: "(false ? keep("
    },
    violates: "safety",
    only: "volumes"
  },
  {
    name: "ready-without-code",
    file: "src/platform/catalog/AntiEntropy.ts",
    original: "yield* parts.repair.fill",
    replacement: "",
    violates: "replicated",
    only: "routine"
  },
  {
    name: "rollback-target-forgotten",
    file: "src/platform/upgrade/Commands.ts",
    original: "[before?.program, before?.former].find",
    replacement: "[before?.program].find",
    violates: "upgradable",
    only: "routine"
  },
  {
    name: "ports-reused-after-reboot",
    file: "src/platform/upgrade/drivers/Processes.ts",
    original: "  if (advertise !== undefined && advertise.port !== bind.port) {",
    replacement:
      "  if (name === home.name) return settings\n  if (advertise !== undefined && advertise.port !== bind.port) {",
    violates: "upgradable",
    only: "real"
  },
  {
    name: "promotion-overrides-deploy",
    file: "src/platform/rollout/RolloutController.ts",
    original: "over, asOf: RolloutRecord.rankOf(record, release)",
    replacement: "over",
    violates: "converged",
    only: "routine"
  },
  {
    name: "higher-epoch-wins",
    file: "src/platform/catalog/CatalogState.ts",
    original: "sequence: Stamp.advance({ latest, now })",
    replacement: "sequence: latest + 1",
    violates: "converged",
    only: "routine"
  },
  {
    name: "revocation-lost-in-merge",
    file: "src/platform/tokens/TokenRecord.ts",
    original: "Math.min(a.revokedAt ?? Infinity, b.revokedAt ?? Infinity)",
    replacement: "b.revokedAt ?? Infinity",
    violates: "features",
    only: "routine"
  },
  {
    name: "secrets-lost-with-old-key",
    file: "src/platform/secrets/Sealing.ts",
    original: "chain.unlinked(id).length === 0",
    replacement: "chain.unlinked(id).length >= 0",
    violates: "features",
    only: "routine"
  },
  {
    name: "jobs-not-repaired",
    file: "src/platform/jobs/store/EmbeddedStore.ts",
    original: "repair.rejoin, started.open",
    replacement: "started.open",
    also: {
      file: "src/platform/jobs/store/EmbeddedStore.ts",
      original: "started.whenOpen(repair.run)",
      replacement: "Effect.void"
    },
    violates: "features",
    only: "routine"
  },
  {
    name: "missed-runs-not-counted",
    file: "src/platform/jobs/schedule/ScheduleState.ts",
    original: "totals[reason] += count",
    replacement: "totals[reason] += 0",
    violates: "features",
    only: "routine"
  },
  {
    name: "removed-key-stays-in-service",
    file: "src/node/NodeTrust.ts",
    original: "refusal === undefined ? state.phase : \"rejected\"",
    replacement: "state.phase",
    also: {
      file: "src/node/NodeTrust.ts",
      original: ".feed.reject(refusal &&",
      replacement: ".feed.reject(undefined &&"
    },
    violates: "safety",
    only: "missed-rotation"
  },
  {
    name: "removed-key-kept",
    file: "src/platform/secrets/RemovedKeys.ts",
    original: "Effect.orDie(follow(keyring))",
    replacement: "Effect.void",
    violates: "safety",
    only: "missed-rotation"
  },
  {
    name: "stale-jobs-run",
    file: "src/platform/jobs/store/Ledger.ts",
    original: "lastSeenAt < staleBefore ?",
    replacement: "false ?",
    violates: "safety",
    only: "absence"
  },
  {
    name: "damaged-jobs-stall",
    file: "src/platform/jobs/store/DiskHealth.ts",
    original: "raw.rebuilds() === roster.rebuilds ?",
    replacement: "true ?",
    violates: "progress",
    only: "damage"
  },
  {
    name: "schedule-stuck-in-future",
    file: "src/platform/jobs/schedule/ScheduleState.ts",
    original: "aheadForMs >= maxClockSkewMs",
    replacement: "false",
    violates: "honesty",
    only: "clock-jump"
  },
  {
    name: "full-disk-refuses-jobs",
    file: "src/platform/jobs/store/Intake.ts",
    original: "const isSecure =",
    replacement: "if (roster.degraded().length > 0) return yield* health.error()\nconst isSecure =",
    violates: "progress",
    only: "bad-disk"
  },
  {
    name: "full-disk-blocks-writes",
    file: "src/platform/catalog/Durability.ts",
    original: "others + 1 - absent",
    replacement: "others + 1",
    violates: "available",
    only: "bad-disk"
  },
  {
    name: "unknown-function-kills-jobs",
    file: "src/platform/jobs/MissingFunction.ts",
    original: "if (record === undefined) return false",
    replacement: "if (record === undefined) return true",
    violates: "progress",
    only: "split-database"
  },
  {
    name: "crashes-not-counted",
    file: "src/platform/jobs/JobPolicy.ts",
    original: "attempt >= attempts(settings) + maxInterruptions",
    replacement: "false",
    violates: "safety",
    only: "poison-job"
  },
  {
    name: "stale-schedule-catches-up",
    file: "src/platform/jobs/TrustGate.ts",
    original: "standing === \"current\" || standing === \"isolated\"",
    replacement: "standing !== \"rejected\"",
    also: {
      file: "src/platform/jobs/schedule/ScheduleRunner.ts",
      original: "const mayAct = hasLease",
      replacement: "const mayAct = true"
    },
    violates: "safety",
    only: "restart-order"
  },
  {
    name: "wrong-clock-postpones-renewal",
    file: "src/platform/certificates/Renewal.ts",
    original: "time <= now + maxMs + 2 * maxSkewMs",
    replacement: "true",
    also: {
      file: "src/platform/certificates/acme/AcmeClient.ts",
      original: "Math.abs(skewMs) > Renewal.maxSkewMs",
      replacement: "false"
    },
    violates: "progress",
    only: "clock-jump"
  },
  {
    name: "master-keeps-broken-link",
    file: "src/platform/catalog/CatalogWriter.ts",
    original: "yield* MasterFailures.note",
    replacement: "",
    also: {
      file: "src/platform/jobs/schedule/ScheduleRunner.ts",
      original: "yield* MasterFailures.note",
      replacement: ""
    },
    violates: "progress",
    only: "one-way-link"
  },
  {
    name: "slow-transfers-time-out",
    file: "src/platform/catalog/Progress.ts",
    original: "this.#at > began ?",
    replacement: "false ?",
    violates: "available",
    only: "slow-link"
  },
  {
    name: "starts-ignore-memory",
    file: "src/runtime/executor/pool/MemoryBudget.ts",
    original: "reading = this.#read()",
    replacement: "reading = { totalMb: 1e6, availableMb: 1e6 }",
    violates: "memory",
    only: "conditions"
  },
  {
    name: "packet-loss-starts-a-copy",
    file: "src/runtime/gateway/forward/PeerLiveness.ts",
    original: "3 * (retransmitMs + self.distanceMs)",
    replacement: "0",
    violates: "placement",
    only: "conditions"
  },
  {
    name: "calls-wait-for-a-cold-start",
    file: "src/runtime/gateway/dispatch/DispatchState.ts",
    original: "routing.bypass?.(tried)",
    replacement: "undefined",
    violates: "latency",
    only: "conditions"
  },
  {
    name: "long-job-wedges-upgrade",
    file: "src/platform/upgrade/NodeReconciler.ts",
    original: "Effect.andThen(own.leave, Background.supervise(\"drain reports\", reportDraining(store, id)))",
    replacement: "own.leave",
    also: {
      file: "src/platform/upgrade/NodeTasks.ts",
      original: "state === \"failed\" && name === replaces",
      replacement: "false && name === replaces"
    },
    violates: "upgradable",
    only: "long-job"
  }
]

export const all: ReadonlyArray<Mutant> = bugs.map(({ also, name, only, violates, ...edit }) => ({
  name,
  edits: also === undefined ? [edit] : [edit, also],
  simulation: only === "real" ? "real" : "lifecycle",
  only,
  violates
}))
