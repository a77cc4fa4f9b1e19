/** Proves that the lifecycle test detects known bugs, by reintroducing each one in a temporary copy of the project. */
import { execFileSync, spawnSync } from "node:child_process"
import * as Fs from "node:fs"
import { tmpdir } from "node:os"
import * as Path from "node:path"
import process from "node:process"
import * as Installed from "../../tools/Installed.ts"
import * as Summary from "../../tools/Summary.ts"
import type { Property } from "./Client.ts"

interface Edit {
  readonly file: string
  /** Must occur exactly once in the file. */
  readonly original: string
  readonly replacement: string
}

export interface Mutant extends Edit {
  readonly name: string
  /** A second edit, for a bug that has two fixes. */
  readonly also?: Edit
  readonly violates: Property
  /** Selects scenarios that pass on the real source and fail on the mutant. */
  readonly args: ReadonlyArray<string>
}

const root = Path.resolve(import.meta.dirname, "../../..")
const copied = ["src", "test", "docs", "package.json", "tsconfig.json", "LICENSE", "README.md", "CHANGELOG.md"]

export const all: ReadonlyArray<Mutant> = [
  {
    name: "leave-without-handover",
    file: "src/platform/catalog/Departure.ts",
    original: "if (digests.length === 0) return",
    replacement: "if (digests.length >= 0) return",
    violates: "replicated",
    args: ["--only=routine", "--seeds=100"]
  },
  {
    name: "move-without-freeze",
    file: "src/platform/volumes/Replacement.ts",
    original: "if (!isStoppedEarly) yield* parts.freeze(name)",
    replacement: "",
    violates: "safety",
    args: ["--only=volumes", "--seeds=20"]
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
    args: ["--only=volumes", "--seeds=20"]
  },
  {
    name: "ready-without-code",
    file: "src/platform/catalog/AntiEntropy.ts",
    original: "yield* parts.repair.fill",
    replacement: "",
    violates: "replicated",
    args: ["--only=routine", "--seeds=100"]
  },
  {
    name: "rollback-target-forgotten",
    file: "src/platform/upgrade/Commands.ts",
    original: "[before?.program, before?.former].find",
    replacement: "[before?.program].find",
    violates: "upgradable",
    args: ["--only=routine", "--seeds=100"]
  },
  {
    name: "ports-reused-after-reboot",
    file: "src/platform/upgrade/drivers/Processes.ts",
    original: "home.ports === undefined && name === home.name",
    replacement: "name === home.name",
    violates: "upgradable",
    args: ["--real"]
  },
  {
    name: "promotion-overrides-deploy",
    file: "src/platform/rollout/RolloutController.ts",
    original: "over, asOf: RolloutRecord.rankOf(record, release)",
    replacement: "over",
    violates: "converged",
    args: ["--only=routine", "--seeds=100"]
  },
  {
    name: "higher-epoch-wins",
    file: "src/platform/catalog/CatalogWriter.ts",
    original: "= usesClock(",
    replacement: "= false && usesClock(",
    violates: "converged",
    args: ["--only=routine", "--seeds=100"]
  },
  {
    name: "revocation-lost-in-merge",
    file: "src/platform/tokens/TokenRecord.ts",
    original: "Math.min(a.revokedAt ?? Infinity, b.revokedAt ?? Infinity)",
    replacement: "b.revokedAt ?? Infinity",
    violates: "features",
    args: ["--only=routine", "--seeds=100"]
  },
  {
    name: "secrets-lost-with-old-key",
    file: "src/platform/secrets/Sealing.ts",
    original: "chain.unlinked(id).length === 0",
    replacement: "chain.unlinked(id).length >= 0",
    violates: "features",
    args: ["--only=routine", "--seeds=100"]
  },
  {
    name: "jobs-not-repaired",
    file: "src/platform/jobs/store/EmbeddedStore.ts",
    original: "repair.rejoin, started.open, repair.run",
    replacement: "started.open",
    violates: "features",
    args: ["--only=routine", "--seeds=100"]
  },
  {
    name: "missed-runs-not-counted",
    file: "src/platform/jobs/schedule/ScheduleState.ts",
    original: "totals[reason] += count",
    replacement: "totals[reason] += 0",
    violates: "features",
    args: ["--only=routine", "--seeds=100"]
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
    args: ["--only=missed-rotation", "--seeds=20"]
  },
  {
    name: "removed-key-kept",
    file: "src/platform/secrets/RemovedKeys.ts",
    original: "yield* Effect.forkScoped(follow(keyring))",
    replacement: "",
    violates: "safety",
    args: ["--only=missed-rotation", "--seeds=20"]
  },
  {
    name: "stale-jobs-run",
    file: "src/platform/jobs/store/Ledger.ts",
    original: "lastSeenAt < staleBefore ?",
    replacement: "false ?",
    violates: "safety",
    args: ["--only=absence", "--seeds=20"]
  },
  {
    name: "damaged-jobs-stall",
    file: "src/platform/jobs/store/DiskHealth.ts",
    original: "raw.rebuilds() === roster.rebuilds ?",
    replacement: "true ?",
    violates: "progress",
    args: ["--only=damage", "--seeds=20"]
  },
  {
    name: "schedule-stuck-in-future",
    file: "src/platform/jobs/schedule/ScheduleState.ts",
    original: "aheadForMs >= maxClockSkewMs",
    replacement: "false",
    violates: "honesty",
    args: ["--only=clock-jump", "--seeds=20"]
  },
  {
    name: "full-disk-refuses-jobs",
    file: "src/platform/jobs/store/Intake.ts",
    original: "const isSecure =",
    replacement: "if (roster.degraded().length > 0) return yield* health.error()\nconst isSecure =",
    violates: "progress",
    args: ["--only=bad-disk", "--seeds=20"]
  },
  {
    name: "full-disk-blocks-writes",
    file: "src/platform/catalog/Durability.ts",
    original: "others + 1 - unwritable",
    replacement: "others + 1",
    violates: "available",
    args: ["--only=bad-disk", "--seeds=20"]
  },
  {
    name: "unknown-function-kills-jobs",
    file: "src/platform/jobs/MissingFunction.ts",
    original: "if (record === undefined) return false",
    replacement: "if (record === undefined) return true",
    violates: "progress",
    args: ["--only=split-database", "--seeds=20"]
  },
  {
    name: "crashes-not-counted",
    file: "src/platform/jobs/JobPolicy.ts",
    original: "attempt >= attempts(settings) + maxInterruptions",
    replacement: "false",
    violates: "safety",
    args: ["--only=poison-job", "--seeds=20"]
  },
  {
    name: "stale-schedule-catches-up",
    file: "src/platform/jobs/TrustGate.ts",
    original: "standing === \"current\" || standing === \"isolated\"",
    replacement: "standing !== \"rejected\"",
    violates: "safety",
    args: ["--only=restart-order", "--seed=7", "--seeds=20"]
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
    args: ["--only=clock-jump", "--seeds=20"]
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
    args: ["--only=one-way-link", "--seeds=20"]
  },
  {
    name: "slow-transfers-time-out",
    file: "src/platform/catalog/Progress.ts",
    original: "this.#at > began ?",
    replacement: "false ?",
    violates: "available",
    args: ["--only=slow-link", "--seeds=20"]
  },
  {
    name: "starts-ignore-memory",
    file: "src/runtime/executor/pool/MemoryBudget.ts",
    original: "[this.#read(), this.#clock.now()]",
    replacement: "[{ totalMb: 1e6, availableMb: 1e6 }, this.#clock.now()]",
    violates: "memory",
    args: ["--only=conditions", "--seeds=20"]
  },
  {
    name: "packet-loss-starts-a-copy",
    file: "src/runtime/gateway/forward/PeerLiveness.ts",
    original: "3 * (retransmitMs + self.distanceMs)",
    replacement: "0",
    violates: "placement",
    args: ["--only=conditions", "--seeds=20"]
  },
  {
    name: "calls-wait-for-a-cold-start",
    file: "src/runtime/gateway/dispatch/DispatchState.ts",
    original: "routing.bypass?.(tried)",
    replacement: "undefined",
    violates: "latency",
    args: ["--only=conditions", "--seeds=20"]
  },
  {
    name: "long-job-wedges-upgrade",
    file: "src/platform/upgrade/NodeReconciler.ts",
    original: "Effect.andThen(own.leave, reportDraining(store, id))",
    replacement: "own.leave",
    also: {
      file: "src/platform/upgrade/NodeTasks.ts",
      original: "state === \"failed\" && name === replaces",
      replacement: "false && name === replaces"
    },
    violates: "upgradable",
    args: ["--only=long-job", "--seed=2", "--seeds=20"]
  }
]

