/** Feeds mailbox messages to the SWIM core and collects its outputs.
 *
 * A turn processes one batch of messages on a single fiber. The actor only records what the core asked for: datagrams
 * to send, streams to open, events to log and the next timer deadline. `Loops` performs these actions when the turn
 * ends. Invariants: M5 (queues and tables are bounded), M6 (no datagram exceeds its budget). */
import type { NonEmptyReadonlyArray } from "effect/Array"
import * as Judge from "../swim/Judge.ts"
import { type Address, sameBytes } from "../swim/Member.ts"
import type { Message } from "../swim/Message.ts"
import * as Swim from "../swim/Swim.ts"
import type { Packet } from "../wire/Packet.ts"
import type { Counters } from "./Metrics.ts"
import type { StreamInput, Streams } from "./Streams.ts"
import type { Traffic } from "./Traffic.ts"
import type { Incoming, Outgoing } from "./Transport.ts"

export type Mail =
  | { readonly _tag: "Datagrams"; readonly batch: NonEmptyReadonlyArray<Incoming> }
  /** `answer` is called synchronously with the rejection reason, or undefined if the core accepted the command. */
  | {
    readonly _tag: "Command"
    readonly command: Swim.Command
    readonly veto?: (() => string | undefined) | undefined
    readonly answer?: (refused: string | undefined) => void
  }
  | { readonly _tag: "Wake" }
  | StreamInput

const maxRoundTrips = 16
/** The maximum number of outstanding pings tracked for round-trip times. */
const maxTrackedPings = 256
/** The maximum number of rejected datagrams to log per turn. */
const maxLoggedRejections = 16
/** The rejections of the core that an operator has to act on. */
const loggedReasons = new Set(["start-in-the-future", "name-in-use"])

export class Actor {
  readonly swim: Swim.Swim
  /** Datagrams to send when the turn ends. */
  datagrams: Array<Outgoing> = []
  /** Streams to open when the turn ends. */
  dials: Array<{ readonly stream: number; readonly to: Address }> = []
  /** Events to log when the turn ends. Subscribers have already received them. */
  events: Array<Swim.Event> = []
  /** Rejected datagrams to log when the turn ends. */
  refused: Array<{ readonly reason: string; readonly from: Address }> = []
  /** When the core's timer is next due, in monotonic milliseconds. The initial value is in the past, so that the
   * first turn starts the core. */
  timerAt = -Infinity
  private readonly out: Array<Swim.Output> = []
  /** Why the core rejected the current command. */
  private refusal: string | undefined = undefined
  private readonly pings = new Map<number, number>()
  private readonly packet: Packet
  private readonly streams: Streams
  private readonly counters: Counters
  private readonly traffic: Traffic
  private readonly publish: (event: Swim.Event) => void

  constructor(options: {
    readonly swim: Swim.Swim
    readonly packet: Packet
    readonly streams: Streams
    readonly counters: Counters
    readonly traffic: Traffic
    /** Called synchronously during the step that produced the event, so that events and snapshots stay in order. */
    readonly publish: (event: Swim.Event) => void
  }) {
    this.swim = options.swim
    this.packet = options.packet
    this.streams = options.streams
    this.counters = options.counters
    this.traffic = options.traffic
    this.publish = options.publish
  }

  /** Processes a batch of mailbox messages and returns the number of datagrams in it. */
  take(mails: ReadonlyArray<Mail>, now: number): number {
    let datagrams = 0
    for (const mail of mails) {
      switch (mail._tag) {
        case "Datagrams": {
          for (const datagram of mail.batch) this.receive(datagram, now)
          datagrams += mail.batch.length
          break
        }
        case "Command": {
          this.refusal = mail.veto?.()
          const { meta } = Swim.self(this.swim)
          if (this.refusal === undefined) this.step({ _tag: "Command", now, command: mail.command })
          const member = Swim.self(this.swim)
          if (!sameBytes(meta, member.meta)) this.publish({ _tag: "Updated", member }) // the core omits local changes
          mail.answer?.(this.refusal)
          break
        }
        case "StreamClosed": {
          this.step({ ...mail, now })
          this.streams.close(mail.stream)
          break
        }
        case "StreamOpened":
        case "StreamReceived": {
          this.step({ ...mail, now })
          break
        }
        case "Wake":
          break
      }
    }
    return datagrams
  }

