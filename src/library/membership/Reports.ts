/** Routes the core's events to subscribers, the log and waiting fibers. Log messages are constant, with details in
 * annotations. */
import * as DateTime from "effect/DateTime"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as DatagramSize from "../swim/DatagramSize.ts"
import * as Member from "../swim/Member.ts"
import type * as Swim from "../swim/Swim.ts"
import type { Changes } from "./Changes.ts"
import type { SeedReports } from "./Discovery.ts"
import type { Counters } from "./Metrics.ts"
import { formatAddress } from "./Transport.ts"

/** Lifecycle events that fibers can wait for. If a background loop crashes, every signal except `ended` fails with
 * the cause of the crash. */
export interface Signals {
  readonly ready: Deferred.Deferred<void>
  readonly left: Deferred.Deferred<void>
  /** Completes when the loops have stopped or crashed. */
  readonly ended: Deferred.Deferred<void>
  /** Fails if we lose a name conflict. The error is the member that kept the name. */
  readonly conflict: Deferred.Deferred<never, Member.Member>
}

export const makeSignals: Effect.Effect<Signals> = Effect.gen(function*() {
  return {
    ready: yield* Deferred.make<void>(),
    left: yield* Deferred.make<void>(),
    ended: yield* Deferred.make<void>(),
    conflict: yield* Deferred.make<never, Member.Member>()
  }
})

/** Publishes an event to subscribers; runs inside the core's step. */
export const publish = (changes: Changes, counters: Counters, event: Swim.Event): void => {
  switch (event._tag) {
    case "Suspected":
      counters.suspicionsRaised++
      return changes.publish(event)
    case "Refuted":
      counters.suspicionsRefuted++
      return changes.publish(event)
    case "Failed":
      counters.suspicionsConfirmed++
      return changes.publish(event)
    case "Joined":
    case "Updated":
    case "Left":
    case "Forgotten":
    case "Replaced":
    case "ItemChanged":
      return changes.publish(event)
    case "Delivered":
    case "Received":
    case "Sent":
    case "NameConflict":
    case "LeaveDone":
    case "JoinDone":
    case "JoinRetry":
    case "ClockDiffers":
    case "ClustersMet":
    case "DatagramsLost":
      return
  }
}

/** Logs an event and completes the matching signal, if there is one. `peers` is the number of live peers. */
export const report = (
  event: Swim.Event,
  signals: Signals,
  reports: SeedReports,
  { now, peers }: { readonly now: number; readonly peers: number }
): Effect.Effect<unknown> => {
  switch (event._tag) {
    case "Joined":
      return Effect.annotateLogs(Effect.logInfo("member joined"), describe(event.member))
    case "Updated":
      return Effect.annotateLogs(Effect.logInfo("member updated"), describe(event.member))
    case "Suspected":
      return Effect.annotateLogs(Effect.logWarning("member suspected"), describe(event.member))
    case "Refuted":
      return Effect.annotateLogs(Effect.logInfo("suspicion refuted"), describe(event.member))
    case "Failed":
      return Effect.annotateLogs(Effect.logWarning("member failed"), describe(event.member))
    case "Left":
      return Effect.annotateLogs(Effect.logInfo("member left"), describe(event.member))
    case "Forgotten":
      return Effect.annotateLogs(Effect.logDebug("member forgotten"), describe(event.member))
    case "Replaced":
      return Effect.annotateLogs(Effect.logInfo("member restarted"), describe(event.member))
    case "ItemChanged":
      return Effect.annotateLogs(Effect.logDebug("item changed"), { key: event.key })
    case "NameConflict":
      return Effect.andThen(
        Effect.annotateLogs(Effect.logError("member name is already in use by another member"), describe(event.other)),
        Deferred.fail(signals.conflict, event.other)
      )
    case "LeaveDone":
      return Effect.andThen(logLeave(event, peers), Deferred.succeed(signals.left, undefined))
    case "JoinDone":
      return Effect.andThen(
        event.contacted === 0
          ? Effect.logInfo("no other members found, starting a new cluster")
          : Effect.annotateLogs(Effect.logInfo("joined the cluster"), { contacted: event.contacted }),
        Deferred.succeed(signals.ready, undefined)
      )
    case "JoinRetry": {
      const seed = formatAddress(event.seed)
      if (!reports.due(seed, now)) return Effect.void
      return Effect.annotateLogs(Effect.logWarning("cannot reach a seed, retrying"), { seed, error: event.error })
    }
    case "ClustersMet":
    case "DatagramsLost":
    case "ClockDiffers":
      return logMisconfiguration(event)
    case "Delivered":
    case "Received":
    case "Sent":
      return Effect.void
  }
}

