/** Holds an application's value on the master, copies it to the replicas, and takes part in handovers.
 *
 * Each value has a mark that names the write that produced it, so an unchanged value is never sent twice.
 * Invariants: H1 (a write is checked and applied in one synchronous step, so none can follow the final mark). */
import type * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import { ClusterActor } from "../cluster/ClusterActor.ts"
import { NotMaster, PartUnavailable } from "../cluster/ClusterError.ts"
import * as Problems from "../cluster/Problems.ts"
import * as ClusterView from "../cluster/state/ClusterView.ts"
import * as ElectionState from "../cluster/state/ElectionState.ts"
import * as FeatureLevel from "../cluster/state/FeatureLevel.ts"
import * as HandoverDriver from "../cluster/state/HandoverDriver.ts"
import type { Run } from "../swim/Member.ts"

type Actor = ClusterActor["Service"]

interface Options<A, I> {
  readonly schema: Schema.Codec<A, I>
  readonly initial: A
  readonly replicateEvery?: Duration.Input | undefined
}

/** Leaves room for the rest of the RPC frame. */
const maxBytes = 15 * 1024 * 1024
/** A handover message carries at most 16 marks, and one belongs to a node's catalog. */
const maxStates = 15
const maxNameLength = 200
const fetchTimeout = "10 seconds"
/** The mark of a value that this member has neither written nor received. */
const noMark = ""

const encoder = new TextEncoder()
const decoder = new TextDecoder()

const isMaster = (actor: Actor): boolean => actor.peek(({ election }) => ElectionState.isMaster(election))

const summary = (message: string): string => message.replaceAll(/\s+/g, " ").slice(0, 150)

class Holder<A, I> {
  value: A
  mark = noMark
  private writes = 0
  /** Requests for a copy can overlap, so a response is applied only if no later request has completed. */
  private lastRequested = 0
  private lastApplied = 0
  private encoded: { readonly mark: string; readonly bytes: Uint8Array } | undefined
  private readonly json: Schema.Codec<A, string>
  private readonly actor: Actor
  readonly name: string

  constructor(actor: Actor, name: string, { initial, schema }: Options<A, I>) {
    this.actor = actor
    this.name = name
    this.value = initial
    this.json = Schema.fromJsonString(Schema.toCodecJson(schema))
  }

  modify<B>(f: (value: A) => readonly [B, A]): Effect.Effect<B, NotMaster> {
    const { actor } = this
    return Effect.suspend(() => {
      if (!isMaster(actor)) return Effect.fail(new NotMaster({ reign: actor.peek(({ election }) => election.reign) }))
      if (!actor.peek(({ succession }) => HandoverDriver.isOpen(succession))) {
        const resumed = Effect.catch(actor.ask({ _tag: "WriteAsked" }), () => Effect.sleep("10 millis"))
        return Effect.andThen(resumed, this.modify(f))
      }
      const [result, value] = f(this.value)
      this.value = value
      return Effect.succeed(result)
    })
  }

  /** Gives the value a new mark. */
  touch(): void {
    this.mark = `${this.actor.self.bootId}:${++this.writes}`
  }

  readonly encode: Effect.Effect<{ readonly mark: string; readonly bytes: Uint8Array }, PartUnavailable> = Effect
    .suspend(() => {
      const { encoded, mark } = this
      if (encoded?.mark === mark) return Effect.succeed(encoded)
      return Schema.encodeEffect(this.json)(this.value).pipe(
        Effect.mapError(({ message }) => this.fail(`does not match the master's schema: ${summary(message)}`)),
        Effect.map((text) => encoder.encode(text)),
        Effect.filterOrFail((bytes) => bytes.length <= maxBytes, () => this.fail("is larger than 15 MiB")),
        Effect.map((bytes) => this.encoded = { mark, bytes })
      )
    })

