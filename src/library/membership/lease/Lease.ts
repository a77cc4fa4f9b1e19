/** Lets at most one member act, however the network splits. An election decides who asks for a lease, and a majority of
 * voters grants it. Every member can vote, so this runs inside `Membership`. It is silent until some member asks.
 *
 * Invariants: L1 (two leaders never run at once), L2 (each term has a higher fence). */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Queue from "effect/Queue"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as Background from "../../actor/Background.ts"
import * as Grace from "../../actor/Grace.ts"
import { monotonicMillis } from "../../actor/MonotonicClock.ts"
import type { Member, MemberId, Run } from "../../swim/Member.ts"
import * as Alarm from "../Alarm.ts"
import type * as Broadcast from "../Broadcast.ts"
import type { Change } from "../Changes.ts"
import type { MessageSender } from "../MessageSender.ts"
import { type Wait } from "./Candidacy.ts"
import { Census } from "./Census.ts"
import * as Electorate from "./Electorate.ts"
import { Leases, type Options, type Slot, type Term } from "./Leases.ts"
import { Mail, type Post } from "./Mail.ts"
import { AcceptLoss, Forgotten } from "./Note.ts"
import { type Datagrams, Renewals } from "./Renewals.ts"
import * as Voter from "./Voter.ts"

export type { Options, Term, Wait }

/** The member services that leases depend on. */
export interface Host extends Post, Datagrams, Pick<MessageSender, "broadcast"> {
  readonly self: Effect.Effect<Member>
  readonly listMembers: () => ReadonlyArray<Member>
  /** The members that were active in the saved list that this one has restored. */
  readonly former: ReadonlyArray<Member>
  readonly changes: Stream.Stream<Change>
  readonly ready: Effect.Effect<void>
  readonly isReady: () => boolean
  readonly messages: <A>(kind: Broadcast.Broadcast<A>) => Stream.Stream<Broadcast.Message<A>, Broadcast.SlowReader>
  /** The seeds that keep this member from founding a lease: all of them until it is ready. See `SeedMajority`. */
  readonly awaitedSeeds: () => ReadonlyArray<string>
}

/** This member's side of one lease. */
export interface Handle {
  /** Asks for the lease, or gives it up. The next term's fence will be higher than `after`. */
  readonly want: (isWanted: boolean, after?: number) => void
  /** Reads the clock, so it never returns a term that has expired. */
  readonly term: () => Term | undefined
  /** The other members in the electorate, and in those that were proposed. */
  readonly voters: () => ReadonlyArray<Run>
  /** Whether this member and these would be enough for the lease that it holds. */
  readonly isBackedBy: (members: ReadonlyArray<Run>) => boolean
  readonly wait: () => Wait | undefined
  /** Has the holder compare its voters with `copies` now, rather than at its next renewal. */
  readonly review: () => void
  /** Keeps a lease that has ended from being released until the scope closes. It still expires. */
  readonly occupy: Effect.Effect<void, never, Scope.Scope>
}

export interface Service {
  /** A member opens each name at most once at a time. */
  readonly open: (name: string, options: Options) => Effect.Effect<Handle, never, Scope.Scope>
  /** Lets every candidate go on that is waiting because most of its voters have restarted. */
  readonly acceptLoss: Effect.Effect<void>
  /** Stops waiting for a voter that gossip does not list. Returns false if no lease has a voter of that name. */
  readonly forget: (name: MemberId) => Effect.Effect<boolean>
  /** Gives up this member's leases and votes, so that the others need not wait for them. */
  readonly retire: Effect.Effect<void>
}

/** Takes a `Membership`. Only a stand-in for that service has no leases. */
export const of = ({ leases }: { readonly leases?: Service | undefined }): Effect.Effect<Service> =>
  leases === undefined
    ? Effect.die(new Error("a lease needs the Membership of Membership.layer"))
    : Effect.succeed(leases)

/** A seed that has restarted is found within this time. */
const foundingMs = 3000
/** The seed that ends a member's wait may have restarted too. It passes on the members that it finds within this time. */
const introductionMs = 1000
/** How long a member that leaves waits for its work to stop, and then for the others to hear of it. */
const stopMs = 750
const farewellMs = 250

interface Driver {
  /** Sends a slot's next requests now. Its `onChange` is left to the next step. */
  readonly act: (slot: Slot) => void
  /** Requests a step. */
  readonly wake: () => void
}

const handleOf = (leases: Leases, slot: Slot, { act, wake }: Driver): Handle => ({
  want: (isWanted, after = 0) => {
    slot.after = Math.max(slot.after, after)
    if (isWanted === slot.isWanted) return
    slot.isWanted = isWanted
    act(slot)
  },
  term: () => {
    leases.refresh(slot)
    return leases.termOf(slot)
  },
  voters: () => leases.votersOf(slot),
  isBackedBy: (members) => leases.isBackedBy(slot, members),
  wait: () => slot.candidacy?.wait,
  review: wake,
  occupy: Effect.asVoid(Effect.acquireRelease(Effect.sync(() => slot.occupants++), () =>
    Effect.sync(() => {
      slot.occupants--
      act(slot)
    })))
})

