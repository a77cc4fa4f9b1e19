/** Relays streams from one connection to another with reused buffers, which are overwritten as early as allowed. */
import { expect, it } from "@effect/vitest"
import * as Prng from "../../../src/library/swim/Prng.ts"
import type { Lease } from "../../../src/os/net/BufferLease.ts"
import { BufferPool } from "../../../src/os/net/BufferPool.ts"
import * as Mux from "../../../src/runtime/mux/Mux.ts"

class PoisonedPool extends BufferPool {
  released = 0

  override take(length: number): Lease {
    const { bytes, release } = super.take(length)
    const poison = () => {
      this.released++
      bytes.fill(0)
      release?.()
    }
    return { bytes, release: release && poison }
  }
}

/** Like a socket, a link reads its chunks long after they were written. Each step transmits part of one write. */
const connect = (random: Prng.Prng, sides: Record<Mux.Role, Partial<Mux.Options>>) => {
  const makeEnd = (role: Mux.Role) => {
    const writes: Array<{ chunks: Array<Uint8Array>; release: Mux.Release | undefined }> = []
    const write: Mux.Options["write"] = (chunks, release) => writes.push({ chunks: [...chunks], release })
    const mux = new Mux.Mux({ role, write, onBroken: (reason) => expect.unreachable(reason), ...sides[role] })
    return { mux, writes, borrows: sides[role].buffers !== undefined }
  }
  const [client, server] = [makeEnd("client"), makeEnd("server")]
  const transmit = ({ writes }: typeof client, to: typeof client): boolean => {
    const first = writes[0]
    const chunk = first?.chunks.shift()
    if (first === undefined || chunk === undefined) return false
    const read = new Uint8Array(chunk.subarray(0, 1 + Prng.below(random, 100_000)))
    if (read.length < chunk.length) first.chunks.unshift(chunk.subarray(read.length))
    if (first.chunks.length === 0) writes.shift()?.release?.()
    to.mux.receive(read)
    if (to.borrows) read.fill(0)
    return true
  }
  return { client: client.mux, steps: [() => transmit(client, server), () => transmit(server, client)] }
}

it.each([1, 2, 3, 4, 5])("keeps the bytes of relayed streams apart (seed %i)", (seed) => {
  const random = Prng.make(seed)
  const buffers = new PoisonedPool()
  const sizes = Array.from(
    { length: 10 },
    () => Array.from({ length: 24 }, () => 1 + Prng.below(random, 2 ** (10 + Prng.below(random, 9))))
  )
  const respond = (stream: Mux.MuxStream, [id = 0]: Uint8Array) => {
    for (const size of sizes[id] ?? []) stream.write(new Uint8Array(size).fill(id + 1))
    stream.end(Uint8Array.of(id))
  }
  const back = connect(random, { client: { buffers }, server: { onOpen: respond } })
  const relay = (stream: Mux.MuxStream, head: Uint8Array) => {
    const upstream = back.client.open(head) ?? expect.unreachable()
    upstream.onData = (chunk, release) => {
      stream.write(chunk, release)
      upstream.consumed(chunk.length)
    }
    upstream.onEnd = (trailer) => stream.end(trailer)
    stream.onCancel = () => upstream.cancel()
  }
  const front = connect(random, { client: {}, server: { buffers, onOpen: relay } })
  const results = sizes.map((_, id) => {
    const result = { length: 0, isIntact: true, trailer: -1 }
    const stream = front.client.open(Uint8Array.of(id)) ?? expect.unreachable()
    stream.onData = (chunk) => {
      result.length += chunk.length
      result.isIntact &&= Buffer.alloc(chunk.length, id + 1).equals(chunk)
      if (id % 5 === 0) stream.cancel()
      else stream.consumed(chunk.length)
    }
    stream.onEnd = ([trailer = -1]) => result.trailer = trailer
    return result
  })
  // The back connection is faster, so that the relay runs out of credit and has to split chunks.
  const steps = [...front.steps, ...back.steps, ...back.steps, ...back.steps]
  while (steps[Prng.below(random, steps.length)]?.() === true || steps.some((step) => step())) continue
  expect(results).toEqual(sizes.map((chunks, id) =>
    id % 5 === 0
      ? { length: expect.any(Number), isIntact: true, trailer: -1 }
      : { length: chunks.reduce((sum, size) => sum + size), isIntact: true, trailer: id }
  ))
  expect(buffers.released).toBeGreaterThan(10)
})
