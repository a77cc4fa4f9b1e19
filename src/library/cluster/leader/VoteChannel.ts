/** Carries lease requests and responses between candidates and voters.
 *
 * Requests travel in batches. A candidate on 0.11.0 opens with a JSON message for each election, so a voter also
 * answers those, in the same format. */
import * as Arr from "effect/Array"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as Broadcast from "../../membership/Broadcast.ts"
import * as Voter from "../../membership/lease/Voter.ts"
import { Membership } from "../../membership/Membership.ts"
import { type MemberId, MemberIdSchema } from "../../swim/Member.ts"
import * as VoteBatch from "./VoteBatch.ts"

const common = {
  election: Schema.String,
  candidate: Schema.Finite,
  at: Schema.Finite,
  fence: Schema.Finite,
  settings: Schema.Finite
}

const Ask = Broadcast.define({
  name: "shoal/leader/ask",
  schema: Schema.Struct({ ...common, wish: Schema.Literals(["look", "hold", "release"]) })
})

const Answer = Broadcast.define({
  name: "shoal/leader/answer",
  schema: Schema.Struct({
    ...common,
    granted: Schema.Boolean,
    holder: Schema.optionalKey(MemberIdSchema),
    left: Schema.Finite,
    /** The voter's boot ID, which tells the candidate to send batches from now on. */
    batches: Schema.Finite
  })
})

const malformed = Schema.decodeUnknownResult(Schema.Never)

const binary = <A>(
  name: string,
  encode: (value: A) => Uint8Array,
  decode: (bytes: Uint8Array) => A | undefined
): Broadcast.Broadcast<A> => ({
  name,
  urgent: false,
  key: () => "",
  invalidates: () => [],
  encode: (value) => Effect.succeed(encode(value)),
  decode: (bytes) => {
    const value = decode(bytes)
    return value === undefined ? malformed(bytes) : Result.succeed(value)
  }
})

const Asks = binary("shoal/leader/asks", VoteBatch.encodeAsks, VoteBatch.decodeAsks)
const Answers = binary("shoal/leader/answers", VoteBatch.encodeAnswers, VoteBatch.decodeAnswers)

/** Roughly the number of entries that fit in a datagram of the default size. A batch that turns out to be too large
 * is split. */
const batchSize = 80
/** The maximum number of unacknowledged requests per voter and election. At the limit, only `release` requests are
 * sent. */
const maxWaiting = 4
const concurrently = { concurrency: "unbounded", discard: true } as const

export interface Options {
  readonly voters: ReadonlyArray<MemberId>
  /** Hash of the voter list and the lease. */
  readonly settings: number
  /** Whether this member currently votes. */
  readonly votes: () => boolean
  readonly onAsk: (ask: Voter.LeaseRequest, from: MemberId) => Voter.LeaseResponse | undefined
  readonly onAnswer: (answer: Voter.LeaseResponse, from: MemberId, hasSameSettings: boolean) => void
}

export interface VoteChannel {
  /** Sends requests to every voter. Completes when each is acknowledged or undeliverable. */
  readonly ask: (requests: ReadonlyArray<Voter.LeaseRequest>) => Effect.Effect<void>
  /** Handles incoming messages until the membership ends. */
  readonly run: Effect.Effect<void>
}

export const make = Effect.fnUntraced(function*(
  { onAnswer, onAsk, settings, voters, votes }: Options
): Effect.fn.Return<VoteChannel, never, Membership | Scope.Scope> {
  const { messages, self, send } = yield* Membership
  const { bootId } = yield* self
  const fork = Effect.forkIn(yield* Effect.scope)
  const sendBatches = <A>(
    to: MemberId,
    kind: Broadcast.Broadcast<VoteBatch.Batch<A>>,
    all: ReadonlyArray<A>,
    size = batchSize
  ): Effect.Effect<void> =>
    Effect.forEach(
      Arr.chunksOf(all, size),
      (entries) =>
        Effect.catch(
          send(to, kind, { settings, entries }),
          ({ _tag }) =>
            _tag === "MessageTooLarge" && entries.length > 1
              ? sendBatches(to, kind, entries, Math.ceil(entries.length / 2))
              : Effect.void
        ),
      concurrently
    )
  const senders = voters.map((voter) => limited((requests) => sendBatches(voter, Asks, requests)))
  const vote = (ask: Voter.LeaseRequest, from: MemberId, theirs: number) => {
    if (!votes()) return undefined
    return theirs === settings ? onAsk(ask, from) : Voter.refuse(ask)
  }
  // Resubscribe if the stream fails because this consumer fell behind.
  const read = <A>(kind: Broadcast.Broadcast<A>, handle: (value: A, from: MemberId) => Effect.Effect<unknown>) =>
    Effect.eventually(Stream.runForEach(messages(kind), ({ origin, value }) => handle(value, origin)))
  return {
    ask: (requests) => Effect.forEach(senders, (sender) => sender(requests), concurrently),
    run: Effect.raceAllFirst([
      read(Ask, ({ election, ...ask }, from) => {
        const answer = vote({ ...ask, election: Voter.electionId(election) }, from, ask.settings)
        if (answer === undefined) return Effect.void
        return fork(Effect.ignore(send(from, Answer, { ...answer, election, settings, batches: bootId })))
      }),
      read(
        Asks,
        (batch, from) =>
          fork(sendBatches(from, Answers, batch.entries.flatMap((ask) => vote(ask, from, batch.settings) ?? [])))
      ),
      read(
        Answers,
        (batch, from) =>
          Effect.sync(() => batch.entries.forEach((answer) => onAnswer(answer, from, batch.settings === settings)))
      )
    ])
  }
})

/** Keeps requests from piling up for a voter that does not acknowledge them. */
const limited = (send: VoteChannel["ask"]): VoteChannel["ask"] => {
  const waiting = new Map<number, number>()
  const count = (requests: ReadonlyArray<Voter.LeaseRequest>, change: number): void => {
    for (const { election } of requests) {
      const total = (waiting.get(election) ?? 0) + change
      if (total > 0) waiting.set(election, total)
      else waiting.delete(election)
    }
  }
  return (requests) =>
    Effect.suspend(() => {
      const allowed = requests.filter(({ election, wish }) =>
        wish === "release" || (waiting.get(election) ?? 0) < maxWaiting
      )
      count(allowed, 1)
      return Effect.ensuring(send(allowed), Effect.sync(() => count(allowed, -1)))
    })
}
