/** Drives two SWIM state machines by hand, without the Effect runtime, using a fake network and clock.
 *
 * Run: node examples/02-bare-core.ts
 *
 * Expected output (deterministic, because time and randomness are inputs):
 *      3 ms  bob: Joined ada
 *      3 ms  bob: JoinDone contacted 1
 *      4 ms  ada: Joined bob
 *   1001 ms  bob: Updated ada
 *   2000 ms  bob's machine stops
 *   3998 ms  ada: Suspected bob
 *   7998 ms  ada: Failed bob
 *  15000 ms  bob's machine resumes
 *  15003 ms  ada: Joined bob
 *   ada sees ada:alive, bob:alive
 *   bob sees bob:alive, ada:alive
 */
import { Codec, Member, type Message, Packet, Params, Swim } from "shoal"

const packet = Packet.make(Codec.binary)

/** A state machine and its next timer. */
interface Node {
  readonly address: Member.Address
  readonly swim: Swim.Swim
  wakeAt: number
  paused: boolean
}

let now = 0
const nodes: Array<Node> = []
/** Messages in flight. Each takes 1 ms to arrive. */
const inFlight: Array<{ readonly at: number; readonly deliver: () => void }> = []
const transmit = (deliver: () => void) => inFlight.push({ at: now + 1, deliver })

const start = (name: string, port: number, seed: number): Node => {
  const address = { host: "127.0.0.1", port }
  const swim = Swim.make({
    self: { id: Member.id(name), bootId: seed, startedAt: seed, address, meta: new Uint8Array() },
    params: Params.lan,
    seed,
    now,
    sizeOf: packet.sizeOf,
    packetOverhead: packet.overhead
  })
  const node = { address, swim, wakeAt: now, paused: false }
  nodes.push(node)
  return node
}

const at = (to: Member.Address): Node | undefined => nodes.find(({ address }) => Member.sameAddress(address, to))

/** The remote end of each stream, keyed by member name and stream ID. Incoming streams have odd IDs. */
const peers = new Map<string, { readonly node: Node; readonly stream: number }>()
let accepted = -1

const step = (node: Node, input: Swim.Input): void => {
  if (node.paused) return
  const outputs: Array<Swim.Output> = []
  Swim.step(node.swim, input, outputs)
  for (const output of outputs) interpret(node, output)
}

const interpret = (node: Node, output: Swim.Output): void => {
  const name = node.swim.self.id
  switch (output._tag) {
    case "Send": {
      // Encode and decode the messages, as a real network would require.
      const bytes = packet.encode(output.messages)
      return void transmit(() => {
        const to = at(output.to)
        const messages: Array<Message.Message> = []
        if (to === undefined || packet.decode(bytes, messages) !== undefined) return
        step(to, { _tag: "Received", now, from: node.address, messages })
      })
    }
    case "SetTimer": {
      node.wakeAt = output.at
      return
    }
    case "OpenStream": {
      const { stream } = output
      return void transmit(() => {
        const to = at(output.to)
        if (to === undefined || to.paused) return step(node, { _tag: "StreamClosed", now, stream, error: "refused" })
        accepted += 2
        const far = { node: to, stream: accepted }
        peers.set(`${name} ${stream}`, far)
        peers.set(`${to.swim.self.id} ${far.stream}`, { node, stream })
        step(to, { _tag: "StreamOpened", now, stream: far.stream, remote: node.address, initiator: false })
        step(node, { _tag: "StreamOpened", now, stream, remote: to.address, initiator: true })
      })
    }
    case "StreamSend": {
      const peer = peers.get(`${name} ${output.stream}`)
      if (peer === undefined) return
      const { messages } = output
      return void transmit(() => step(peer.node, { _tag: "StreamReceived", now, stream: peer.stream, messages }))
    }
    case "CloseStream": {
      const peer = peers.get(`${name} ${output.stream}`)
      if (peer === undefined) return
      return void transmit(() => step(peer.node, { _tag: "StreamClosed", now, stream: peer.stream }))
    }
    case "Notify": {
      const { event } = output
      const about = "member" in event ? event.member.id : "contacted" in event ? `contacted ${event.contacted}` : ""
      console.log(`${String(Math.round(now)).padStart(6)} ms  ${name}: ${event._tag} ${about}`)
      return
    }
    case "Rejected":
      return console.log(`${name} refused ${output.reason}`)
  }
}

/** Runs packets and timers in time order until `end`. */
const runUntil = (end: number): void => {
  for (;;) {
    const packetAt = inFlight[0]?.at ?? Infinity
    const timerAt = Math.min(...nodes.map(({ paused, wakeAt }) => paused ? Infinity : wakeAt))
    const next = Math.min(packetAt, timerAt)
    if (next > end) break
    now = Math.max(now, next)
    if (packetAt <= timerAt) {
      inFlight.shift()?.deliver()
      continue
    }
    for (const node of nodes) {
      if (node.wakeAt > now || node.paused) continue
      node.wakeAt = Infinity
      step(node, { _tag: "TimerFired", now })
      step(node, { _tag: "Drained", now }) // no packets are pending, so timeouts can take effect
    }
  }
  now = end
}

const ada = start("ada", 7946, 1)
const bob = start("bob", 7947, 2)
step(bob, { _tag: "Command", now, command: { _tag: "Join", seeds: [ada.address] } })
runUntil(1000)
step(ada, { _tag: "Command", now, command: { _tag: "SetMeta", meta: new TextEncoder().encode("hello") } })
runUntil(2000)
console.log(`${String(now).padStart(6)} ms  bob's machine stops`)
bob.paused = true
runUntil(15_000)
console.log(`${String(now).padStart(6)} ms  bob's machine resumes`)
bob.paused = false
runUntil(25_000)
for (const { swim } of nodes) {
  console.log(`${swim.self.id} sees ${Swim.members(swim).map(({ id, status }) => `${id}:${status}`).join(", ")}`)
}
