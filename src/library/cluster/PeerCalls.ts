/** Turns the outgoing messages of `ClusterState` into RPCs, and posts the responses to the actor's mailbox. The state
 * machine is responsible for retries. */
import * as Cause from "effect/Cause"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import type * as RpcClientError from "effect/rpc/RpcClientError"
import type * as RpcGroup from "effect/rpc/RpcGroup"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as Peers from "../peers/Peers.ts"
import * as RpcAddress from "../peers/RpcAddress.ts"
import type { Address, Run } from "../swim/Member.ts"
import type { NotMaster } from "./ClusterError.ts"
import type { Beat, LocalEvent } from "./ClusterMailbox.ts"
import { ClusterRpc } from "./ClusterRpc.ts"
import { limit, type Reign } from "./election/Reign.ts"
import type * as HandoverParts from "./handover/HandoverParts.ts"
import * as Paced from "./Paced.ts"
import * as Columns from "./routing/Columns.ts"
import type { Output, Support } from "./state/ClusterMessage.ts"
import { Unreachable } from "./Unreachable.ts"

export type Client = Peers.Client<RpcGroup.Rpcs<typeof ClusterRpc>>

/** The actor's callbacks for resolving peers and receiving results. */
export interface Directory {
  readonly self: Run
  readonly peerOf: (run: Run) => Peers.Peer | undefined
  readonly post: (input: LocalEvent) => Effect.Effect<void>
  /** Reports that the master's address has refused a connection. */
  readonly refused: (master: Run) => Effect.Effect<void>
  /** Reports an unchanged heartbeat from the master. */
  readonly repeated: (beat: Beat) => void
  /** Reports a member's response to a reign announcement, or undefined if it was unreachable. */
  readonly heard: (from: Run, reign: Reign, answer: HandoverParts.Answer | undefined) => Effect.Effect<void>
}

export type Use<A, E> = (
  client: Client,
  connection: Peers.Connection
) => Effect.Effect<A, E | RpcClientError.RpcClientError>

export interface PeerCalls {
  /** Calls a peer with a timeout. */
  readonly call: <A, E>(
    to: Run,
    within: Duration.Input,
    use: Use<A, E>
  ) => Effect.Effect<A, E | Unreachable>
  /** Calls a peer without a timeout. */
  readonly reach: <A, E>(
    to: Run,
    use: Use<A, E>
  ) => Effect.Effect<A, E | Unreachable>
  readonly execute: (output: Message) => Effect.Effect<void>
  readonly clientOf: (peer: Peers.Peer) => Effect.Effect<Client, Peers.PeerUnavailable, Scope.Scope>
  /** Waits for the connection to close, and returns whether the peer's process has exited. */
  readonly ended: (peer: Peers.Peer) => Effect.Effect<boolean, Peers.PeerUnavailable, Scope.Scope>
  /** Calls `hear` for each `Pong` from the peer until the scope closes. */
  readonly listen: (peer: Peers.Peer, hear: () => void) => Effect.Effect<void, Peers.PeerUnavailable, Scope.Scope>
}

const makeClients = (directory: Directory) =>
  Peers.clientsOf(ClusterRpc, ({ epoch }) => directory.post({ _tag: "EpochSeen", epoch, written: false }))

/** The outputs that are messages to peers. */
export type Message = Extract<
  Output,
  {
    readonly _tag:
      | "Announce"
      | "Contest"
      | "SendVerdict"
      | "Greet"
      | "AskSupport"
      | "SendRegister"
      | "SendReregister"
      | "SendHandover"
  }
>

const messageTimeout = "1 second"
const registerTimeout = "2 seconds"

const isUnreachable = Schema.is(Unreachable)
const isPeerUnavailable = Schema.is(Peers.PeerUnavailable)

const maxPolls = 5
const pollInterval = "2 millis"

/** Polls a condition for a few milliseconds. An exiting process may close its connections before it stops listening, so
 * a single check could miss the exit. */
export const pollBriefly = Effect.fnUntraced(function*(condition: Effect.Effect<boolean>) {
  for (let left = maxPolls; left > 1; left--) {
    if (yield* condition) return true
    yield* Effect.sleep(pollInterval)
  }
  return yield* condition
})

