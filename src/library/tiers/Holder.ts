/** Holds one state on one member, and transfers its entries to and from other members. `Master` and `Follower` decide
 * when. */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as PubSub from "effect/PubSub"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import type { ClusterActor } from "../cluster/ClusterActor.ts"
import { PartUnavailable } from "../cluster/ClusterError.ts"
import * as PeerCalls from "../cluster/PeerCalls.ts"
import * as Problems from "../cluster/Problems.ts"
import * as FeatureLevel from "../cluster/state/FeatureLevel.ts"
import * as Version from "../cluster/state/Version.ts"
import type { Frame, Purpose, Status } from "../cluster/StateRpc.ts"
import * as Peers from "../peers/Peers.ts"
import type { Run } from "../swim/Member.ts"
import * as Table from "./Table.ts"

/** Reports that acknowledged updates were lost, or may have been. */
export interface Loss {
  /** `failover`: the master failed, and its last updates may not have been copied. `reset`: no reachable member had a
   * copy, so the state restarted from its initial value. `conflict`: two masters accepted updates, and those of one
   * were discarded. `invalid`: the value cannot be encoded, so updates are not being copied. `shutdown`: this member
   * stopped without a successor. */
  readonly reason: "failover" | "reset" | "conflict" | "invalid" | "shutdown"
  readonly message: string
}

export interface Options<A> {
  /** The name that members exchange. */
  readonly name: string
  /** The name in messages. */
  readonly label: string
  readonly json: Schema.Codec<A, string>
  /** Whether the state is a single value, which is stored under `wholeKey`. */
  readonly isWhole: boolean
  /** The minimum time between batches, in milliseconds. */
  readonly interval: number
}

/** A member's `Status`. A member that runs 0.4.0 is `isLegacy`. */
export interface Answer extends Status {
  readonly isLegacy: boolean
}

export const wholeKey = ""
const statusTimeout = "1 second"
const legacyTimeout = "10 seconds"
const decoder = new TextDecoder()

export const summary = (message: string): string => message.replaceAll(/\s+/g, " ").slice(0, 150)

export class Holder<A> {
  readonly table = new Table.Table<A>()
  readonly actor: ClusterActor["Service"]
  readonly options: Options<A>
  readonly losses: PubSub.PubSub<Loss>
  private changed = Deferred.makeUnsafe<void>()

  constructor(actor: ClusterActor["Service"], options: Options<A>, losses: PubSub.PubSub<Loss>) {
    this.actor = actor
    this.options = options
    this.losses = losses
  }

  /** Makes every `until` check its condition again. */
  notify(): void {
    const { changed } = this
    this.changed = Deferred.makeUnsafe()
    Deferred.doneUnsafe(changed, Exit.void)
  }

  until(condition: () => boolean): Effect.Effect<void> {
    return Effect.suspend(() =>
      condition() ? Effect.void : Effect.flatMap(Deferred.await(this.changed), () => this.until(condition))
    )
  }

  describe(problem: string): string {
    return `the state "${this.options.label}" ${problem}`
  }

  fail(problem: string, isTransient = false): PartUnavailable {
    return new PartUnavailable({ detail: this.describe(problem), isTransient })
  }

  lose(reason: Loss["reason"], problem: string): Effect.Effect<void> {
    const message = this.describe(problem)
    const log = reason === "failover" ? Effect.logWarning : Effect.logError
    return Effect.andThen(
      Effect.annotateLogs(log("state updates may be lost"), { reason, cause: message }),
      Effect.asVoid(PubSub.publish(this.losses, { reason, message }))
    )
  }

  /** Reports that this member cannot decode another member's copy, or that it can again. */
  track(error: PartUnavailable | undefined): Effect.Effect<void> {
    const key = `state/${this.options.name}/${this.actor.self.bootId}`
    return error === undefined ? Problems.resolve(key) : Problems.report(key, {
      check: "handover",
      message: error.message,
      remedy: "Deploy a release whose schema accepts the state. Until then, this member cannot serve it."
    })
  }

  decode(key: string, text: string | null): Effect.Effect<Table.Entry<A>, PartUnavailable> {
    return text === null ? Effect.succeed({ key, text, value: undefined }) : Effect.mapBoth(
      Schema.decodeEffect(this.options.json)(text),
      {
        onSuccess: (value) => ({ key, text, value }),
        onFailure: ({ message }) => this.fail(`does not match the schema on ${this.actor.self.id}: ${summary(message)}`)
      }
    )
  }

  /** Calls a member, with a timeout unless `within` is undefined. */
  call<B, E>(
    to: Run,
    within: Parameters<PeerCalls.PeerCalls["call"]>[1] | undefined,
    use: PeerCalls.Use<B, E>
  ): Effect.Effect<B, E | PartUnavailable> {
    const { call, reach } = this.actor.calls
    return Effect.catchIf(
      PeerCalls.runDetached(within === undefined ? reach(to, use) : call(to, within, use)),
      Schema.is(PeerCalls.Unavailable),
      ({ reason }) => Effect.fail(this.fail(`is unavailable on ${to.id} (${reason})`, true))
    )
  }

