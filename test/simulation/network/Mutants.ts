/** Known bugs that only a real network exposes, each of which the checks must detect. `npm run sim -- mutants` runs them. */
import type { Mutant } from "../mutants/Mutant.ts"
import type * as Conditions from "./Conditions.ts"
import type { Property } from "./Trial.ts"

interface Bug {
  readonly only: Conditions.Name
  readonly violates: Property
  /** Relative to `src/library`. */
  readonly file: string
  readonly original: string
  readonly replacement: string
}

const bugs: Readonly<Record<string, Bug>> = {
  "one-seed-address": {
    only: "shared-name",
    violates: "joins",
    file: "swim/SeedRound.ts",
    original: "others.slice(0, maxAddresses)",
    replacement: "others.filter((other) => other === addresses[0])"
  },
  "first-response-only": {
    only: "scale-up",
    violates: "joins",
    file: "swim/Join.ts",
    original: "!seed.isExplored && round.untried.length > 1",
    replacement: "false"
  },
  "empty-while-exploring": {
    only: "scale-up",
    violates: "joins",
    file: "replicated/Survey.ts",
    original: "isIncomplete === true",
    replacement: "false"
  },
  "empty-during-lookup": {
    only: "slow-scale-up",
    violates: "joins",
    file: "swim/Join.ts",
    original: "isTrying && !isExplored",
    replacement: "isTrying && joining.seeds.some(({ round }) => round !== undefined) && !isExplored"
  },
  "stale-survey": {
    only: "slow-scale-up",
    violates: "joins",
    file: "replicated/Recovery.ts",
    original: "isIncomplete,",
    replacement: "isIncomplete: holder.actor.membership.isExploring?.(),"
  },
  "first-never-ready": {
    only: "first-member",
    violates: "joins",
    file: "swim/SeedRound.ts",
    original: `const mayHavePeer = round.mayHavePeer || connection !== "refused"`,
    replacement: "const mayHavePeer = true"
  },
  "silence-is-absence": {
    only: "silent-peers",
    violates: "waits",
    file: "swim/SeedRound.ts",
    original: `const mayHavePeer = round.mayHavePeer || connection !== "refused"`,
    replacement: `const mayHavePeer = round.mayHavePeer || connection === "accepted"`
  },
  "found-keeps-rank": {
    only: "slow-clock",
    violates: "ranks",
    file: "swim/Join.ts",
    original: "|| isFound || isFoundAlone",
    replacement: ""
  },
  "joiner-settles-rank": {
    only: "slow-clock",
    violates: "ranks",
    file: "swim/Join.ts",
    original: "|| isFoundLate",
    replacement: ""
  },
  "lone-seed-keeps-rank": {
    only: "slow-clock",
    violates: "ranks",
    file: "swim/LocalMember.ts",
    original: "newestStart(core, except, before) > Core.wallTime(core)",
    replacement: "false"
  },
  "verdict-believed": {
    only: "zone-outage",
    violates: "accurate",
    file: "swim/Rumor.ts",
    original: "!Suspicion.isUnrefuted(core, row, about.incarnation)",
    replacement: "false"
  },
  "any-suspicion-confirms": {
    only: "zone-outage",
    violates: "accurate",
    file: "swim/Rumor.ts",
    original: "!Suspicion.isUnrefuted(core, row, about.incarnation)",
    replacement: "!core.suspicions.byRow.has(row)"
  },
  "rival-keeps-tenure": {
    only: "rival-master",
    violates: "fences",
    file: "cluster/election/Election.ts",
    original: "!wasMaster || self.pending !== undefined",
    replacement: "!wasMaster"
  },
  "pause-counts": {
    only: "paused-caller",
    violates: "calls",
    file: "actor/Stopwatch.ts",
    original: "gap > this.step + lateness",
    replacement: "false"
  },
  "no-second-connection": {
    only: "paused-caller",
    violates: "calls",
    file: "peers/Peers.ts",
    original: "error.reason !== \"Closed\" || !wasSlow",
    replacement: "true"
  },
  "unreliable-verdict": {
    only: "flapping-among-believers",
    violates: "accurate",
    file: "swim/Judge.ts",
    original: "Verdicts.isReliable(core.awareness, suspicion.accusers.length)",
    replacement: "true"
  },
  "verdict-in-correction": {
    only: "flapping-among-believers",
    violates: "accurate",
    file: "swim/Rumor.ts",
    original: "Outgoing.reply(core, stateOf(core, row))",
    replacement: "Outgoing.reply(core, noticeTo(core, row))"
  },
  "endless-wait": {
    only: "lost-holders",
    violates: "resets",
    file: "replicated/Survey.ts",
    original: "waited >= startEmptyAfter",
    replacement: "false"
  },
  "hasty-reset": {
    only: "lost-holders",
    violates: "waits",
    file: "replicated/Survey.ts",
    original: "waited >= startEmptyAfter",
    replacement: "true"
  },
  "nan-is-no-wait": {
    only: "lost-holders",
    violates: "waits",
    file: "replicated/Replicated.ts",
    original: "millis >= 0 && !parts.some(Number.isNaN)",
    replacement: "millis >= 0"
  },
  "remedy-only-on-master": {
    only: "lost-holders",
    violates: "explains",
    file: "replicated/StatePart.ts",
    original: "(yield* follower.isMasterWaiting)",
    replacement: "false"
  },
  "cause-dropped": {
    only: "firewall",
    violates: "explains",
    file: "replicated/Inquiry.ts",
    original: ": error.detail",
    replacement: ": \"\""
  },
  "unchecked-path": {
    only: "small-mtu",
    violates: "delivers",
    file: "swim/Probe.ts",
    original: "bytes <= DatagramSize.safe",
    replacement: "true"
  },
  "loss-blamed-on-size": {
    only: "small-mtu",
    violates: "explains",
    file: "swim/DatagramSize.ts",
    original: "check.acked < rounds",
    replacement: "false"
  }
}

export const all: ReadonlyArray<Mutant> = Object.entries(bugs).map(([name, { file, only, violates, ...edit }]) => ({
  name,
  simulation: "network",
  only,
  violates,
  edits: [{ ...edit, file: `src/library/${file}` }]
}))