export const make = Effect.fnUntraced(function*(directory: Directory) {
  const peers = yield* Peers.Peers
  const clients = yield* makeClients(directory)
  const reach: PeerCalls["reach"] = <A, E>(to: Run, use: Use<A, E>) =>
    Effect.suspend(() => {
      const peer = directory.peerOf(to)
      if (peer === undefined) return unreachable(to, "NoAddress", "no known address")
      return Effect.catchCause(clients.call(peer, use), (cause) => mapFailure(to, peer.rpc, cause))
    })
  const call: PeerCalls["call"] = (to, within, use) =>
    peers.deadlines.raceAfter(reach(to, use), Duration.toMillis(within), () => timedOut(to, directory.peerOf(to)))
  const execute = (output: Message): Effect.Effect<void> => {
    switch (output._tag) {
      case "SendHandover":
        return call(output.to, messageTimeout, (client) => client.ClusterHandover({ message: output.message })).pipe(
          Effect.catchTag("Unreachable", ({ reason }) =>
            reason === "Refused"
              ? directory.post({ _tag: "HandoverLost", run: output.to })
              : Effect.void),
          // The state machine resends the message.
          Effect.ignore
        )
      case "Announce":
        return Paced.forEach(
          output.to,
          (to) =>
            call(to, messageTimeout, (client) => client.ClusterAnnounce({ reign: output.reign })).pipe(
              Effect.matchEffect({
                onFailure: () => directory.heard(to, output.reign, undefined),
                onSuccess: (answer) => directory.heard(to, output.reign, answer)
              })
            )
        )
      case "SendVerdict":
        return each(output.to, (to) => {
          const { lost, reign, vote } = output
          const verdict = vote?.run.id === to.id ? { reign, lost, vote: vote.epoch } : { reign, lost }
          return Effect.ignore(call(to, messageTimeout, (client) => client.ClusterVerdict(verdict)))
        })
      case "Greet":
        return each(output.to, (to) => greet(call, directory.self, to, output.reign))
      case "SendReregister":
        return Effect.ignore(
          call(output.to, messageTimeout, (client) => client.ClusterReregister({ reign: output.reign }))
        )
      case "Contest":
        return call(output.to, messageTimeout, (client) => client.ClusterContest({ reign: output.reign })).pipe(
          Effect.flatMap(({ isMember, reign }) => heard(directory, reign, output.to, isMember)),
          Effect.ignore
        )
      case "AskSupport":
        return each(output.to, (to) => askSupport(call, directory, to, output.claim))
      case "SendRegister":
        return register(call, directory, output)
    }
  }
  const ended: PeerCalls["ended"] = (peer) =>
    Effect.flatMap(peers.connect(peer), ({ closed }) => Effect.andThen(closed, pollBriefly(peers.isGone(peer))))
  const listen: PeerCalls["listen"] = (peer, hear) =>
    Effect.flatMap(peers.connect(peer), ({ listeners }) => {
      listeners.add(hear)
      return Effect.addFinalizer(() => Effect.sync(() => listeners.delete(hear)))
    })
  const calls: PeerCalls = { call, reach, execute, clientOf: clients.connect, ended, listen }
  return calls
})

/** A dial that reaches another process shows that the peer's own has exited. */
const dialReasons: Partial<Record<Peers.PeerUnavailable["reason"], Unreachable["reason"]>> = {
  Refused: "Refused",
  OtherMember: "Refused",
  Closed: "Closed"
}

const unreachable = ({ id }: Run, reason: Unreachable["reason"], detail: string): Effect.Effect<never, Unreachable> =>
  Effect.fail(new Unreachable({ id, reason, detail }))

/** A short call times out before its connection attempt does, so it gives the same advice. */
const timedOut = (to: Run, peer: Peers.Peer | undefined): Effect.Effect<never, Unreachable> => {
  const failure = { reason: "Timeout", detail: "the request timed out" } as const
  return unreachable(to, "Timeout", peer === undefined ? failure.detail : RpcAddress.explain(peer.rpc, failure))
}

/** Maps transport failures and defects to `Unreachable`. */
const mapFailure = <E>(
  to: Run,
  rpc: Address,
  cause: Cause.Cause<E | Peers.PeerUnavailable | RpcClientError.RpcClientError>
): Effect.Effect<never, E | Unreachable> => {
  // A server interrupts pending calls when it shuts down.
  if (Cause.hasInterruptsOnly(cause)) return unreachable(to, "Interrupted", "the call was interrupted")
  if (Cause.hasDies(cause)) return Effect.andThen(logDefect(to, cause), unreachable(to, "Defect", "an internal error"))
  return Effect.catch(Effect.failCause(cause), (error): Effect.Effect<never, E | Unreachable> => {
    if (isPeerUnavailable(error)) {
      return unreachable(to, dialReasons[error.reason] ?? "Dial", RpcAddress.explain(rpc, error))
    }
    return isClientError(error) ? unreachable(to, "Closed", "the connection was closed") : Effect.fail(error)
  })
}