  /** Asks a member about its copy. Returns null if it does not provide the state. */
  ask(member: Run): Effect.Effect<Answer | null, PartUnavailable> {
    const status = this.call<Status | null | undefined, never>(member, statusTimeout, (client) =>
      Effect.catchCauseIf(
        client.StateStatus({ name: this.options.name }),
        (cause) => Peers.unknownProcedure(cause) !== undefined,
        () => Effect.undefined
      ))
    return Effect.flatMap(status, (status) => {
      if (status !== undefined) return Effect.succeed(status && { ...status, isLegacy: false })
      return Effect.map(this.fetchLegacy(member, ""), (copy): Answer => {
        const version = copy && Version.fromMark(copy.mark, this.table.held)
        return { version, isMaster: false, isServing: false, problem: null, isLegacy: true }
      })
    })
  }

  private fetchLegacy(from: Run, mark: string) {
    const meta = this.actor.peek(({ topology }) => topology.nodes.get(from.id)?.meta)
    return FeatureLevel.supports(meta, FeatureLevel.v2)
      ? this.call(from, legacyTimeout, (client) => client.ClusterPart({ name: this.options.name, mark }))
      : Effect.succeed(null)
  }

  /** Copies the value from a 0.4.0 member, unless this member's copy is newer. */
  copyLegacy(from: Run, epoch: number): Effect.Effect<void, PartUnavailable> {
    return Effect.gen({ self: this }, function*() {
      const { table } = this
      const copy = yield* this.fetchLegacy(from, Version.mark(table.held ?? Version.initial))
      const entry = copy && (yield* this.decode(wholeKey, decoder.decode(copy.bytes)))
      const version = Version.fromMark(copy?.mark ?? "", table.held, epoch)
      if (table.isFull && Version.contains(table.held, version)) return
      const entries = new Map(entry === null ? [] : [[wholeKey, entry]])
      table.reset(Version.merge(version, table.held ?? Version.initial), entries, true)
      this.notify()
    })
  }

  /** Applies a member's batches, and runs `onBatch` after each. A `recovery` ends after the first. */
  receive(from: Run, purpose: Purpose, onBatch: Effect.Effect<void>): Effect.Effect<void, PartUnavailable> {
    return this.call(from, undefined, (client) => {
      const { table } = this
      const version = (purpose === "cache" ? table.version : table.held) ?? null
      let staged = new Map<string, Table.Entry<A>>()
      const take = Effect.fnUntraced({ self: this }, function*({ entries, isLast, isSnapshot, version }: Frame) {
        for (const [key, text] of entries) staged.set(key, yield* this.decode(key, text))
        if (!isLast) return
        if (isSnapshot) table.reset(version, staged, purpose !== "cache")
        else table.apply(version, [...staged.values()])
        staged = new Map()
        yield* onBatch
        this.notify()
      })
      return client.StateFollow({ name: this.options.name, purpose, version }).pipe(
        Stream.takeUntil(({ isLast }) => isLast && purpose === "recovery"),
        Stream.runForEach(take)
      )
    })
  }

  /** Emits the changes after `mark`, and then each batch. It emits undefined if the changes are no longer known. A slow
   * reader receives the batches that it missed as one. */
  batches<B>(
    mark: string | undefined,
    read: (changes: ReadonlyArray<Table.Entry<A>> | undefined) => B
  ): Stream.Stream<B> {
    return Stream.suspend(() => {
      const { table } = this
      let isFirst = true
      let cursor = mark
      const isDue = () => table.version !== undefined && (isFirst || table.mark !== cursor)
      return Stream.fromEffectRepeat(Effect.map(this.until(isDue), () => {
        const changes = table.since(cursor)
        isFirst = false
        cursor = table.mark
        return read(changes)
      }))
    })
  }

  /** Streams this member's copy to a member that has `since`, for as long as `isSource` holds. */
  send(
    since: Version.Version | null,
    purpose: Purpose,
    isSource: () => boolean
  ): Stream.Stream<Frame, PartUnavailable> {
    const { table } = this
    const refusal = () => Stream.fail(this.fail(`has no current copy on ${this.actor.self.id}`, true))
    if (!table.isFull || !isSource()) return refusal()
    return Stream.flatten(this.batches(since === null ? undefined : Version.mark(since), (changes) => {
      const { held: version } = table
      if (version === undefined || !isSource()) return refusal()
      const frames = Table.split(changes ?? (purpose === "cache" ? [] : [...table.entries.values()]))
      const isSnapshot = changes === undefined
      return Stream.map(Stream.fromIterable(frames, { chunkSize: 1 }), (frame) => ({ ...frame, version, isSnapshot }))
    }))
  }
}
