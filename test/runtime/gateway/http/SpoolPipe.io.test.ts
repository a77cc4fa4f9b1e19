import { afterEach, expect, it } from "@effect/vitest"
import { randomBytes } from "node:crypto"
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import { setImmediate as nextTurn } from "node:timers/promises"
import * as Prng from "../../../../src/library/swim/Prng.ts"
import * as BufferPool from "../../../../src/os/net/BufferPool.ts"
import { type Limits, Spool } from "../../../../src/runtime/gateway/http/Spool.ts"
import { SpoolPipe } from "../../../../src/runtime/gateway/http/SpoolPipe.ts"
import { until } from "../Nodes.ts"

const folders: Array<string> = []
afterEach(() => folders.splice(0).forEach((folder) => Fs.rmSync(folder, { recursive: true })))

const small: Limits = { memoryBytes: 100_000, maxMemoryBytes: 50_000, minMemoryBytes: 5000, diskBytes: 400_000 }

const makeSpool = (limits = small) => {
  const directory = Fs.mkdtempSync(Path.join(Os.tmpdir(), "spool-"))
  const causes: Array<string> = []
  folders.push(directory)
  const spool = new Spool({
    directory,
    limits,
    now: () => 0,
    log: ({ fields }) => causes.push(String(fields["cause"]))
  })
  return { causes, directory, spool }
}

/** Sends random bytes through a pipe, with both ends pausing at random. Returns whether they all arrived in order. */
const transfer = async (spool: Spool, random: Prng.Prng, check: () => void): Promise<boolean> => {
  const sent = randomBytes(Prng.below(random, 1_500_000))
  const received: Array<Buffer> = []
  const [readShare, largest] = [Prng.float(random) ** 4 / 4, 2 ** (10 + Prng.below(random, 7))]
  const abortAt = Prng.float(random) < 0.2 ? Prng.below(random, sent.length) : Infinity
  let [at, hasRoom, hasEnded] = [0, true, false]
  const pipe = new SpoolPipe(spool, {
    write: (chunk, release) => {
      received.push(Buffer.from(chunk))
      release?.()
      return Prng.float(random) < 0.3
    },
    end: () => hasEnded = true,
    onRoom: () => hasRoom = true,
    onError: () => expect.unreachable()
  }, 1 + Prng.below(random, 600_000))
  while (!hasEnded && at < abortAt) {
    if (hasRoom && at < sent.length) {
      const { bytes, release } = BufferPool.shared.take(Math.min(sent.length - at, 1 + Prng.below(random, largest)))
      at += sent.copy(bytes, 0, at)
      hasRoom = pipe.write(bytes, release)
    }
    if (at === sent.length) pipe.end()
    const isStuck = at === sent.length || (!hasRoom && !pipe.isSpilling)
    if (isStuck || (hasRoom && Prng.float(random) < readShare)) pipe.resume()
    check()
    await nextTurn()
  }
  pipe.close()
  const whole = Buffer.concat(received)
  return whole.equals(hasEnded ? sent : sent.subarray(0, whole.length))
}

it.each([1, 2, 3])("keeps concurrent bodies intact and within the limits (seed %i)", async (seed) => {
  const { causes, spool } = makeSpool()
  const peak = { memory: 0, disk: 0 }
  const check = () => {
    peak.memory = Math.max(peak.memory, spool.memoryBytes)
    peak.disk = Math.max(peak.disk, spool.diskBytes)
  }
  const results = await Promise.all(
    Array.from({ length: 12 }, (_, at) => transfer(spool, Prng.make(seed * 100 + at), check))
  )
  expect(results).not.toContain(false)
  expect(causes[0]).toMatch(/reached their limit/)
  expect(peak.disk).toBeGreaterThan(small.diskBytes / 4)
  expect(peak.disk).toBeLessThanOrEqual(small.diskBytes)
  expect(peak.memory).toBeLessThan(small.memoryBytes + 12 * (small.minMemoryBytes + 66_000))
  await until(() => spool.diskBytes === 0)
  expect(spool.memoryBytes).toBe(0)
})

it("loses nothing when the disk is full", async () => {
  const { causes, spool } = makeSpool()
  const createFile = spool.createFile.bind(spool)
  spool.createFile = async () => {
    const file = await createFile()
    const writev = file.writev.bind(file)
    let writes = 0
    // As on a real disk, a short write precedes the error.
    return Object.assign(file, {
      writev: (chunks: Array<Uint8Array>, position: number) =>
        ++writes > 2
          ? Promise.reject(new Error("ENOSPC"))
          : writev(writes === 1 ? chunks : chunks.slice(0, 1).map((chunk) => chunk.subarray(0, 100)), position)
    })
  }
  const results = await Promise.all([1, 2, 3, 4].map((seed) => transfer(spool, Prng.make(seed), () => {})))
  expect(results).not.toContain(false)
  expect(causes).toContain("ENOSPC")
})

it("creates files that are private and have no name", async () => {
  const { directory, spool } = makeSpool()
  const file = await spool.createFile()
  const { mode, nlink } = await file.stat()
  await file.close()
  expect([mode & 0o777, nlink, Fs.readdirSync(directory)]).toEqual([0o600, 0, []])
})
