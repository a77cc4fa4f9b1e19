/** Every mutant, and the recorded seed that detects it. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as Workflow from "../../sdk/workflow/Mutants.ts"
import * as Election from "../election/Mutants.ts"
import * as Kv from "../kv/Mutants.ts"
import * as Lease from "../lease/Mutants.ts"
import * as Lifecycle from "../lifecycle/Mutants.ts"
import * as Network from "../network/Mutants.ts"
import * as Replicated from "../replicated/Mutants.ts"
import * as Sql from "../sql/Mutants.ts"
import type { Mutant } from "./Mutant.ts"

export const all: ReadonlyArray<Mutant> = [
  ...Replicated.all,
  ...Election.all,
  ...Lease.all,
  ...Network.all,
  ...Kv.all,
  ...Sql.all,
  ...Workflow.all,
  ...Lifecycle.all
]

const seedsFile = Path.join(import.meta.dirname, "seeds.json")

export const readSeeds = (): Readonly<Record<string, number>> => JSON.parse(Fs.readFileSync(seedsFile, "utf8"))

/** Also drops the seeds of mutants that no longer exist. */
export const recordSeed = (mutant: Mutant, seed: number): void => {
  const seeds = { ...readSeeds(), [mutant.name]: seed }
  Fs.writeFileSync(seedsFile, `${JSON.stringify(seeds, all.map(({ name }) => name), 2)}\n`)
}
