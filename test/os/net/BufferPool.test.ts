import { expect, it } from "@effect/vitest"
import { BufferPool, disposer } from "../../../src/os/net/BufferPool.ts"

it("reuses a buffer only after it has been released", () => {
  const pool = new BufferPool()
  const first = pool.take(40_000)
  expect(pool.take(40_000).bytes.buffer === first.bytes.buffer).toBe(false)
  first.release?.()
  const { bytes } = pool.take(65_536)
  expect([bytes.buffer === first.bytes.buffer, bytes.length]).toEqual([true, 65_536])
})

it("never gives a buffer to two owners, even if it is released twice", () => {
  const pool = new BufferPool()
  const first = pool.take(40_000)
  first.release?.()
  const second = pool.take(40_000)
  first.release?.()
  expect(pool.take(40_000).bytes.buffer === second.bytes.buffer).toBe(false)
})

it("does not reuse a buffer whose write failed", () => {
  const pool = new BufferPool()
  const first = pool.take(40_000)
  first.release?.(new Error("EPIPE"))
  expect(pool.take(40_000).bytes.buffer === first.bytes.buffer).toBe(false)
})

it("keeps a bounded number of free buffers", () => {
  const pool = new BufferPool()
  const take = () => Array.from({ length: 100 }, () => pool.take(128 * 1024))
  const leases = take()
  for (const { release } of leases) release?.()
  const known = new Set(leases.map(({ bytes }) => bytes.buffer))
  expect(take().filter(({ bytes }) => known.has(bytes.buffer)).length).toBe(32)
})

it("frees only a chunk that fills its buffer", () => {
  const chunk = new Uint8Array(40_000)
  expect(disposer(chunk.subarray(1))).toBeUndefined()
  const release = disposer(chunk)
  release?.(new Error("EPIPE"))
  expect(chunk.length).toBe(40_000)
  release?.()
  release?.()
  expect(chunk.length).toBe(0)
})