/** Returns the mutated files. Throws if the source has changed so that the mutant no longer applies. */
export const mutate = (mutant: Mutant): ReadonlyMap<string, string> => {
  const files = new Map<string, string>()
  for (const { file, original, replacement } of mutant.also === undefined ? [mutant] : [mutant, mutant.also]) {
    const parts = (files.get(file) ?? Fs.readFileSync(Path.join(root, file), "utf8")).split(original)
    if (parts.length !== 2) {
      throw new Error(`${file} must contain \`${original}\` exactly once: update the mutant ${mutant.name}`)
    }
    files.set(file, parts.join(replacement))
  }
  return files
}

/** Real nodes run an installed package, so a mutant needs its own. Returns the environment that selects it. */
const install = (copy: string): NodeJS.ProcessEnv => {
  const prefix = Path.join(copy, "installed")
  Fs.writeFileSync(Path.join(copy, ".gitignore"), "/node_modules\n/installed\n")
  execFileSync("git", ["init", "--quiet"], { cwd: copy })
  const script = `require("./test/tools/Installed.ts").install(process.argv[1])`
  execFileSync(process.execPath, ["--eval", script, prefix], { cwd: copy })
  return { ...process.env, [Installed.variable]: prefix }
}

const runIn = (project: string, args: ReadonlyArray<string>, env = process.env) =>
  spawnSync(process.execPath, [Path.join(project, "test/simulation/lifecycle/main.ts"), ...args], {
    env,
    encoding: "utf8",
    maxBuffer: 2 ** 28,
    stdio: ["ignore", "pipe", "inherit"]
  })