  /** Copies the value from `master`. A master that does not have this state yet leaves the local value unchanged. */
  fetch(master: Run): Effect.Effect<void, PartUnavailable> {
    return Effect.gen({ self: this }, function*() {
      const { actor, name } = this
      const meta = actor.peek(({ topology }) => topology.nodes.get(master.id)?.meta)
      if (!FeatureLevel.supports(meta, FeatureLevel.v2)) return
      const request = ++this.lastRequested
      const copy = yield* actor.calls.call(
        master,
        fetchTimeout,
        (client) => client.ClusterPart({ name, mark: this.mark })
      ).pipe(
        Effect.catchTag(
          "Unavailable",
          ({ reason }) => Effect.fail(this.fail(`could not be copied from ${master.id} (${reason})`, true))
        )
      )
      if (copy === null) return
      const value = yield* Effect.mapError(
        Schema.decodeEffect(this.json)(decoder.decode(copy.bytes)),
        ({ message }) => this.fail(`does not match the schema on ${actor.self.id}: ${summary(message)}`)
      )
      if (request < this.lastApplied || isMaster(actor)) return
      this.lastApplied = request
      this.value = value
      this.mark = copy.mark
    })
  }

  fail(problem: string, isTransient = false): PartUnavailable {
    return new PartUnavailable({ detail: `the state "${this.name}" ${problem}`, isTransient })
  }
}

/** Copies the value if this member is a replica. An unreachable master is a matter for the election. */
const replicate = <A, I>(actor: Actor, holder: Holder<A, I>): Effect.Effect<void> =>
  Effect.flatMap(actor.view, (view) => {
    const master = ClusterView.master(view)
    const key = `state/${holder.name}`
    if (view.role !== "replica" || master === undefined) return Problems.resolve(key)
    return Effect.matchEffect(holder.fetch(master), {
      onSuccess: () => Problems.resolve(key),
      onFailure: ({ isTransient, message }) =>
        isTransient ? Effect.void : Problems.report(key, {
          check: "handover",
          message,
          remedy: "Keep the state within its schema and size limit. Until then, this member cannot succeed the master."
        })
    })
  })

export const make = Effect.fnUntraced(function*<A, I>(name: string, options: Options<A, I>) {
  const actor = yield* ClusterActor
  const taken = Object.keys(yield* actor.marks)
  if (taken.includes(name) || taken.length > maxStates || name.length > maxNameLength) {
    return yield* Effect.die(
      new Error(
        `cannot provide the state "${name}": a member can have ${maxStates} states, each provided once under its own short key`
      )
    )
  }
  const holder = new Holder(actor, name, options)
  const mark = Effect.sync(() => holder.mark)
  // The part outlives this layer, because the master role is handed over when the cluster manager's layer closes.
  yield* actor.registerPart({
    name,
    mark,
    close: mark,
    calm: Effect.void,
    heard: () => Effect.void,
    read: (known) => Effect.suspend(() => known === holder.mark ? Effect.succeed(null) : holder.encode),
    load: Effect.fnUntraced(function*({ from, mark }) {
      if (mark !== holder.mark) yield* holder.fetch(from)
      if (mark !== undefined && mark !== holder.mark) return yield* holder.fail("changed during the handover")
    })
  })
  yield* replicate(actor, holder).pipe(
    Effect.andThen(Effect.sleep(options.replicateEvery ?? "1 second")),
    Effect.forever,
    Effect.forkScoped
  )
  const modify = <B>(f: (value: A) => readonly [B, A]): Effect.Effect<B, NotMaster> =>
    holder.modify((value) => {
      const modified = f(value)
      holder.touch()
      return modified
    })
  return {
    get: holder.modify((value) => [value, value]),
    modify,
    update: (f: (value: A) => A) => modify((value) => [undefined, f(value)]),
    copy: Effect.map(
      actor.view,
      ({ role }) =>
        role === "master" || role === "replica" && holder.mark !== noMark ? Option.some(holder.value) : Option.none()
    )
  }
})
