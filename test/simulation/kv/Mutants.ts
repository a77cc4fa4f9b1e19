/** Known bugs of the key-value store, each with the step and the cluster size that expose it. */
import * as Path from "node:path"
import type { Mutant } from "../mutants/Mutant.ts"
import type { steps } from "./Steps.ts"

type Edit = readonly [module: string, original: string, replacement: string]

const mutant = (
  name: string,
  only: keyof typeof steps,
  size: number,
  violates: string,
  ...edits: Array<Edit>
): Mutant => ({
  name: `kv-${name}`,
  simulation: "kv",
  only,
  size,
  violates,
  edits: edits.map(([module, original, replacement]) => ({
    file: Path.posix.join("src/platform/kv", `${module}.ts`),
    original,
    replacement
  }))
})

const withCommits = (...all: Array<Mutant>): ReadonlyArray<Mutant> =>
  all.map((each) => ({ ...each, features: { transactions: true } }))

/** The batch's checksum would stop some bugs before a caller could see them. */
const unchecked: Edit = ["database/Copy", "isComplete && checksum !== undefined", "false"]

export const all: ReadonlyArray<Mutant> = [
  // Merging
  mutant("one-cursor", "two-sides", 2, "durable", [
    "CopyState",
    "Version.covers(history.version, { writer: layout.id, sequence })",
    "Version.latest(history.version) >= sequence"
  ]),
  mutant("no-version-vectors", "two-sides", 2, "deleted", [
    "database/Comparison",
    "Merge.make(own.version, other.version)",
    "Merge.make(Version.initial, Version.initial)"
  ]),
  mutant("version-before-filling", "replacement", 3, "durable", [
    "TermChange",
    "install(incomplete)",
    "install(incomplete, history)"
  ]),
  mutant(
    "damaged-file-keeps-version",
    "lost-rows",
    3,
    "durable",
    ["database/Copy", "sum !== sumOf(this.lastBatch().rows)", "false"],
    [
      "database/Table",
      "this.#scrubbed = undefined",
      "this.#scrubbed = undefined; this.totals = totals"
    ]
  ),
  mutant("conflict-unreported", "two-sides", 2, "durable", [
    "database/Comparison",
    "!isConflict || loser",
    "true || loser"
  ]),
  // Terms
  mutant("no-majority", "minority", 3, "minority", [
    "Quorum",
    "hasQuorum && isInformed",
    "isInformed"
  ]),
  mutant("restarted-holders-trusted", "rolled-back-tiebreaker", 2, "rollback", [
    "Quorum",
    "hasQuorum && isInformed",
    "hasQuorum"
  ]),
  mutant("tie-unbroken", "tie", 2, "tie", ["Majority", " && present[0] === Layout.tiebreakerOf(layout)", ""]),
  mutant("absent-holder-votes", "tie", 3, "tie", [
    "Majority",
    "present = layout.active",
    "present = Layout.holders(layout)"
  ]),
  mutant("both-halves-create", "first-use", 2, "founding", ["Founding", "Number(winsTie)", "1"]),
  mutant("restart-forgets-electors", "first-use", 4, "founding", ["Founding", "...listed, ...unheard", "...listed"]),
  mutant("forgotten-node-excused", "forget", 2, "durable", [
    "Quorum",
    `isGivenUp(survey, seat) ? "excused"`,
    `isForgotten(survey, seat) ? "excused"`
  ], [
    "../admin/KvRoutes",
    "|| !isAwaited",
    "|| true"
  ]),
  mutant("fenced-before-expiry", "crash", 3, "read-pause", [
    "Holder",
    "Effect.suspend(() => Effect.sleep(Math.max(0, contacts.revoke(revocation) - store.now())))",
    "Effect.map(local.disk.prepare(payload), local.update)"
  ], [
    "Holder",
    "Effect.andThen(() => Effect.map(local.disk.prepare(payload), local.update))",
    "Effect.tap(() => Effect.sleep(Math.max(0, contacts.revoke(revocation) - store.now())))"
  ]),
  mutant("last-batch-not-shared", "crash", 3, "converges", unchecked, ["TermChange", "current.every(isEqual)", "true"]),
  mutant("no-fencing", "deposed-primary", 3, "atomic", unchecked, [
    "database/Copy",
    "this.#requireActive(term)\n    if (!this.#append(batch))",
    "if (!this.#append({ ...batch, previous: this.#state.sequence }))"
  ]),
  mutant("no-handover", "replacement", 1, "handover", ["Kv", "departure = kind", "return Effect.void"]),
  // Large, busy and slow stores
  mutant("log-unused", "short-absence", 3, "recovery", ["ChangedPaths", "if (fork === undefined)", "if (true)"]),
  mutant("own-log-only", "short-divergence", 2, "recovery", [
    "ChangedPaths",
    "paths, fork.theirs",
    "new Set(), fork.theirs"
  ]),
  mutant("log-trusted-in-merge", "short-divergence", 2, "durable", [
    "ChangedPaths",
    "return ours === theirs",
    "return true"
  ]),
  mutant("log-trusted-in-fill", "truncated-log", 3, "converges", ["Transfer", "deferred === checksum", "true"]),
  mutant("leaves-one-copy", "large-restart", 3, "copies", ["Planner", " && awaited.length === 0", ""]),
  mutant(
    "forgets-running-node",
    "large-start",
    3,
    "advice",
    ["Planner", "running.has(node)", "false"],
    ["KvStatus", `failures.join("; ") || `, ""]
  ),
  mutant("verified-upfront", "late-damage", 1, "pause", ["database/Copy", "<= limits.upfrontBytes", "< Infinity"]),
  mutant("totals-unverified", "late-damage", 2, "durable", [
    "database/Table",
    "totals.rows === this.totals.rows && totals.checksum === this.totals.checksum",
    "true"
  ]),
  mutant("scrub-ignores-writes", "late-damage", 1, "converges", [
    "database/Table",
    "scrubbed === undefined ||",
    "true ||"
  ]),
  mutant("leaves-unverified-copy", "late-damage", 2, "converges", [
    "Planner",
    "isCovered = hasVerified &&",
    "isCovered = complete > 0 &&"
  ]),
  mutant("reads-unverified-copy", "damaged-return", 3, "fresh", [
    "HolderPings",
    "verification !== undefined &&",
    "false &&"
  ]),
  mutant("writes-uncounted", "lone-damage", 2, "atomic", [
    "Voucher",
    `yield* this.#local.countRows("countOnce")`,
    ""
  ]),
  // Some damage escapes a count.
  mutant(
    "overwrites-returning-copy",
    "damaged-source",
    3,
    "durable",
    ["Voucher", "totals.rows > 0", "false"],
    ["database/Copy", "!this.#isVerified && !this.#isCounted", "false"]
  ),
  mutant("merge-stops-reads", "long-merge", 2, "available", ["HolderPings", "mergeWaitMs = 2000", "mergeWaitMs = 2e6"]),
  mutant("merge-hides-own-writes", "long-merge", 2, "fresh", [
    "HolderPings",
    "this.#divergedTerm(store.known)",
    "undefined"
  ]),
  mutant("tombstones-listed", "listings", 1, "listing", ["database/Copy", "table.indexLiveRows(room)", ""]),
  mutant("retry-behind-itself", "busy-disk", 1, "overload", ["engine/Embedded", "own.serverOf(kind)", "undefined"]),
  mutant("deadline-while-moving", "flood", 3, "overload", ["Client", "since, progressAt)", "since)"]),
  mutant("slow-holder-kept", "slow-disk", 4, "pause", [
    "Planner",
    "!slow.has(peer.node) && challengers",
    "challengers"
  ]),
  mutant("no-backoff", "sick-disk", 3, "pause", ["DiskPace", "this.isResting = true", ""]),
  mutant("probe-ignored", "sick-disk", 3, "pause", ["DiskPace", " && tookMs < probeMs", ""]),
  mutant("spare-keeps-seat", "spare-node", 4, "recovery", ["Planner", "costOf(other) >= costOf(peer)", "true"]),
  mutant("silence-outlives-return", "silent-holder", 4, "recovery", [
    "HolderPings",
    ", ...this.#returning(layout)",
    ""
  ]),
  mutant("needs-twice-the-room", "uneven-disks", 3, "converges", ["Footprint", "Math.min(atMost, measured)", "atMost"]),
  // Calls
  mutant("stale-by-default", "minority", 3, "strict", ["Client", "operation.allowsStale === true", "true"]),
  mutant("unconfirmed-batch-read", "lost-batch", 2, "undone", ["ConsistentRead", "question === undefined", "true"]),
  mutant("consistent-without-lease", "minority", 3, "strict", ["Holder", "watch.lease !== undefined", "true"]),
  mutant("lease-trusts-exit", "feigned-exit", 3, "strict", [
    "Contacts",
    "contact !== undefined && contact.promised",
    `contact?.response._tag === "Gone" || contact !== undefined && contact.promised`
  ]),
  mutant("lease-not-awaited", "feigned-exit", 3, "strict", ["Holder", "contacts.revoke(revocation) -", "0 -"]),
  mutant("renewal-ignored", "crash", 3, "lifetime", [
    "database/Draft",
    "metadata: live.metadata, expiresAt }",
    "metadata: live.metadata, expiresAt: live.expiresAt }"
  ]),
  mutant("expired-keys-renewed", "power-failure", 3, "lifetime", [
    "database/Draft",
    "old !== undefined && Rows.isLive(old, now)",
    "old !== undefined && old.size !== null"
  ]),
  mutant("two-copies", "replacement", 3, "copies", [
    "Primary",
    "slice(1).filter",
    "slice(1, 2).filter"
  ]),
  mutant("no-receipts", "crash", 3, "once", ["database/Draft", "receipt?.number === number", "number === 0"]),
  mutant(
    "lease-never-expires",
    "freeze",
    3,
    "fresh",
    ["Contacts", "askedAt + response.leaseMs", "askedAt + 3e6"],
    ["Holder", "contacts.revoke(revocation) -", "0 -"]
  ),
  mutant("lease-unchecked", "freeze", 3, "strict", ["database/Copy", "at >= lease.until", "false"]),
  mutant("lease-overstated", "freeze", 3, "strict", [
    "HolderPings",
    "layout.id, until,",
    "layout.id, until: until + 60_000,"
  ]),
  mutant("writes-overtake", "pipeline", 3, "order", ["Primary", "isNext && ", ""]),
  mutant("one-receipt-in-flight", "pipeline", 3, "order", ["Pipeline", "lane === 0 ?", "true ?"]),
  mutant("own-clock", "wrong-clock", 3, "durable", [
    "HolderPings",
    "this.#store.now() + (this.contacts.offset ?? 0)",
    "this.#store.wallTime()"
  ]),
  ...[
    mutant("watch-not-resubscribed", "crash", 4, "watch-current", [
      "Waiters",
      "if (isNew) {",
      "if (isNew && now < 0) {"
    ]),
    mutant(
      "watch-misses-change",
      "crash",
      4,
      "watch-current",
      ["Waiters", "    this.#noteChanges(changed)\n", ""],
      ["Subscribers", "[...forgotten, ...read]", "[...forgotten, ...read, ...read.length > 0 ? session.changed : []]"]
    ),
    mutant("watch-before-replication", "minority", 4, "watch-undone", [
      "Primary",
      "      yield* this.#replicate(batch)\n",
      ""
    ], [
      "Primary",
      "publish(batch)\n      return",
      "publish(batch)\n      yield* this.#replicate(batch)\n      return"
    ]),
    mutant(
      "watch-without-lease",
      "minority",
      4,
      "watch-first",
      ["Holder", "watch.lease?.term !== term", "watch.lease?.term === \"\""],
      ["Holder", "  if (primary.hasEnded) return yield* refuse(store)\n", ""]
    )
  ].map((each) => ({ ...each, features: { watches: true } })),
  // Commits
  ...withCommits(
    mutant("shared-returns-early", "crash", 3, "shared", [
      "../../sdk/kv/Transaction",
      "passesOn ? commit.wait() :",
      `passesOn ? Promise.race([{ _tag: "Committed" }, commit.wait()]) :`
    ]),
    mutant("shared-accepts-stale-read", "crash", 3, "shared", [
      "../../sdk/kv/SharedCommit",
      "!this.writesTo(key) && versionOf",
      "versionOf"
    ]),
    mutant("shared-trusts-lost-commit", "crash", 3, "shared", [
      "../../sdk/kv/Transaction",
      "if (value === undefined) return undefined",
      "if (value === undefined) continue"
    ]),
    mutant("shared-guesses-increment", "crash", 3, "shared", [
      "../../sdk/kv/SharedCommit",
      `if (before === "unknown") return before`,
      `if (before === "unknown") return apply(undefined, change)`
    ]),
    mutant("first-check-only", "crash", 3, "serializable", [
      "database/Draft",
      "checks.findIndex(",
      "checks.slice(0, 1).findIndex("
    ]),
    mutant("missing-key-unchecked", "crash", 3, "serializable", [
      "database/Draft",
      "=> version !== this",
      "=> version !== null && version !== this"
    ]),
    mutant("read-only-unchecked", "minority", 3, "serializable", [
      "database/Draft",
      "if (check >= 0) return",
      "if (check >= 0 && commit.writes.length > 0) return"
    ]),
    mutant("half-a-commit", "crash", 3, "whole", [
      "database/Draft",
      "write of commit.writes)",
      "write of commit.writes.slice(0, 2))"
    ]),
    mutant("failed-commit-kept", "crash", 3, "whole", ["database/Draft", "undo()\n", "\n"]),
    mutant("commit-without-receipt", "crash", 3, "serializable", [
      "database/Draft",
      "receipt?.number === number",
      "receipt?.number === number && !writes.some(({ _tag }) => _tag === \"Commit\")"
    ])
  )
]
