/** Connects a state to the cluster manager: it runs the work that this member's role calls for, serves the state's
 * RPCs, and takes part in handovers. */
import * as Effect from "effect/Effect"
import * as FiberHandle from "effect/FiberHandle"
import * as PubSub from "effect/PubSub"
import * as Stream from "effect/Stream"
import { ClusterActor } from "../cluster/ClusterActor.ts"
import type { PartUnavailable } from "../cluster/ClusterError.ts"
import { ClusterManager } from "../cluster/ClusterManager.ts"
import type { Part } from "../cluster/HandoverParts.ts"
import * as Version from "../cluster/state/Version.ts"
import type { Handlers } from "../cluster/StateRpc.ts"
import { monotonicTime } from "../membership/Alarm.ts"
import * as LibraryLog from "../membership/LibraryLog.ts"
import { Follower } from "./Follower.ts"
import { Holder, type Loss, type Options, wholeKey } from "./Holder.ts"
import { Master } from "./Master.ts"

/** A handover message carries at most 16 marks, and one belongs to a node's catalog. */
const maxStates = 15
const maxNameLength = 200
const maxLosses = 16
/** How long a stopping member waits for another member to have its copy. */
const departureTimeout = "2 seconds"
/** No member can reach this mark, so a handover that needs it fails. */
const unreachableMark = "invalid:1"
const encoder = new TextEncoder()

export interface StatePart<A> {
  readonly holder: Holder<A>
  readonly master: Master<A>
  readonly follower: Follower<A>
}

/** Chooses this member's work. The work restarts whenever its key changes. */
const dutyOf = <A>({ follower, holder, master }: StatePart<A>): readonly [key: string, Effect.Effect<void>] => {
  const own = master.reign
  if (own !== undefined) return [`lead ${own.epoch} ${master.offers}`, master.lead(own)]
  return holder.actor.peek(({ election: { reign }, role, self }) => {
    if (reign === undefined || reign.id === self.id) return ["idle", Effect.void]
    if (role === "replica" || holder.table.isFull || follower.isSuccessor) {
      const follow = follower.follow(reign, reign.epoch)
      const key = `${role} ${reign.epoch} ${reign.bootId} ${follower.invitations}`
      return [key, role === "replica" ? follow : Effect.raceFirst(follow, follower.linger)]
    }
    const replicas = follower.isReading ? follower.replicas : []
    return [
      `cache ${replicas.map(({ bootId }) => bootId).join()}`,
      replicas.length === 0 ? Effect.void : follower.subscribe(replicas)
    ]
  })
}

const run = Effect.fnUntraced(function*<A>(part: StatePart<A>, left: Effect.Effect<void>) {
  const { follower, holder, master } = part
  const duty = yield* FiberHandle.make()
  yield* Effect.addFinalizer(() => holder.track(undefined))
  yield* Effect.forkScoped(Stream.runForEach(holder.actor.views, () => Effect.sync(() => holder.notify())))
  yield* Effect.forkScoped(master.publish)
  yield* Effect.forkScoped(Effect.map(left, () => master.retire()))
  let current = ""
  while (true) {
    yield* holder.until(() => dutyOf(part)[0] !== current)
    const [key, work] = dutyOf(part)
    current = key
    follower.isCurrent = false
    if (master.reign !== undefined) follower.failure = undefined
    yield* FiberHandle.run(
      duty,
      Effect.tapDefect(work, (defect) => Effect.logError("state replication failed", defect))
    )
  }
}, Effect.scoped)

/** Stops accepting writes, and waits until another member has everything that this member holds. A master that has left
 * also waits for its successor's recovery, which would otherwise take its silence for a crash. */
const retire = Effect.fnUntraced(function*<A>({ follower, holder, master }: StatePart<A>) {
  const [wasMaster, leftAsMaster] = [master.reign !== undefined, master.retiredAsMaster]
  master.retire()
  yield* master.flush
  const { held } = holder.table
  if (!Version.isWritten(held) || (follower.isCurrent && !wasMaster)) return
  let isCopied = false
  const check = Effect.map(Effect.suspend(() => master.askAll()), (answers) => {
    isCopied = answers.some(({ answer }) => Version.contains(answer?.version ?? undefined, held))
    const isReplaced = !leftAsMaster || answers.some(({ answer }) => answer?.isServing)
    return (isCopied && isReplaced) || answers.every(({ answer }) => answer === null)
  })
  yield* Effect.repeat(Effect.tap(check, (done) => done ? Effect.void : Effect.sleep("50 millis")), {
    until: (done) => done
  })
    .pipe(Effect.interruptible, Effect.timeoutOption(departureTimeout))
  if (!isCopied) yield* holder.lose("shutdown", "is discarded, because no other member has its latest updates")
  else if (wasMaster) yield* holder.lose("shutdown", "has no successor, and lasts only while a replica keeps running")
})

