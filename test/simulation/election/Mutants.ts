/** Known bugs in elections, each of which the checker must detect. `npm run sim -- mutants` runs them. */
import type { Mutant } from "../mutants/Mutant.ts"
import type * as Contract from "./Contract.ts"

interface Bug {
  readonly only: Contract.Name
  readonly violates: Contract.Property
  /** Relative to `src/library`. */
  readonly file: string
  readonly original: string
  readonly replacement: string
}

const bugs: Readonly<Record<string, Bug>> = {
  "roles-without-roll-call": {
    only: "most-fail",
    violates: "prompt",
    file: "cluster/ClusterActor.ts",
    original: "shell.membership.follow?.(shell.tiers.itemKey, view.reign, replicas)",
    replacement: ""
  },
  "leader-without-roll-call": {
    only: "partition",
    violates: "prompt",
    file: "cluster/leader/GossipElections.ts",
    original: "claim && holder !== undefined ?",
    replacement: "false ?"
  },
  "refusal-ignored": {
    only: "all-exit",
    violates: "prompt",
    file: "swim/StreamEvents.ts",
    original: "refused === true &&",
    replacement: "false &&"
  },
  "hasty-roll-call": {
    only: "outage",
    violates: "stable",
    file: "swim/RollCall.ts",
    original: "Math.ceil(2 * core.params.suspicionAlpha)",
    replacement: "1"
  },
  "slow-successor-overtaken": {
    only: "slow-successor",
    violates: "stable",
    file: "cluster/election/Claim.ts",
    original: "now < claim.deadline && mayBePreceded(self, topology, claim)",
    replacement: "false"
  },
  "handover-overtaken": {
    only: "stop-after-pause",
    violates: "stable",
    file: "cluster/election/Claim.ts",
    original: "hasLeft && claim.answers.size < claim.asked.size",
    replacement: "false"
  },
  "replaced-master-not-watching": {
    only: "crash-after-pause",
    violates: "prompt",
    file: "cluster/election/Witness.ts",
    original: "isShunned ||",
    replacement: ""
  },
  "failing-job-stays": {
    only: "failing-job",
    violates: "prompt",
    file: "cluster/leader/NodeElections.ts",
    original: "!FailingWork.fail(work, ranMs) ||",
    replacement: "true ||"
  },
  "higher-vote-ignored": {
    only: "second-crash",
    violates: "prompt",
    file: "cluster/election/Witness.ts",
    original: "Epochs.observe(self, vote - 1)",
    replacement: "void 0"
  }
}

export const all: ReadonlyArray<Mutant> = Object.entries(bugs).map(([name, { file, only, violates, ...edit }]) => ({
  name,
  simulation: "election",
  only,
  violates,
  edits: [{ ...edit, file: `src/library/${file}` }]
}))
