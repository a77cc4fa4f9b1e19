/** Encodes and sends user messages. Broadcasts wait while the core's queue is full. */
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import type * as Schema from "effect/Schema"
import * as Semaphore from "effect/Semaphore"
import { compressionProbe, fits } from "../swim/Direct.ts"
import { copy, isActive, type Member, type MemberId } from "../swim/Member.ts"
import { userLimit } from "../swim/Spread.ts"
import * as Swim from "../swim/Swim.ts"
import * as Compression from "../wire/Compression.ts"
import { type Audience, type Broadcast, MessageTooLarge, Undelivered } from "./Broadcast.ts"
import type { Shell } from "./Shell.ts"

type Failure = MessageTooLarge | Undelivered | Schema.SchemaError

const queueFull = "broadcast-queue-full"
const retries = Schedule.spaced("20 millis")
/** The maximum number of concurrent broadcasts with a `where` filter. They are sent as direct messages, so without a
 * limit they could overflow the send queue for a recipient. */
const maxFiltered = 128
/** The maximum number of broadcasts in the actor's mailbox, which they share with probes. */
const maxOffers = 64

/** Undefined on success, or the reason for the failure. */
type Outcome = Effect.Effect<string | undefined>

const failure = (name: string, bytes: number, refused: string): MessageTooLarge | Undelivered => {
  switch (refused) {
    case "oversized":
    case "oversized-broadcast":
      return new MessageTooLarge({ name, bytes })
    case "left":
    case "unknown-member":
    case "member-gone":
    case "queue-full":
    case "expired":
      return new Undelivered({ name, reason: refused })
    default:
      return new Undelivered({ name, reason: "stopped" })
  }
}

const livePeers = ({ swim }: Shell): ReadonlyArray<Member> =>
  Swim.members(swim).slice(1).filter(({ status }) => isActive(status))

/** Sends to every member and returns the first failure. Ignores members that have failed, left or restarted. */
const fanOut = (members: ReadonlyArray<Member>, send: (member: Member) => Outcome): Outcome =>
  Effect.map(
    Effect.forEach(members, send, { concurrency: 256 }),
    (all) => all.find((refused) => refused !== undefined && refused !== "member-gone" && refused !== "unknown-member")
  )

export class MessageSender {
  private readonly shell: Shell
  /** Keeps broadcasts in order while they wait for queue space. */
  private readonly turn = Semaphore.makeUnsafe(1)
  /** The number of broadcasts that are waiting for queue space. */
  private waiting = 0
  private readonly offers = Semaphore.makeUnsafe(maxOffers)
  private readonly filtered = Semaphore.makeUnsafe(maxFiltered)
  /** The members that are known to support compression, each with the boot ID of the process that confirmed it. */
  private readonly capable = new Map<MemberId, number>()

  constructor(shell: Shell) {
    this.shell = shell
  }

  readonly broadcast = <A>(definition: Broadcast<A>, value: A, audience?: Audience): Effect.Effect<void, Failure> =>
    withPayload(definition, value, (payload) =>
      audience?.where === undefined
        ? this.gossip(definition, value, payload)
        : this.multicast(definition, payload, audience.where))

  readonly send = <A>(to: MemberId, definition: Broadcast<A>, value: A): Effect.Effect<void, Failure> =>
    withPayload(definition, value, (payload) => this.unicast(to, definition, payload))

  private gossip<A>(definition: Broadcast<A>, value: A, payload: Uint8Array): Outcome {
    const { shell } = this
    const { invalidates, key, name, urgent } = definition
    const command = { _tag: "Broadcast", kind: name, key: key(value), urgent, invalidates: invalidates(value) } as const
    const send = (payload: Uint8Array) => this.offer({ ...command, payload })
    if (definition.compress !== true) return send(payload)
    return this.orCompressed(payload, send, () => fanOut(livePeers(shell), ({ id }) => this.negotiate(id)))
  }

  /** Concurrent broadcasts share a turn of the actor. Once the queue is full, they retry one at a time. */
  private offer(command: Swim.Command): Outcome {
    const first = this.shell.ask(command, () => this.waiting > 0 ? queueFull : undefined)
    return this.offers.withPermit(Effect.flatMap(first, (refused) => {
      if (refused !== queueFull) return Effect.succeed(refused)
      const retry = Effect.repeat(this.shell.ask(command), {
        while: (refused) => refused === queueFull,
        schedule: retries
      })
      return Effect.acquireUseRelease(
        Effect.sync(() => this.waiting++),
        () => this.turn.withPermit(retry),
        () => Effect.sync(() => this.waiting--)
      )
    }))
  }

  private multicast<A>(definition: Broadcast<A>, payload: Uint8Array, where: (member: Member) => boolean): Outcome {
    return this.filtered.withPermits(1)(Effect.suspend(() => {
      const members = [Swim.self(this.shell.swim), ...livePeers(this.shell)].filter((member) => where(copy(member)))
      const send = (payload: Uint8Array) =>
        // Check the size first, so that an oversized message reaches no recipient at all.
        members.every((member) => fits(this.shell.swim, member, definition.name, payload))
          ? fanOut(members, ({ id }) => this.direct(id, definition.name, payload))
          : Effect.succeed("oversized")
      if (definition.compress !== true) return send(payload)
      return this.orCompressed(payload, send, () => fanOut(members, ({ id }) => this.negotiate(id)))
    }))
  }

  private unicast<A>(to: MemberId, { compress, name }: Broadcast<A>, payload: Uint8Array): Outcome {
    const send = (payload: Uint8Array) => this.direct(to, name, payload)
    return compress === true ? this.orCompressed(payload, send, () => this.negotiate(to)) : send(payload)
  }

  private direct(to: MemberId, kind: string, payload: Uint8Array): Outcome {
    const { messages, post } = this.shell
    return messages.outcome((token) => post({ _tag: "Command", command: { _tag: "Send", to, token, kind, payload } }))
  }

  /** Sends a payload, and falls back to compressing it if it is too large. */
  private orCompressed(payload: Uint8Array, send: (payload: Uint8Array) => Outcome, negotiate: () => Outcome): Outcome {
    return Effect.gen({ self: this }, function*() {
      const refused = payload.length > userLimit(this.shell.swim) ? "oversized" : yield* send(payload)
      if (refused !== "oversized" && refused !== "oversized-broadcast") return refused
      const packed = Compression.pack(this.shell.compression, payload)
      return packed === undefined ? refused : (yield* negotiate()) ?? (yield* send(packed))
    })
  }

  /** Checks that a member supports compression, and remembers a positive response until the member restarts. */
  private negotiate(id: MemberId): Outcome {
    const { capable, shell: { swim } } = this
    const bootId = Swim.member(swim, id)?.bootId ?? -1
    if (capable.get(id) === bootId) return Effect.undefined
    return Effect.map(this.direct(id, compressionProbe, new Uint8Array(0)), (refused) => {
      if (capable.size >= Swim.params(swim).maxMembers) capable.clear()
      if (refused === undefined) capable.set(id, bootId)
      return refused
    })
  }
}

const withPayload = Effect.fnUntraced(function*<A>(
  definition: Broadcast<A>,
  value: A,
  send: (payload: Uint8Array) => Outcome
): Effect.fn.Return<void, Failure> {
  const payload = yield* definition.encode(value)
  const refused = yield* send(payload)
  if (refused !== undefined) return yield* failure(definition.name, payload.length, refused)
})
