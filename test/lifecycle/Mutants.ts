/** Proves that the lifecycle test detects known bugs, by reintroducing each one in a temporary copy of the project. */
import { spawnSync } from "node:child_process"
import * as Fs from "node:fs"
import { tmpdir } from "node:os"
import * as Path from "node:path"
import process from "node:process"
import * as Summary from "../tools/Summary.ts"
import type { Property } from "./Client.ts"

export interface Mutant {
  readonly name: string
  readonly file: string
  /** Must occur exactly once in the file. */
  readonly original: string
  readonly replacement: string
  readonly violates: Property
  /** Selects scenarios that pass on the real source and fail on the mutant. */
  readonly args: ReadonlyArray<string>
}

const root = Path.resolve(import.meta.dirname, "../..")
const copied = ["src", "test", "docs", "package.json", "tsconfig.json", "LICENSE", "CHANGELOG.md"]

export const all: ReadonlyArray<Mutant> = [
  {
    name: "leave-without-handover",
    file: "src/catalog/Departure.ts",
    original: "if (digests.length === 0) return",
    replacement: "if (digests.length >= 0) return",
    violates: "replicated",
    args: ["--seeds=100"]
  },
  {
    name: "ready-without-code",
    file: "src/catalog/AntiEntropy.ts",
    original: "yield* parts.repair.fill",
    replacement: "",
    violates: "replicated",
    args: ["--seeds=100"]
  },
  {
    name: "rollback-target-forgotten",
    file: "src/upgrade/Commands.ts",
    original: "[before?.program, before?.former].find",
    replacement: "[before?.program].find",
    violates: "upgradable",
    args: ["--seeds=100"]
  },
  {
    name: "ports-reused-after-reboot",
    file: "src/upgrade/drivers/Processes.ts",
    original: "home.ports === undefined && name === home.name",
    replacement: "name === home.name",
    violates: "upgradable",
    args: ["--real"]
  },
  {
    name: "promotion-overrides-deploy",
    file: "src/rollout/RolloutController.ts",
    original: "over, asOf: RolloutRecord.rankOf(record, release)",
    replacement: "over",
    violates: "converged",
    args: ["--seeds=100"]
  },
  {
    name: "higher-epoch-wins",
    file: "src/catalog/CatalogWriter.ts",
    original: "= usesClock(",
    replacement: "= false && usesClock(",
    violates: "converged",
    args: ["--seeds=100"]
  },
  {
    name: "revocation-lost-in-merge",
    file: "src/tokens/TokenRecord.ts",
    original: "Math.min(a.revokedAt ?? Infinity, b.revokedAt ?? Infinity)",
    replacement: "b.revokedAt ?? Infinity",
    violates: "features",
    args: ["--seeds=100"]
  },
  {
    name: "secrets-lost-with-old-key",
    file: "src/secrets/Sealing.ts",
    original: "chain.unlinked(id).length === 0",
    replacement: "chain.unlinked(id).length >= 0",
    violates: "features",
    args: ["--seeds=100"]
  },
  {
    name: "jobs-not-repaired",
    file: "src/jobs/store/EmbeddedStore.ts",
    original: "repair.rejoin, ready.open, repair.run",
    replacement: "ready.open",
    violates: "features",
    args: ["--seeds=100"]
  },
  {
    name: "missed-runs-not-counted",
    file: "src/jobs/schedule/ScheduleState.ts",
    original: "totals[reason] += count",
    replacement: "totals[reason] += 0",
    violates: "features",
    args: ["--seeds=100"]
  }
]

/** Returns the mutated source. Throws if the source has changed so that the mutant no longer applies. */
export const mutate = ({ file, name, original, replacement }: Mutant): string => {
  const parts = Fs.readFileSync(Path.join(root, file), "utf8").split(original)
  if (parts.length !== 2) {
    throw new Error(`${file} must contain \`${original}\` exactly once: update the mutant ${name}`)
  }
  return parts.join(replacement)
}

const runIn = (project: string, args: ReadonlyArray<string>) =>
  spawnSync(process.execPath, [Path.join(project, "test/lifecycle/main.ts"), ...args], {
    encoding: "utf8",
    stdio: ["ignore", "pipe", "inherit"]
  })

const isCaught = (mutant: Mutant): boolean => {
  const copy = Fs.mkdtempSync(Path.join(tmpdir(), "shoal-mutant-"))
  try {
    for (const path of copied) Fs.cpSync(Path.join(root, path), Path.join(copy, path), { recursive: true })
    Fs.symlinkSync(Path.join(root, "node_modules"), Path.join(copy, "node_modules"))
    Fs.writeFileSync(Path.join(copy, mutant.file), mutate(mutant))
    const { stdout } = runIn(copy, mutant.args)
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
