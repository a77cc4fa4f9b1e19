/** The calls that change a map. */
import type * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import type { InDoubt, NoMaster, NotMaster } from "../cluster/ClusterError.ts"
import type { Outcome } from "../cluster/StateRpc.ts"
import * as Entries from "./Entries.ts"
import type { Forwarder } from "./Forwarder.ts"
import { InvalidEntry, type MapCodec, type Opened } from "./MapCodec.ts"
import type { StatePart } from "./StatePart.ts"
import { type Update, Updates } from "./Updates.ts"

/** Options for a write to a map. */
export interface WriteOptions {
  /** How long the entry lives. It is measured without the wall clock. */
  readonly ttl?: Duration.Input | undefined
}

type ModifyError = InDoubt | InvalidEntry | NotMaster

const check = (outcome: Outcome): Result.Result<void, InvalidEntry> =>
  outcome._tag === "Rejected" ? Result.fail(new InvalidEntry({ detail: outcome.detail })) : Result.void

export class MapWrites<A> {
  private readonly part: StatePart
  private readonly codec: MapCodec<A>
  private readonly forwarder: Forwarder
  private readonly updates: Updates<A>

  constructor(part: StatePart, codec: MapCodec<A>, forwarder: Forwarder) {
    this.part = part
    this.codec = codec
    this.forwarder = forwarder
    this.updates = new Updates(part.holder, codec, part.reader, forwarder)
  }

  put(key: string, value: Option.Option<A>, options?: WriteOptions): Effect.Effect<void, InvalidEntry | NoMaster> {
    const { codec, forwarder } = this
    return Effect.suspend(() =>
      Effect.fromResult(Result.all({ ttl: codec.encodeTtl(key, options?.ttl), text: codec.encode(key, value) })).pipe(
        Effect.flatMap((write) => forwarder.send({ key: JSON.stringify(key), ...write })),
        Effect.flatMap((outcome) => Effect.fromResult(check(outcome)))
      )
    )
  }

  /** Runs `f` exactly once. */
  modify<B>(
    key: string,
    f: (value: Option.Option<A>) => readonly [B, Option.Option<A>]
  ): Effect.Effect<B, ModifyError> {
    const { codec, part: { holder, master, writer } } = this
    const stored = JSON.stringify(key)
    const current = () => Entries.textAt(writer.get(stored), holder.now())
    const attempt = (text: string | null, { keep, value }: Opened<A>): Effect.Effect<B, ModifyError> =>
      master.whenOpen((): Effect.Effect<B, ModifyError> => {
        const latest = current()
        if (latest !== text) return Effect.flatMap(codec.open(key, latest), (opened) => attempt(latest, opened))
        const [result, next] = f(value)
        return Effect.fromResult(Result.flatMap(codec.encode(key, next, keep), (encoded) => {
          const entry = writer.get(stored)
          const ttl = text === null || entry === undefined ? undefined : Entries.ttlAt(entry, holder.now())
          return Result.map(check(master.write(holder.actor.self, { key: stored, text: encoded, ttl })), () => result)
        }))
      }).pipe(Effect.catchTag("PartUnavailable", () => master.notMaster()))
    return attempt(null, { value: Option.none(), keep: undefined })
  }

  update(
    key: string,
    f: (value: Option.Option<A>) => Option.Option<A>,
    { ttl }: WriteOptions = {}
  ): Effect.Effect<Option.Option<A>, InvalidEntry | NoMaster> {
    const run: Update<A, Effect.Effect<Option.Option<A>>>["run"] = (entry) => {
      const returned = Result.try(() => f(Option.map(entry, ({ value }) => value)))
      // Programs throw to abort an update, and catch the defect.
      if (Result.isFailure(returned)) return [Effect.die(returned.failure), { _tag: "Keep" }]
      const next = returned.success
      if (!Option.isOption(next)) throw new TypeError("it must return an `Option`")
      return [Effect.succeed(next), Option.isSome(next) ? { _tag: "Set", value: next.value, ttl } : { _tag: "Remove" }]
    }
    return Effect.andThen(
      Effect.fromResult(this.codec.encodeTtl(key, ttl)),
      Effect.flatten(this.updates.submit(key, { run, readsTtl: false }))
    )
  }

  transact<B>(key: string, run: Update<A, B>["run"]): Effect.Effect<B, InvalidEntry | NoMaster> {
    return this.updates.submit(key, { run, readsTtl: true })
  }
}