const flushFailures = {
  "not-joined": "no seed responded; check the join addresses, or wait for `ready` before publishing",
  unreachable: "the members did not respond",
  timeout: "the members were still catching up; raise leaveTimeout"
}

const logLeave = Effect.fnUntraced(function*(
  { acknowledged, unconfirmed }: Extract<Swim.Event, { readonly _tag: "LeaveDone" }>,
  peers: number
) {
  if (unconfirmed !== undefined) {
    const { broadcasts, cause, holders, members } = unconfirmed
    yield* Effect.annotateLogs(
      holders === 0
        ? Effect.logWarning("left before any member confirmed this member's last broadcasts; they may be lost")
        : Effect.logWarning("left before some members confirmed this member's last broadcasts; peers will resend them"),
      { broadcasts, cause: flushFailures[cause], members: members.join(",") }
    )
  }
  if (acknowledged === 0 && peers > 0) {
    yield* Effect.logWarning("no member acknowledged the leave; unreachable members will report this member as failed")
  }
  yield* Effect.annotateLogs(Effect.logInfo("left the cluster"), { acknowledged })
})

/** Logs problems that the cluster tolerates but an operator should fix. */
const logMisconfiguration = (
  event: Extract<Swim.Event, { readonly _tag: "ClustersMet" | "DatagramsLost" | "ClockDiffers" }>
): Effect.Effect<void> => {
  switch (event._tag) {
    case "ClustersMet":
      return Effect.annotateLogs(
        Effect.logWarning("another cluster has joined this one; to keep clusters apart, give each a different label"),
        { members: event.members, through: formatAddress(event.through) }
      )
    case "DatagramsLost":
      return Effect.annotateLogs(
        event.back
          ? Effect.logInfo("member is reachable over UDP again")
          : Effect.logWarning("member is only reachable over TCP; allow UDP to and from its gossip port"),
        describe(event.member)
      )
    case "ClockDiffers":
      return Effect.annotateLogs(
        Effect.logWarning(
          "the system clock differs from the cluster's by more than a day; synchronize it with NTP"
        ),
        { clock: iso(event.own), lastMemberStarted: iso(event.cluster) }
      )
  }
}

/** A member that refutes a suspicion is running, so it cannot be an earlier process that had this member's address. */
export const checkAddress = (
  event: Swim.Event,
  reports: SeedReports,
  { address, now }: { readonly address: Member.Address; readonly now: number }
): Effect.Effect<void> => {
  const isShared = event._tag === "Refuted" && Member.sameAddress(event.member.address, address)
  if (!isShared || !reports.due(formatAddress(address), now)) return Effect.void

  return Effect.annotateLogs(
    Effect.logWarning(
      "another member advertises this member's address; give each its own `advertise` (SHOAL_ADVERTISE)"
    ),
    describe(event.member)
  )
}

export const logSizeLimit = ({ budget, peer }: DatagramSize.Finding): Effect.Effect<void> =>
  Effect.annotateLogs(
    Effect.logWarning(
      "the network drops large datagrams, so this member now sends smaller ones; lower datagramBudget (SHOAL_DATAGRAM_SIZE) on every member"
    ),
    { member: peer.id, address: formatAddress(peer.address), droppedBytes: budget, usedBytes: DatagramSize.safe }
  )

export const logClockJump = (byMillis: number): Effect.Effect<void> =>
  Effect.annotateLogs(
    Effect.logWarning(
      "the system clock jumped; timeouts ignore it, but stored keys may expire early; check time synchronization (NTP)"
    ),
    { seconds: Math.round(byMillis / 1000) }
  )

export const logRejection = (reason: string, from: Member.Address): Effect.Effect<void> =>
  Effect.annotateLogs(Effect.logWarning("rejected a message from a peer"), { reason, from: formatAddress(from) })

const iso = (millis: number): string =>
  Option.match(DateTime.make(millis), { onNone: () => String(millis), onSome: DateTime.formatIso })

const describe = (member: Member.Member) => ({
  member: member.id,
  address: formatAddress(member.address),
  incarnation: member.incarnation
})
