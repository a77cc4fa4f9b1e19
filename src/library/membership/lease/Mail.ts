/** Sends the entries of all leases in one message for each member. */
import * as Arr from "effect/Array"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import type { Member, MemberId, Run } from "../../swim/Member.ts"
import type * as Broadcast from "../Broadcast.ts"
import type { Change } from "../Changes.ts"
import type { MessageSender } from "../MessageSender.ts"
import { type Entry, Note } from "./Note.ts"

/** The part of `Membership` that leases use. */
export interface Link extends Pick<MessageSender, "broadcast" | "send"> {
  readonly self: Effect.Effect<Member>
  readonly members: Effect.Effect<ReadonlyArray<Member>>
  readonly changes: Stream.Stream<Change>
  readonly ready: Effect.Effect<void>
  readonly messages: <A>(kind: Broadcast.Broadcast<A>) => Stream.Stream<Broadcast.Message<A>, Broadcast.SlowReader>
}

interface Handlers {
  readonly receive: (from: Run, entry: Entry) => void
  readonly onDelivered: (to: MemberId, asks: ReadonlyArray<Entry>) => void
}

/** About as many entries as fit in a datagram. A message that turns out to be too large is split. */
const batchSize = 4
/** Beyond this many unacknowledged requests for one lease, a member is sent only releases. */
const maxWaiting = 4

const isRepeated = (entry: Entry): boolean => entry._tag === "Ask" && entry.wish !== "release"

export class Mail {
  readonly #self: Run
  readonly #link: Link
  readonly #handlers: Handlers
  readonly #outgoing = new Map<MemberId, Array<Entry>>()
  /** By member and lease. */
  readonly #waiting = new Map<string, number>()

  constructor(self: Run, link: Link, handlers: Handlers) {
    this.#self = self
    this.#link = link
    this.#handlers = handlers
  }

  /** An entry for this member arrives at once. The others wait for `take`. */
  post(to: MemberId, entry: Entry): void {
    if (to === this.#self.id) return this.#handlers.receive(this.#self, entry)
    if (isRepeated(entry) && (this.#waiting.get(`${entry.election} ${to}`) ?? 0) >= maxWaiting) return

    this.#count(to, [entry], 1)
    this.#outgoing.set(to, [...this.#outgoing.get(to) ?? [], entry])
  }

  #count(to: MemberId, entries: ReadonlyArray<Entry>, change: number): void {
    for (const { election } of entries.filter(isRepeated)) {
      const key = `${election} ${to}`
      const count = (this.#waiting.get(key) ?? 0) + change
      if (count > 0) this.#waiting.set(key, count)
      else this.#waiting.delete(key)
    }
  }

  /** A candidate repeats its requests, and a lease expires without its release, so a failure needs no handling. */
  #send(to: MemberId, all: ReadonlyArray<Entry>, size: number): Effect.Effect<void> {
    const sendOne = (entries: ReadonlyArray<Entry>): Effect.Effect<void> =>
      Effect.matchEffect(this.#link.send(to, Note, { bootId: this.#self.bootId, entries }), {
        onSuccess: () => Effect.sync(() => this.#handlers.onDelivered(to, entries.filter(isRepeated))),
        onFailure: ({ _tag }) => _tag === "MessageTooLarge" && size > 1 ? this.#send(to, entries, 1) : Effect.void
      })
    return Effect.forEach(Arr.chunksOf(all, size), sendOne, { concurrency: "unbounded", discard: true })
  }

  /** Returns the deliveries to start. */
  take(): ReadonlyArray<Effect.Effect<void>> {
    const deliveries = [...this.#outgoing].map(([to, entries]) =>
      Effect.ensuring(this.#send(to, entries, batchSize), Effect.sync(() => this.#count(to, entries, -1)))
    )
    this.#outgoing.clear()
    return deliveries
  }

  /** Subscribes again if it falls behind. */
  readonly read: Effect.Effect<void> = Effect.eventually(
    Effect.suspend(() =>
      Stream.runForEach(
        this.#link.messages(Note),
        ({ origin, value: { bootId, entries } }) =>
          Effect.sync(() => entries.forEach((entry) => this.#handlers.receive({ id: origin, bootId }, entry)))
      )
    )
  )
}