/** Logs a local or remote defect. The caller treats the peer as unavailable. */
const logDefect = (to: Run, cause: Cause.Cause<unknown>): Effect.Effect<void> =>
  Effect.logError("call to a peer failed with an internal error").pipe(
    Effect.annotateLogs({ to: to.id, cause: Cause.pretty(cause) })
  )

const isClientError = (error: unknown): error is RpcClientError.RpcClientError =>
  typeof error === "object" && error !== null && "_tag" in error && error._tag === "RpcClientError"

const each = (to: ReadonlyArray<Run>, f: (to: Run) => Effect.Effect<void>): Effect.Effect<void> =>
  Effect.forEach(to, f, { concurrency: 64, discard: true })

const heard = (directory: Directory, reign: Reign | undefined, from: Run, isMember?: boolean): Effect.Effect<void> =>
  reign === undefined ? Effect.void : directory.post({ _tag: "ReignHeard", reign, from, isMember })

/** A dummy claim that ranks below every real reign, so it is always rejected. */
export const greeting = (self: Run): Reign => ({
  ...self,
  epoch: 1,
  startedAt: limit - 1,
  predecessor: undefined,
  kind: "plain",
  witnesses: 0
})

/** Connections that have been warmed up. */
const warmedUp = new WeakSet<Peers.Connection>()

/** Keeps a connection open. If the connection is new, this also warms it up with a harmless call to each RPC that a
 * failover uses. The first call to an RPC is much slower than later calls. */
const greet = (call: PeerCalls["call"], self: Run, to: Run, reign: Reign): Effect.Effect<void> =>
  Effect.ignore(call(to, messageTimeout, (client, connection) => {
    if (warmedUp.has(connection)) return Effect.void
    warmedUp.add(connection)
    return Effect.all([
      client.ClusterAnnounce({ reign }),
      client.ClusterVerdict({ reign, lost: false }),
      client.ClusterSupport({ claim: greeting(self) }),
      // These calls have no effect: only the master accepts them, and `to` is never the master.
      Effect.ignore(client.ClusterRegister({ reign, entries: Columns.ofOne([]) })),
      Effect.ignore(Stream.runHead(client.ClusterBeat({ reign }))),
      Effect.ignore(Stream.runHead(client.ClusterSubscribe({ reign })))
    ], { discard: true })
  }))

const askSupport = (call: PeerCalls["call"], directory: Directory, to: Run, claim: Reign): Effect.Effect<void> => {
  const answer = (support: Support, reign: Reign | undefined) =>
    directory.post({ _tag: "SupportAnswered", from: to, epoch: claim.epoch, support, reign })
  return call(to, messageTimeout, (client) => client.ClusterSupport({ claim })).pipe(
    Effect.matchEffect({
      onFailure: () => answer("unreachable", undefined),
      onSuccess: ({ reign, support }) => answer(support, reign)
    })
  )
}

const register = (
  call: PeerCalls["call"],
  directory: Directory,
  output: Extract<Output, { readonly _tag: "SendRegister" }>
): Effect.Effect<void> => {
  const { entries, next, reign, to } = output
  const own = Columns.ofOne(entries)
  const message = next === true ? { reign, entries: own, next } : { reign, entries: own }
  return call(to, registerTimeout, (client, { closed }) =>
    // The RPC client is slow to notice a closed connection. Watch `closed` too, to reach the next master sooner.
    Effect.raceFirst(
      runDetached(client.ClusterRegister(message)),
      Effect.andThen(closed, unreachable(to, "Closed", "the connection was closed"))
    )).pipe(
      Effect.matchEffect({
        onSuccess: ({ live }) => directory.post({ _tag: "RegisterAnswered", entries, live }),
        onFailure: (error) => {
          const { reign: known } = isNotMaster(error) ? error : { reign: undefined }
          const gone = isUnreachable(error) && isEnd(error)
          return Effect.andThen(
            heard(directory, known, to),
            directory.post({ _tag: "RegisterAnswered", entries, live: undefined, gone })
          )
        }
      })
    )
}

/** Runs an effect in a separate fiber. A stalled connection can keep that fiber from stopping, so an interrupted caller
 * does not wait for it. */
export const runDetached = <A, E, R>(effect: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  Effect.flatMap(
    Effect.forkDetach(effect),
    (fiber) => Effect.onInterrupt(Fiber.join(fiber), () => Effect.sync(() => fiber.interruptUnsafe()))
  )

const isEnd = ({ reason }: Unreachable): boolean =>
  reason === "Refused" || reason === "Closed" || reason === "Interrupted"

const isNotMaster = (error: { readonly _tag: string }): error is NotMaster => error._tag === "NotMaster"