const isCaught = (mutant: Mutant): boolean => {
  const copy = Fs.mkdtempSync(Path.join(tmpdir(), "shoal-mutant-"))
  try {
    for (const path of copied) Fs.cpSync(Path.join(root, path), Path.join(copy, path), { recursive: true })
    Fs.symlinkSync(Path.join(root, "node_modules"), Path.join(copy, "node_modules"))
    for (const [file, source] of mutate(mutant)) Fs.writeFileSync(Path.join(copy, file), source)
    // `--verbose` skips shrinking, which would take most of the time.
    const { stdout } = runIn(
      copy,
      [...mutant.args, "--verbose"],
      mutant.args.includes("--real") ? install(copy) : undefined
    )
    console.log(/^FAILED[^]*(?=\nReplay these)/m.exec(stdout)?.[0] ?? stdout)
    const [, scenario] = /--scenario '(.*)'/.exec(stdout) ?? []
    if (scenario === undefined || !stdout.includes(`FAILED [${mutant.violates}]`)) return false
    console.log("Checking that the same steps pass without the mutant...")
    return runIn(root, [...mutant.args, "--keep-going", "--scenario", scenario]).status === 0
  } finally {
    Fs.rmSync(copy, { recursive: true, force: true })
  }
}

/** Returns whether every mutant was caught. */
export const run = (mutants: ReadonlyArray<Mutant>): boolean => {
  const survivors = mutants.filter((mutant) => {
    console.log(`==== ${mutant.name}`)
    const caught = isCaught(mutant)
    console.log(`${mutant.name}: ${caught ? "caught" : "NOT CAUGHT"}\n`)
    return !caught
  })
  console.log(Summary.render({ passed: mutants.length - survivors.length, failed: survivors.length, skipped: 0 }))
  return survivors.length === 0
}
