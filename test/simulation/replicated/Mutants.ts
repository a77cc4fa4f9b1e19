/** Known bugs in replicated state, each of which a checker must detect. `npm run sim -- mutants` runs them. */
import type { Edit, Mutant } from "../mutants/Mutant.ts"
import type * as Contract from "./Contract.ts"
import type * as History from "./history/History.ts"
import type * as Schedules from "./history/Schedules.ts"
import type * as Trial from "./Trial.ts"

interface Bug<Step, Property> {
  readonly only: Step
  readonly violates: Property
  readonly edits: ReadonlyArray<Edit>
}

const mutant = <const Step, const Property>(
  only: Step,
  violates: Property,
  file: string,
  original: string,
  replacement: string
): Bug<Step, Property> => ({ only, violates, edits: [{ file: `src/library/${file}.ts`, original, replacement }] })

const ofContract: Readonly<Record<string, Bug<Contract.Name, Trial.Property>>> = {
  "seed-serves-at-once": mutant(
    "seeds",
    "graceful",
    "replicated/Recovery",
    "const discoveryTime = 3000",
    "const discoveryTime = 0"
  ),
  // Two guards prevent this, the discovery time and the wait for a rival, so the mutant bypasses both.
  "seed-trusts-first-copy": mutant(
    "half-found-seed",
    "graceful",
    "replicated/Recovery",
    "if (!isEarly && (isLoaded ||",
    `const [first] = Survey.copiesOf(replies)
    if (isEarly && first !== undefined && (yield* Effect.isSuccess(this.take(first, duty.hasServed)))) break
    if (!isEarly && (isLoaded ||`
  ),
  "empty-side-wins": mutant(
    "lone-seed",
    "kept",
    "cluster/state/Version",
    "hasServed ? other.origin < own.origin",
    "hasServed ? other.origin > own.origin"
  ),
  "empty-map-wins": mutant(
    "lone-seed",
    "kept",
    "replicated/Merge",
    "other.origin < own.origin",
    "isLater(theirs, ours)"
  ),
  "three-successors": mutant(
    "blue-green",
    "reported",
    "cluster/handover/HandoverService",
    "refusals.reasons.set(bootId, reason)",
    "if (refusals.reasons.set(bootId, reason).size === 3) return true"
  ),
  "no-wait-for-successor": mutant(
    "rolling",
    "graceful",
    "cluster/handover/HandoverService",
    "candidates.length > 0 || mayAppear",
    "candidates.length > 0"
  ),
  "successor-leaves": mutant(
    "transfer",
    "reported",
    "cluster/handover/HandoverService",
    "!isMaster && !isSuccessor",
    "!isMaster"
  ),
  "no-recovery": mutant(
    "leave",
    "graceful",
    "replicated/Survey",
    `return { _tag: "Load", copies }`,
    `return { _tag: "Load", copies: [] }`
  ),
  "undecodable-value-stays": mutant(
    "picky",
    "converges",
    "replicated/SharedValue",
    "value.stepAside",
    "Effect.void"
  ),
  "replica-loads-late": mutant(
    "new-replicas",
    "kept",
    "replicated/StatePart",
    "return follower.follow",
    "return Effect.delay(follower.follow, 1000)"
  ),
  "writes-after-leave": mutant(
    "leave",
    "departed",
    "replicated/StatePart",
    `holder.dispatch({ _tag: "Retired" })`,
    "undefined"
  ),
  "leaver-exits-early": mutant(
    "leave",
    "reported",
    "replicated/Departure",
    "if (leftAsMaster) yield*",
    "if (false) yield*"
  ),
  "writes-after-stop": mutant(
    "ineligible",
    "departed",
    "replicated/Departure",
    `holder.dispatch({ _tag: "Retired" })`,
    ""
  ),
  "silent-failover": mutant("crash", "reported", "replicated/Recovery", "if (isInDoubt) yield*", "if (false) yield*"),
  "silent-conflict": mutant(
    "lone-seed",
    "reported",
    "replicated/Recovery",
    "this.writer.commit(loser)",
    "this.writer.commit(loser); if (true) return Effect.void"
  ),
  "stale-cache": mutant("transfer", "converges", "replicated/Table", "this.cached.has(entry.key)", "false")
}

