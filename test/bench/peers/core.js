/** Measures the state machine with its codec, without sockets: `node --expose-gc core.js`. Prints one JSON object of figures. */
import process from "node:process"

import * as Core from "../../../src/library/swim/Core.ts"
import * as Member from "../../../src/library/swim/Member.ts"
import * as Params from "../../../src/library/swim/Params.ts"
import * as Swim from "../../../src/library/swim/Swim.ts"
import * as Codec from "../../../src/library/wire/Codec.ts"
import * as Packet from "../../../src/library/wire/Packet.ts"

const budget = 1400
const [warm, timed] = [200_000, 150_000] // microseconds of processor time
const sizes = [100, 1000, 10_000]
const meta = new TextEncoder().encode(`{"release":"1.0.0","zone":"a"}`)

const address = (i) => ({ host: `10.${i >> 16}.${(i >> 8) & 255}.${i & 255}`, port: 7946 })
const identity = (i) => ({
  id: Member.id(`member-${i}`),
  bootId: 2 ** 47 + i,
  startedAt: 1_700_000_000_000 + i,
  address: address(i),
  meta
})
const cpu = () => {
  const { system, user } = process.cpuUsage()
  return system + user
}

class Machine {
  wire = Packet.make(Codec.binary)
  sender = Packet.make(Codec.binary) // another process, with what it remembers
  out = []
  cursor = 0
  updates = 0
  answers = 0
  sent = 0

  constructor(size) {
    this.size = size
    this.incarnations = new Uint32Array(size + 1)
    const { overhead: packetOverhead, sizeOf } = this.wire
    this.swim = Swim.make({ self: identity(0), params: Params.lan, seed: 1, now: 0, sizeOf, packetOverhead })
    this.learn()
    if (Core.clusterSize(this.swim) !== size + 1) throw new Error("members are missing")
  }

  ping() {
    const { bootId, id } = identity(1)
    return { _tag: "Ping", seq: 1, target: identity(0).id, from: id, bootId, digest: Core.digest(this.swim) }
  }

  /** A ping and as many updates as fit. */
  full(fresh) {
    const messages = [this.ping()]
    let size = this.sender.overhead + this.sender.sizeOf(messages[0])
    while (true) {
      const next = (this.cursor + 37) % this.size
      const incarnation = this.incarnations[next + 1] + (fresh ? 1 : 0)
      const message = { _tag: "Alive", ...identity(next + 1), incarnation }
      size += this.sender.sizeOf(message)
      if (size > budget) break
      messages.push(message)
      this.cursor = next
      this.incarnations[next + 1] = incarnation
    }
    this.updates = messages.length - 1
    return this.sender.encode(messages)
  }

  batch(fresh) {
    const packets = [this.full(fresh)]
    while (packets.length < Math.min(40, Math.floor(this.size / this.updates))) packets.push(this.full(fresh))
    return packets
  }

  pings(count) {
    return Array.from({ length: count }, () => this.sender.encode([this.ping()]))
  }

  /** Handles packets with the clock frozen, so no timers fire. */
  handle(packets) {
    const from = address(1)
    const begun = cpu()
    for (const packet of packets) {
      const messages = []
      if (this.wire.decode(packet, messages) !== undefined) throw new Error("a packet was refused")
      Swim.step(this.swim, { _tag: "Received", now: 0, from, messages }, this.out)
      for (const output of this.out) {
        if (output._tag !== "Send") continue
        this.answers++
        this.sent += this.wire.encode(output.messages).length
      }
      this.out.length = 0
    }
    return cpu() - begun
  }

  /** Delivers an update about every member. */
  learn() {
    for (let told = 0; told < this.size;) {
      const packets = this.batch(true)
      this.handle(packets)
      told += packets.length * this.updates
    }
  }

  /** Empties the broadcast queue. */
  drain() {
    do {
      this.sent = 0
      this.handle(this.pings(500))
    } while (this.sent > 100 * 500)
  }

  /** Returns packets per second. Every packet must get a response. */
  rate(prepare, share = 1) {
    let [count, spent, warming] = [0, 0, true]
    while (true) {
      const packets = prepare()
      this.answers = 0
      spent += this.handle(packets)
      if (this.answers !== packets.length) throw new Error("unanswered")
      count += packets.length
      if (warming && spent > warm * share) [count, spent, warming] = [0, 0, false]
      else if (!warming && spent > timed * share) return count / spent * 1e6
    }
  }
}

const heap = () => {
  globalThis.gc()
  globalThis.gc()
  const { arrayBuffers, heapUsed } = process.memoryUsage()
  return heapUsed + arrayBuffers
}

const figures = {}
{
  // Warm up the JIT before measuring.
  const m = new Machine(1000)
  m.drain()
  for (const prepare of [() => m.pings(500), () => m.batch(false), () => m.batch(true)]) m.rate(prepare, 3)
}
for (const size of sizes) {
  const before = heap()
  const m = new Machine(size)
  m.drain()
  figures[`memory ${size}`] = (heap() - before) / size
  figures[`pings ${size}`] = m.rate(() => m.pings(500))
  const known = m.rate(() => m.batch(false))
  m.learn()
  m.learn()
  const fresh = m.rate(() => m.batch(true))
  figures[`known ${size}`] = known
  figures[`known updates ${size}`] = known * m.updates
  figures[`new ${size}`] = fresh
  figures[`new updates ${size}`] = fresh * m.updates
  if (size !== 1000) continue
  figures.filled = m.rate(() => {
    m.learn()
    return m.pings(200)
  }, 0.1) // learning takes longer than what is measured
  const bytes = m.full(false).length - m.sender.encode([m.ping()]).length
  figures["updates per packet"] = m.updates
  figures["bytes per update"] = bytes / m.updates
}
console.log(JSON.stringify(figures))