export const make = Effect.fnUntraced(function*(link: Host): Effect.fn.Return<Service, never, Scope.Scope> {
  const clock = yield* Clock.Clock
  const scope = yield* Effect.scope
  const context = yield* Effect.context<never>()
  const { bootId, id } = yield* link.self
  const startedAt = monotonicMillis(clock)
  const wakes = yield* Queue.sliding<void>(1)
  const wake = (): void => void Queue.offerUnsafe(wakes, undefined)
  const delayed: Array<Effect.Effect<void>> = []
  const later = (ms: number, act: () => void): void =>
    ms > 0 ? void delayed.push(Effect.delay(Effect.sync(act), ms)) : act()

  const mail = new Mail({ id, bootId }, link, {
    receive: (from, entry) => leases.receive(from, entry),
    onDelivered: (to, asks) => leases.recordDelivery(to, asks)
  })
  const renewals = new Renewals({ id, bootId }, link, {
    renew: (renewal) => leases.renew(renewal),
    onRenewed: (by, renewal) => leases.recordRenewal(by, renewal)
  })
  const leases: Leases = new Leases({ id, bootId }, { clock, mail, renewals, wake, later })
  leases.unheard = link.former
  const alarm = Alarm.make({ clock, scope, ring: wake })
  let isCensusStale = true
  let isOldEnough = false
  let isWaitingForCluster = false
  /** When the wait for the cluster was last seen to end. */
  let metAt = -Infinity
  /** Open while no term is waiting for its work to stop. */
  const released = Latch.makeUnsafe(true)

  const reviewFounding = (): void => {
    const now = monotonicMillis(clock)
    if (isWaitingForCluster) metAt = now
    // A member that has heard of any voters has met the cluster, even if most of its seeds are gone.
    leases.awaitedSeeds = leases.knowsVoters ? [] : link.awaitedSeeds()
    isWaitingForCluster = !link.isReady() || leases.awaitedSeeds.length > 0
    leases.mayFound = isOldEnough && !isWaitingForCluster && now >= metAt + introductionMs
    isCensusStale = true
  }
  const observe = (): void => {
    if (!leases.mayFound) reviewFounding()
    if (leases.unheard.length > 0) isCensusStale = true
    if (isCensusStale && [...leases.slots].some(({ isWanted }) => isWanted)) {
      isCensusStale = false
      leases.takeCensus(link.listMembers())
    }
  }
  const act = (slot: Slot): void => {
    observe()
    leases.advance(slot)
    leases.release(slot)
    mail.flush()
    wake()
  }
  /** Returns when to call it again. */
  const step = (): number => {
    observe()
    const due = leases.step()
    mail.flush()
    if ([...leases.slots].some(({ ended }) => ended.length > 0)) released.closeUnsafe()
    else released.openUnsafe()
    return due
  }
  const pass = Effect.gen(function*() {
    yield* alarm.arm(step())
    for (const work of delayed.splice(0)) yield* Effect.forkIn(work, scope)
  })
  yield* Background.fork("leases", Effect.forever(Effect.andThen(Queue.take(wakes), pass)))

  /** Only a candidate needs these. */
  const watch = Effect.gen(function*() {
    const onChange = Effect.sync(() => {
      isCensusStale = true
      wake()
    })
    const accept = Effect.sync(() => {
      for (const { candidacy } of leases.slots) if (candidacy?.wait?.lost.length) candidacy.isLossAccepted = true
      wake()
    })
    const allowFounding = Effect.gen(function*() {
      yield* link.ready
      const leftMs = startedAt + foundingMs - monotonicMillis(clock)
      if (yield* Grace.MayHaveRestarted) {
        if (leftMs > 0) yield* Grace.sleep(leftMs)
        isOldEnough = true
      } else {
        leases.awaitedSeeds = []
        leases.mayFound = true
      }
      wake()
    })
    const changes = Stream.filter(link.changes, ({ _tag }) => _tag !== "ItemChanged")
    yield* Background.fork("lease voters", Stream.runForEach(changes, () => onChange))
    yield* Background.fork(
      "lease losses",
      Effect.eventually(Stream.runForEach(link.messages(AcceptLoss), () => accept))
    )
    const onForgotten = ({ value }: Broadcast.Message<ReadonlyArray<number>>) =>
      Effect.andThen(Effect.sync(() => leases.forget(value)), onChange)
    yield* Background.fork(
      "forgotten voters",
      Effect.eventually(Stream.runForEach(link.messages(Forgotten), onForgotten))
    )
    yield* Background.once("lease founding", allowFounding)
  })
  const startWatching = yield* Effect.cached(watch.pipe(Scope.provide(scope), Effect.provideContext(context)))

  const open: Service["open"] = Effect.fnUntraced(function*(name, options) {
    yield* startWatching
    const election = Voter.electionId(name)
    const slot: Slot = {
      ...options,
      election,
      isWanted: false,
      after: 0,
      candidacy: undefined,
      ended: [],
      occupants: 0,
      reported: ""
    }
    const handle = handleOf(leases, slot, { act, wake })
    leases.slots.add(slot)
    yield* Effect.addFinalizer(() =>
      Effect.sync(() => {
        handle.want(false)
        leases.release(slot)
        leases.slots.delete(slot)
        wake()
      })
    )
    return handle
  }, Effect.uninterruptible)

  const retire = Effect.gen(function*() {
    if (leases.isIdle) return
    leases.isLeaving = true
    step()
    yield* Effect.timeoutOption(Effect.interruptible(released.await), stopMs)

    leases.retire(new Census(link.listMembers()))
    const farewell = Effect.callback<void>((resume) => mail.flush(() => resume(Effect.void)))
    yield* Effect.timeoutOption(Effect.interruptible(farewell), farewellMs)
  })
  const forget: Service["forget"] = Effect.fnUntraced(function*(name) {
    const seats = [...leases.seats, ...leases.unheard.map(Electorate.seatOf)]
    const runs = new Set(seats.filter(([hash]) => hash === Electorate.hashOf(name)).map(([, bootId]) => bootId))
    if (runs.size > 0) yield* Effect.ignore(link.broadcast(Forgotten, [...runs]), { log: "Warn" })
    return runs.size > 0
  })
  return { open, forget, retire, acceptLoss: Effect.ignore(link.broadcast(AcceptLoss, null), { log: "Warn" }) }
})
