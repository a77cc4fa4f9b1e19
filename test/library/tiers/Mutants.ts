/** Known bugs, each of which the contract must detect. A mutant is applied as its source file loads. */
import * as Module from "node:module"
import type { Name } from "./Contract.ts"
import type { Property } from "./Trial.ts"

export interface Mutant {
  readonly file: string
  /** Must occur exactly once in the file. */
  readonly original: string
  readonly replacement: string
  readonly step: Name
  readonly violates: Property
}

const mutant = (step: Name, violates: Property, file: string, original: string, replacement: string): Mutant => ({
  step,
  violates,
  file,
  original,
  replacement
})

export const all: Readonly<Record<string, Mutant>> = {
  "seed-serves-at-once": mutant(
    "seeds",
    "graceful",
    "library/tiers/Master.ts",
    "const discoveryTime = 3000",
    "const discoveryTime = 0"
  ),
  "seed-trusts-first-copy": mutant(
    "half-found-seed",
    "graceful",
    "library/tiers/Master.ts",
    "hasBest && !isEarly",
    "hasBest && !(isEarly && isEmpty)"
  ),
  "empty-side-wins": mutant(
    "lone-seed",
    "kept",
    "library/cluster/state/Version.ts",
    "hasServed ? other.origin < own.origin",
    "hasServed ? other.origin > own.origin"
  ),
  "three-successors": mutant(
    "blue-green",
    "graceful",
    "library/cluster/Handover.ts",
    "refusals.set(bootId, reason)",
    "if (refusals.set(bootId, reason).size === 3) return"
  ),
  "one-round": mutant(
    "slow-successor",
    "graceful",
    "library/cluster/Handover.ts",
    "open.length > 0 || mayAppear",
    "mayAppear"
  ),
  "no-wait-for-successor": mutant(
    "rolling",
    "graceful",
    "library/cluster/Handover.ts",
    "open.length > 0 || mayAppear",
    "open.length > 0"
  ),
  "successor-leaves": mutant(
    "transfer",
    "reported",
    "library/cluster/Handover.ts",
    `role !== "master" && !isSuccessor`,
    `role !== "master"`
  ),
  "no-recovery": mutant(
    "leave",
    "graceful",
    "library/tiers/Master.ts",
    "if (!isInherited) yield*",
    "if (false) yield*"
  ),
  "undecodable-copy-ignored": mutant(
    "picky",
    "kept",
    "library/tiers/Master.ts",
    "if (error.isTransient) return Effect.succeed(false)",
    "return Effect.succeed(!error.isTransient)"
  ),
  "replica-loads-late": mutant(
    "new-replicas",
    "kept",
    "library/tiers/Follower.ts",
    "      this.master.flush,",
    "      Effect.delay(this.master.flush, 1000),"
  ),
  "writes-after-leave": mutant(
    "leave",
    "departed",
    "library/tiers/StatePart.ts",
    "Effect.map(left, () => master.retire())",
    "Effect.void"
  ),
  "leaver-exits-early": mutant(
    "leave",
    "reported",
    "library/tiers/StatePart.ts",
    "(isCopied && isReplaced)",
    "isCopied"
  ),
  "writes-after-stop": mutant("ineligible", "departed", "library/tiers/StatePart.ts", "  master.retire()\n", ""),
  "silent-failover": mutant(
    "crash",
    "reported",
    "library/tiers/Master.ts",
    "if (isInDoubt) yield*",
    "if (false) yield*"
  ),
  "silent-conflict": mutant("lone-seed", "reported", "library/tiers/Master.ts", "loser.epoch === 0 ?", "true ?"),
  "stale-cache": mutant(
    "transfer",
    "converges",
    "library/tiers/Table.ts",
    "this.isFull || former !== undefined",
    "this.isFull"
  )
}

/** Call this before importing the sources. */
export const apply = ({ file, original, replacement }: Mutant): void => {
  Module.registerHooks({
    load: (url, context, next) => {
      const loaded = next(url, context)
      if (!url.endsWith(`/src/${file}`)) return loaded
      const parts = Buffer.from(loaded.source as Uint8Array).toString().split(original)
      if (parts.length !== 2) throw new Error(`${file} has ${parts.length - 1} occurrences of: ${original}`)
      return { ...loaded, source: parts.join(replacement) }
    }
  })
}