  /** Fires the core's timer if it is due, and returns whether it fired. */
  fire(now: number): boolean {
    if (now < this.timerAt) return false
    this.timerAt = Infinity
    this.step({ _tag: "TimerFired", now })
    return true
  }

  /** Whether the core waits for `drained` before it acts on a timeout or resumes after a pause. */
  awaitsDrain(): boolean {
    return this.swim.pause !== undefined || Judge.hasPendingVerdicts(this.swim)
  }

  /** Tells the core that everything received so far has been processed. */
  drained(now: number): void {
    this.step({ _tag: "Drained", now })
  }

  /** Records when a ping was sent, for the round-trip metric. */
  private recordPing(seq: number, now: number): void {
    if (this.pings.size >= maxTrackedPings) this.pings.clear()
    this.pings.set(seq, now)
  }

  private recordAck(seq: number, now: number): void {
    const sentAt = this.pings.get(seq)
    if (sentAt === undefined) return
    this.pings.delete(seq)
    const { roundTrips } = this.counters
    if (roundTrips.push(now - sentAt) > maxRoundTrips) roundTrips.shift()
    this.counters.onRoundTrip(now - sentAt)
  }

  private receive(datagram: Incoming, now: number): void {
    const { counters } = this
    counters.datagramsIn++
    counters.bytesIn += datagram.payload.length
    const messages: Array<Message> = []
    const refused = this.packet.decode(datagram.payload, messages)
    if (refused !== undefined) {
      counters.reject(refused)
      if (this.refused.length < maxLoggedRejections) this.refused.push({ reason: refused, from: datagram.from })
    }
    for (const message of messages) if (message._tag === "Ack") this.recordAck(message.seq, now)
    if (messages.length > 0) this.step({ _tag: "Received", now, from: datagram.from, messages })
  }

  private step(input: Swim.Input): void {
    const { out, traffic } = this
    traffic.onInput(input)
    Swim.step(this.swim, input, out)
    for (const output of out) {
      traffic.onOutput(output)
      this.interpret(output, input.now)
    }
    out.length = 0
  }

  private interpret(output: Swim.Output, now: number): void {
    switch (output._tag) {
      case "Send": {
        const payload = this.packet.encode(output.messages)
        this.counters.datagramsOut++
        this.counters.bytesOut += payload.length
        this.datagrams.push({ payload, to: output.to })
        for (const message of output.messages) if (message._tag === "Ping") this.recordPing(message.seq, now)
        return
      }
      case "SetTimer": {
        this.timerAt = output.at
        return
      }
      case "OpenStream": {
        this.dials.push({ stream: output.stream, to: output.to })
        return
      }
      case "StreamSend":
        return this.streams.send(output.stream, output.messages, output.end)
      case "CloseStream":
        return this.streams.close(output.stream)
      case "Rejected": {
        if (output.from === undefined) this.refusal = output.reason
        else if (loggedReasons.has(output.reason) && this.refused.length < maxLoggedRejections) {
          this.refused.push({ reason: output.reason, from: output.from })
        }
        return this.counters.reject(output.reason)
      }
      case "Notify": {
        this.publish(output.event)
        if (!isMessage(output.event)) this.events.push(output.event)
        return
      }
    }
  }
}

/** User messages do not change membership state, so they are not logged. */
const isMessage = ({ _tag }: Swim.Event): boolean => _tag === "Delivered" || _tag === "Received" || _tag === "Sent"