const ofMaps: Readonly<Record<string, Bug<Schedules.Name, History.Property>>> = {
  "merge-takes-nothing": mutant(
    "partition",
    "kept",
    "replicated/Recovery",
    "if (change !== undefined) writer.put(change)",
    ""
  ),
  "merge-skips-removals": mutant(
    "partition",
    "removed",
    "replicated/Recovery",
    "if (change !== undefined)",
    "if (change?.text)"
  ),
  "earlier-write-wins": mutant(
    "partition",
    "conflict",
    "replicated/Merge",
    "? isLater(theirs, ours) :",
    "? isLater(ours, theirs) :"
  ),
  "empty-beside-keepers": mutant(
    "partition",
    "absent",
    "replicated/Survey",
    "first !== undefined && !isOverdue",
    "false"
  ),
  "empty-without-seeds": mutant(
    "stranded",
    "absent",
    "replicated/StatePart",
    "holder.actor.membership.isStranded?.() === true",
    "false"
  ),
  "no-staleness-limit": mutant(
    "link",
    "stale",
    "replicated/Frames",
    "age === null ? -Infinity : sentAt - age",
    "Infinity"
  ),
  "own-writes-forgotten": mutant(
    "rolling",
    "own-write",
    "replicated/Reader",
    "if (own === undefined) return local",
    "if (true) return local"
  ),
  "own-writes-not-restored": mutant(
    "busy-crash",
    "survives",
    "replicated/OwnWrites",
    "!Reign.equals(by, reign)",
    "false"
  ),
  "serves-before-restoring": mutant(
    "busy-crash",
    "survives",
    "replicated/Recovery",
    "this.restoration.expect(replies)",
    ""
  ),
  "late-restore-loses-silently": mutant(
    "mixed-crash",
    "survives",
    "replicated/Restoration",
    "conflicts.push(key)",
    "void 0"
  ),
  "read-becomes-write": {
    only: "split-crash",
    violates: "survives",
    edits: [
      { file: "src/library/replicated/Forwarder.ts", original: "seen.add(", replacement: "own.add(" },
      { file: "src/library/replicated/Writer.ts", original: "if (isTracked)", replacement: "if (false)" }
    ]
  },
  "zone-without-copy": mutant("mass-crash", "copies", "replicated/Outlook", "if (spreadBy === undefined)", "if (true)"),
  "read-before-merge": mutant(
    "merged-read",
    "own-write",
    "replicated/Master",
    "isBehind && write.isRead === true",
    "false"
  ),
  "read-keeps-turn": mutant("unused-turn", "turns", "replicated/Master", "this.turns.leave(key, from.bootId, now)", ""),
  "interrupt-keeps-turn": mutant("unused-turn", "turns", "replicated/Updates", "maxReleases = 8", "maxReleases = 0"),
  "closed-layer-keeps-key": mutant("rebuild", "rebuilt", "replicated/Holder", "this.isOpen = false", ""),
  "listing-has-removals": mutant("listing", "stream", "replicated/Cursor", "of.live().filter(this.isLive)", "of.all()"),
  "stop-abandons-writers": mutant(
    "lossy-stop",
    "certain",
    "replicated/Departure",
    "this.passOn, this.awaitWriters",
    "this.passOn, Effect.void"
  ),
  "refusal-renews-lease": mutant(
    "rolling",
    "lease",
    "replicated/Updates",
    `"Keep" ? draft :`,
    `"Keep" ? { ...draft, ttl: 1500 } :`
  ),
  "batch-skips-updates": mutant(
    "busy-crash",
    "survives",
    "replicated/Updates",
    "this.apply(key, call, draft,",
    "this.apply(key, call, { text: base.text },"
  ),
  "late-write-applied": mutant("unanswered", "order", "replicated/Master", "sequence > limit &&", "false &&"),
  "abandoned-write-wins": mutant("unanswered", "order", "replicated/Forwarder", "0 : inDoubt ?? 0", "0 : 0"),
  "writes-overtake": mutant(
    "call-order",
    "order",
    "replicated/WriteOrder",
    "if (queue.sender === call) return Effect.onExit(restore(send), leave)",
    "return restore(send)"
  ),
  "short-pause-unnoticed": mutant(
    "resume",
    "atomic",
    "cluster/election/BeatSender",
    "now - self.beats.sentAt > limit",
    "false"
  ),
  "roll-call-only-for-leaders": mutant(
    "few-survivors",
    "recovers",
    "swim/RollCall",
    "leaders.concat(...core.rollCalls.replicas.values(), checked ?? [])",
    "leaders"
  ),
  "former-master-shunned": mutant(
    "former-master",
    "counts",
    "cluster/ClusterServer",
    "isMember: true",
    "isMember: false"
  ),
  "minority-gives-up": mutant("outage", "outage", "swim/RollCall", " && !awaitsLeader(core, self)", ""),
  "suspicion-not-postponed": mutant("outage", "outage", "swim/RollCall", "core.minorityTimeout === 0", "true"),
  "witnesses-elect-alone": mutant(
    "outage",
    "outage",
    "cluster/election/Claim",
    `needsMajority && basis`,
    "false && basis"
  ),
  "replaced-write-returns": mutant(
    "call-order",
    "order",
    "replicated/WriteOrder",
    "oldest === call ?",
    "true ?"
  ),
  "stale-verdicts-count": {
    only: "outage",
    violates: "outage",
    edits: [
      {
        file: "src/library/cluster/election/Claim.ts",
        original: "watch.lostAt + Timing.supportTimeout",
        replacement: "Infinity"
      },
      {
        file: "src/library/cluster/election/Claim.ts",
        original: "reign && claim.answers.get(reign.id)",
        replacement: `"unreachable"`
      }
    ]
  },
  "read-hides-write": mutant("read-crash", "own-write", "replicated/Forwarder", "if (written >", "if (0 >"),
  "marker-overtakes": mutant("listed-crash", "listed", "stores/TextStore", "withinOneReign(actor, listing)", "listing"),
  "read-goes-back-first": mutant(
    "read-crash",
    "monotonic",
    "replicated/Forwarder",
    "read.text !== outcome.text &&",
    "false &&"
  ),
  "expiry-leaves-nothing": mutant(
    "expired-restore",
    "conflict",
    "replicated/Master",
    "Entries.expired(value)",
    "Entries.absent(value.key)"
  ),
  "old-tombstone-loses": mutant(
    "forgotten-removal",
    "removed",
    "replicated/Merge",
    `here === "yes" && differs`,
    "false"
  ),
  "expired-entry-never-matches": {
    only: "call-order",
    violates: "turns",
    edits: [
      {
        file: "src/library/replicated/Updates.ts",
        original: "text, expiresAt: undefined, stamp: null",
        replacement: "text, expiresAt, stamp: null"
      },
      {
        file: "src/library/replicated/Master.ts",
        original: "ttl === undefined || ttl <=",
        replacement: "(ttl ?? 0) <="
      }
    ]
  },
  "replicas-leave-at-once": mutant(
    "blue-frozen",
    "kept",
    "replicated/Departure",
    "if (!Version.isWritten(held)) return",
    "if (!wasMaster) return"
  ),
  "no-standby": mutant(
    "blue-green",
    "ready",
    "replicated/Outlook",
    "isStandby: isStandby(topology, self)",
    "isStandby: false"
  ),
  "unknown-fields-dropped": mutant("rollback", "readable", "replicated/Codec", "? grafted : next", "? next : next"),
  "update-ignores-changes": mutant(
    "rolling",
    "atomic",
    "replicated/Master",
    "? expected === text",
    `? expected !== ""`
  ),
  "lifetimes-not-copied": mutant(
    "rolling",
    "expiry",
    "replicated/Frames",
    "ttl >= 0 ? start + ttl : undefined",
    "undefined"
  ),
  // The master avoids the tie, and the member breaks it for a master that does not.
  "read-wins-tie": {
    only: "same-tick",
    violates: "own-write",
    edits: [
      { file: "src/library/replicated/Writer.ts", original: "this.observe(position.sequence)", replacement: "" },
      { file: "src/library/replicated/Reader.ts", original: "sequence > written", replacement: "sequence >= written" }
    ]
  },
  "reads-not-shared": mutant("read-burst", "burst", "replicated/Fetcher", "this.fetches.get(key) ?? ", ""),
  "reads-unbounded": mutant(
    "read-flood",
    "burst",
    "replicated/FetchQueue",
    " && this.inFlight * this.responseSize < this.window",
    ""
  ),
  "late-reads-fetched": mutant("read-flood", "burst", "replicated/FetchQueue", "Math.max(0, first)", "0"),
  "new-reads-wait": mutant("read-flood", "burst", "replicated/FetchQueue", "isLate(waiting[0]) && ", "false && "),
  "refusal-elects": mutant("tcp-firewall", "refusal", "cluster/ClusterActor", "isDecisive && ", "false && "),
  "refusal-empties": mutant("half-healed", "absent", "replicated/Recovery", "answers(member)", "Effect.succeed(false)"),
  "firewall-empties": mutant("firewall", "absent", "replicated/Recovery", "waitsAsMinority || ", ""),
  "stale-suspicions-expire": mutant("flap", "outage", "swim/RollCall", "self.round > fullRound", "false"),
  "stream-skips-removals": mutant(
    "rolling",
    "stream",
    "replicated/MapReads",
    "for (const entry of entries) {",
    "for (const entry of entries.filter(({ text }) => text)) {"
  )
}

const sizes: Readonly<Record<string, number>> = {
  "empty-beside-keepers": 4,
  "read-before-merge": 3,
  "reads-not-shared": 5,
  "reads-unbounded": 5,
  "late-reads-fetched": 5,
  "new-reads-wait": 5,
  "refusal-elects": 2,
  "refusal-empties": 4,
  "firewall-empties": 4,
  "stale-suspicions-expire": 5,
  "short-pause-unnoticed": 10,
  "old-tombstone-loses": 5
}

export const all: ReadonlyArray<Mutant> = [
  ...Object.entries(ofContract).map(([name, bug]): Mutant => ({ ...bug, name, simulation: "contract" })),
  ...Object.entries(ofMaps).map(([name, bug]): Mutant => ({ ...bug, name, simulation: "maps", size: sizes[name] }))
]
