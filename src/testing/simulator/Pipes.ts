/** Ordered, reliable streams for the simulator. Packet loss delays a stream, and a partition stalls it until the
 * protocol times out. PURE. */
import type * as Member from "../../library/swim/Member.ts"
import type * as Swim from "../../library/swim/Swim.ts"
import type { End, SimNode } from "./SimNode.ts"

/** The parts of the simulation that streams depend on. */
export interface World {
  readonly now: number
  readonly find: (address: Member.Address) => SimNode | undefined
  readonly reaches: (from: SimNode, to: SimNode) => boolean
  /** Returns the one-way delay in milliseconds, including retransmissions. */
  readonly carry: (from: SimNode, to: SimNode, bytes: number) => number
  /** Schedules an input for delivery to one end of a stream. */
  readonly later: (at: number, from: SimNode, end: End, input: Swim.Input) => void
}

const dialTimeout = 3000
/** The approximate size of a control segment, in bytes. */
const segment = 40
/** A tiny delay that keeps simultaneous deliveries in order. */
const tick = 1e-6

const end = (node: SimNode, swim: Swim.Swim, stream: number): End => ({
  node,
  swim,
  stream,
  last: 0,
  ended: false,
  broken: false,
  other: undefined
})

const deliver = (world: World, from: End, input: Swim.Input, bytes: number): void => {
  const { other: to } = from
  if (to === undefined) return
  to.last = Math.max(to.last + tick, world.now + world.carry(from.node, to.node, bytes))
  world.later(to.last, from.node, to, input)
}

/** Handles `OpenStream`, responding with `StreamOpened` or, on failure, `StreamClosed`. */
export const dial = (world: World, node: SimNode, swim: Swim.Swim, stream: number, to: Member.Address): void => {
  const near = end(node, swim, stream)
  const target = world.find(to)
  const refuse = (error: "refused" | "timeout", after: number): void => {
    const refused = error === "refused"
    world.later(world.now + after, node, near, { _tag: "StreamClosed", now: 0, stream, error, refused })
  }
  if (target === undefined) return refuse("refused", 0.1)
  if (!world.reaches(node, target) || !world.reaches(target, node)) return refuse("timeout", dialTimeout)
  const there = world.carry(node, target, segment)
  if (!target.up || target.swim === undefined) return refuse("refused", there + world.carry(target, node, segment))
  const far = end(target, target.swim, target.streams)
  target.streams += 2
  near.other = far
  far.other = near
  node.pipes.set(stream, near)
  target.pipes.set(far.stream, far)
  far.last = world.now + there
  near.last = far.last + world.carry(target, node, segment)
  const { address: remote } = node
  world.later(far.last, node, far, { _tag: "StreamOpened", now: 0, stream: far.stream, remote, initiator: false })
  world.later(near.last, target, near, { _tag: "StreamOpened", now: 0, stream, remote: to, initiator: true })
}

const forget = (self: End): void => {
  self.node.pipes.delete(self.stream)
}

/** Handles `StreamSend`, closing the stream once both sides have finished. */
export const send = (
  world: World,
  node: SimNode,
  output: Extract<Swim.Output, { readonly _tag: "StreamSend" }>,
  bytes: number
): void => {
  const near = node.pipes.get(output.stream)
  if (near === undefined || near.ended) return
  const { other: far } = near
  if (far === undefined) return
  if (output.messages.length > 0) {
    node.streamBytes += bytes
    deliver(world, near, { _tag: "StreamReceived", now: 0, stream: far.stream, messages: output.messages }, bytes)
  }
  if (!output.end) return
  near.ended = true
  if (!far.ended) return
  deliver(world, near, { _tag: "StreamClosed", now: 0, stream: far.stream }, segment)
  deliver(world, far, { _tag: "StreamClosed", now: 0, stream: near.stream }, segment)
  forget(near)
  forget(far)
}

/** Handles `CloseStream` by closing both directions. */
export const close = (world: World, node: SimNode, stream: number): void => {
  const near = node.pipes.get(stream)
  if (near === undefined) return
  const { other: far } = near
  forget(near)
  if (far === undefined) return
  forget(far)
  deliver(world, near, { _tag: "StreamClosed", now: 0, stream: far.stream }, segment)
}

/** Resets all streams of a crashed process. */
export const abort = (world: World, node: SimNode): void => {
  for (const near of node.pipes.values()) {
    const { other: far } = near
    if (far === undefined) continue
    forget(far)
    deliver(world, near, { _tag: "StreamClosed", now: 0, stream: far.stream, error: "reset" }, segment)
  }
  node.pipes.clear()
}
