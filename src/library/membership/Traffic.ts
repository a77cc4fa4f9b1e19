/** Lets applications observe a member's decoded protocol messages. A slow reader loses the oldest messages, and
 * nothing is copied if there are no readers. */
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import * as Stream from "effect/Stream"
import type { Address } from "../swim/Member.ts"
import type { Message } from "../swim/Message.ts"
import type * as Swim from "../swim/Swim.ts"

/** The messages in one datagram or stream chunk. */
export interface Exchanged {
  readonly direction: "sent" | "received"
  /** The remote address. */
  readonly peer: Address
  readonly over: "datagram" | "stream"
  readonly messages: ReadonlyArray<Message>
}

const capacity = 4096

export class Traffic {
  private readonly readers = new Set<Queue.Queue<Exchanged>>()
  /** The remote address of each open stream. */
  private readonly streams = new Map<number, Address>()

  onInput(input: Swim.Input): void {
    if (input._tag === "StreamOpened") this.streams.set(input.stream, input.remote)
    if (this.readers.size > 0) {
      if (input._tag === "Received") this.publish("received", "datagram", input.from, input.messages)
      if (input._tag === "StreamReceived") this.onStream("received", input.stream, input.messages)
    }
    if (input._tag === "StreamClosed") this.streams.delete(input.stream)
  }

  onOutput(output: Swim.Output): void {
    if (this.readers.size === 0) return
    if (output._tag === "Send") this.publish("sent", "datagram", output.to, output.messages)
    if (output._tag === "StreamSend") this.onStream("sent", output.stream, output.messages)
  }

  private onStream(direction: Exchanged["direction"], stream: number, messages: ReadonlyArray<Message>): void {
    const peer = this.streams.get(stream)
    if (peer !== undefined && messages.length > 0) this.publish(direction, "stream", peer, messages)
  }

  private publish(
    direction: Exchanged["direction"],
    over: Exchanged["over"],
    peer: Address,
    messages: ReadonlyArray<Message>
  ): void {
    for (const reader of this.readers) {
      Queue.offerUnsafe(reader, structuredClone({ direction, over, peer, messages })) // readers may mutate their copy
    }
  }

  readonly stream: Stream.Stream<Exchanged> = Stream.unwrap(
    Effect.gen({ self: this }, function*() {
      const queue = yield* Queue.sliding<Exchanged>(capacity)
      yield* Effect.acquireRelease(
        Effect.sync(() => this.readers.add(queue)),
        () => Effect.sync(() => this.readers.delete(queue))
      )
      return Stream.fromQueue(queue)
    })
  )
}
