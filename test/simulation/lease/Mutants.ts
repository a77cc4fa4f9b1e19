/** Known bugs in leases, each of which the checker must detect. `npm run sim -- mutants lease jobs` runs them. */
import type { Mutant } from "../mutants/Mutant.ts"

/** `file` is relative to `src/library`. */
type Edit = readonly [file: string, original: string, replacement: string]

const mutant = (name: string, only: string, size: number, violates: string, ...edits: ReadonlyArray<Edit>): Mutant => ({
  name: `lease-${name}`,
  simulation: "lease",
  only,
  size,
  violates,
  edits: edits.map(([file, original, replacement]) => ({ file: `src/library/${file}.ts`, original, replacement }))
})

/** `file` is relative to `src/platform/jobs`. */
const jobMutant = (name: string, only: string, violates: string, [file, original, replacement]: Edit): Mutant => ({
  name: `jobs-${name}`,
  simulation: "jobs",
  only,
  violates,
  edits: [{ file: `src/platform/jobs/${file}.ts`, original, replacement }]
})

export const all: ReadonlyArray<Mutant> = [
  mutant("no-majority", "minority", 3, "alone", ["swim/Majority", "present > missing", "present > 0"]),
  mutant("both-halves-win", "minority", 2, "alone", ["membership/lease/Quorum", "present[0] === fates[0]", "true"]),
  mutant("never-expires", "deposed", 3, "alone", [
    "membership/lease/Ballot",
    "at + trustedFraction * self.lease",
    "at + 10 * self.lease"
  ]),
  mutant("minority-displaces", "minority", 3, "steady", [
    "cluster/leader/Candidate",
    "observation.hasLease === true",
    "false"
  ]),
  mutant(
    "voters-never-change",
    "decline",
    5,
    "resumes",
    ["membership/lease/Candidacy", "? !this.#isSilent(member) :", "? true :"],
    ["membership/lease/Candidacy", "id !== this.#self.id && isActive(status)", "id !== this.#self.id"]
  ),
  mutant(
    "no-retirement",
    "handover",
    2,
    "resumes",
    ["membership/lease/Lease", "if (leases.isIdle) return", "return"],
    ["membership/lease/Candidacy", "known = this.#retireGone(known, census)", "known = known"],
    ["membership/lease/Census", `_tag === "left" || `, ""]
  ),
  mutant("deaf-holder-shrinks", "deaf", 3, "resumes", [
    "membership/lease/Candidacy",
    "if (isSmaller &&",
    "if (false &&"
  ]),
  mutant("founds-at-once", "stranded", 3, "fence", ["membership/lease/Quorum", "return mayFound && ", "return "]),
  mutant(
    "no-recovery-after-lease",
    "",
    4,
    "once",
    ["replicated/Recovery", "let replies = yield* this.askAll", "let replies = isContinued ? [] : yield* this.askAll"],
    ["replicated/Recovery", `term?.basis === "founded") return true`, `term?.basis !== "restarted") return true`]
  ),
  mutant("answers-before-copying", "deposed", 3, "once", [
    "replicated/Master",
    "holder.settings.isLeased ? this.onceCopied(result) : result",
    "result"
  ]),
  mutant("reads-before-copying", "deposed", 3, "read", [
    "replicated/Copies",
    "return this.acknowledged !== undefined &&",
    "return false &&"
  ]),
  mutant("stopping-master-keeps-copy", "orphaned", 3, "stops", [
    "replicated/Follower",
    "= hasRole && reign",
    "= reign"
  ]),
  mutant("waiting-master-takes-no-copy", "marooned", 5, "stops", [
    "replicated/StatePart",
    "if (!master.isServing) holder.dispatch",
    "if (!master.hasRole) holder.dispatch"
  ]),
  mutant("outdated-copy-goes-on", "outdated", 3, "once", [
    "membership/lease/Quorum",
    "!situation.guardsData || situation.isLossAccepted",
    "true"
  ]),
  mutant("waits-to-pass-on-unconfirmed", "estranged", 3, "stops", [
    "replicated/Survey",
    "return isLeased &&",
    "return false &&"
  ]),
  mutant("founds-on-first-contact", "reunited", 5, "once", [
    "membership/lease/Lease",
    "metAt + introductionMs",
    "metAt"
  ]),
  mutant("founds-without-seeds", "reborn", 5, "alone", ["swim/SeedMajority", "return isEnough ?", "return true ?"]),
  {
    ...mutant("founds-without-former-members", "rack", 5, "schedule", [
      "membership/lease/Lease",
      "leases.unheard = link.former",
      ""
    ]),
    simulation: "jobs"
  },
  jobMutant("schedule-without-lease", "partition", "schedule", [
    "schedule/ScheduleRunner",
    "const mayAct = hasLease ||",
    "const mayAct = true ||"
  ]),
  jobMutant("schedule-waits-for-absent", "shutdown", "resumes", [
    "schedule/ScheduleRunner",
    "isOutOfReach === true",
    "false"
  ]),
  jobMutant("claim-without-lease", "partition", "once", ["store/Claims", "!(yield* hasMandate)", "false"]),
  jobMutant("takeover-without-lease", "partition", "once", ["store/Sweeper", "(yield* hasMandate)", "true"]),
  jobMutant("any-master-will-do", "partition", "cancelled", ["LeaseSide", `answer === "held"`, "true"]),
  jobMutant("restart-goes-on-alone", "restart", "schedule", ["TrustGate", "!hasAbsent && ", ""]),
  jobMutant("restart-forgets-holders", "restart", "once", ["store/EmbeddedStore", " || unheard.size > 0", ""]),
  jobMutant("cancel-always-confirmed", "cancel", "honest", [
    "store/Lookup",
    "(isMissed || (yield* isPartial))",
    "false"
  ])
]