const handlersOf = <A>({ follower, holder, master }: StatePart<A>, set: Handlers["set"]): Handlers => ({
  status: Effect.map(
    Effect.suspend(() => master.isServing && !master.isSealed && !holder.options.isWhole ? Effect.void : master.flush),
    () => ({
      version: master.reign !== undefined && master.blocked !== undefined ? null : holder.table.held ?? null,
      isMaster: master.reign !== undefined,
      isServing: master.isServing,
      problem: master.problem
    })
  ),
  follow: (purpose, version) =>
    purpose === "replica"
      ? Stream.unwrap(Effect.map(
        master.offer(version ?? Version.initial),
        (isAccepted) => holder.send(version, purpose, () => isAccepted)
      ))
      : holder.send(version, purpose, () =>
        purpose === "recovery" || (master.reign === undefined && follower.failure === undefined)),
  get: (key) =>
    Effect.suspend(() => {
      const { entries, held } = holder.table
      return held === undefined || follower.failure !== undefined || master.reign !== undefined
        ? Effect.fail(holder.fail(`has no current copy on ${holder.actor.self.id}`, true))
        : Effect.succeed({ mark: Version.mark(held), text: entries.get(key)?.text ?? null })
    }),
  set
})

/** Serves a 0.4.0 member, which replaces its copy with any response other than null. */
const readLegacy = Effect.fnUntraced(function*<A>({ holder, master }: StatePart<A>, known: string): Effect.fn.Return<
  { readonly mark: string; readonly bytes: Uint8Array } | null,
  PartUnavailable
> {
  const { table } = holder
  const isAccepted = master.reign === undefined || (yield* master.offer(Version.fromMark(known, table.held)))
  yield* master.flush
  if (master.problem !== null) return yield* holder.fail(master.problem)
  const text = table.isFull ? table.entries.get(wholeKey)?.text : undefined
  const { mark = "" } = table
  return !isAccepted || typeof text !== "string" || known === mark ? null : { mark, bytes: encoder.encode(text) }
})

/** Registers a state. `set` handles the writes that other members forward. */
export const make = Effect.fnUntraced(function*<A>(options: Options<A>, set: (part: StatePart<A>) => Handlers["set"]) {
  const actor = yield* ClusterActor
  const { label, name } = options
  if (actor.parts.has(name) || actor.parts.size > maxStates || name.length > maxNameLength) {
    return yield* Effect.die(
      new Error(
        `cannot provide the state "${label}": a member can have ${maxStates} states, each provided once under its own short key`
      )
    )
  }
  const holder = new Holder(actor, options, yield* PubSub.sliding<Loss>({ capacity: maxLosses, replay: maxLosses }))
  const master = new Master(holder, yield* monotonicTime)
  const follower = new Follower(holder, master)
  const part: StatePart<A> = { holder, master, follower }
  const mark = Effect.sync(() => master.blocked === undefined ? Version.mark(holder.table.held ?? Version.initial) : "")
  const level = yield* LibraryLog.Level
  const registered: Part = {
    name,
    mark,
    close: Effect.suspend(() => {
      master.isSealed = true
      return Effect.flatMap(master.flush, () => master.problem === null ? mark : Effect.succeed(unreachableMark))
    }),
    calm: Effect.void,
    heard: () => Effect.void,
    read: (known) => readLegacy(part, known),
    load: ({ from, mark }) => follower.load(from, mark),
    state: {
      ...handlersOf(part, set(part)),
      run: (left) => LibraryLog.at(level, run(part, left)),
      needsSuccessor: () =>
        master.reign !== undefined &&
        (Version.isWritten(holder.table.held) || master.draft !== undefined || master.pending.size > 0),
      retire: retire(part)
    }
  }
  // The part outlives this layer, because the master role is handed over when the cluster manager's layer closes.
  yield* (yield* ClusterManager).takesPart(registered)
  return part
})
