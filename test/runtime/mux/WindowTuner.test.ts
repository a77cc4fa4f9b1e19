import { assert, describe, it } from "@effect/vitest"
import * as Mux from "../../../src/runtime/mux/Mux.ts"
import { maxWindow, WindowTuner } from "../../../src/runtime/mux/WindowTuner.ts"

const roundTripMs = 100
const chunk = new Uint8Array(64 * 1024)

/** Connects a reader to a server whose responses never end. An old server has no tuner, and announces no window. */
const connect = ({ isOld = false } = {}) => {
  let now = 0
  const tuner = () => Object.assign(new WindowTuner(() => now), { roundTripMs, peerWindow: isOld ? 0 : maxWindow })
  const onBroken = (reason: string) => assert.fail(reason)
  const toServer: Array<Uint8Array> = []
  const client = new Mux.Mux({ role: "client", tuner: tuner(), onBroken, write: (all) => toServer.push(...all) })
  const server: Mux.Mux = new Mux.Mux({
    role: "server",
    ...isOld ? {} : { tuner: tuner() },
    onBroken,
    write: (all) => all.forEach((bytes) => client.receive(bytes)),
    onOpen: (stream) => {
      stream.onWritable = () => {
        while (stream.write(chunk));
      }
      stream.onWritable()
    }
  })
  /** Opens streams, and returns how much arrives on each in the last of 12 rounds. */
  const download = (count: number, everyMs = roundTripMs): ReadonlyArray<number> => {
    const readers = Array.from({ length: count }, () => {
      const reader = { stream: client.open("head") ?? assert.fail(), chunks: Array<number>() }
      reader.stream.onData = ({ length }) => reader.chunks.push(length)
      return reader
    })
    for (let round = 0; round < 12; round++) {
      now += everyMs
      for (const { chunks, stream } of readers) for (const length of chunks.splice(0)) stream.consumed(length)
      for (const bytes of toServer.splice(0)) server.receive(bytes)
    }
    for (const { stream } of readers) stream.cancel()
    return readers.map(({ chunks }) => chunks.reduce((sum, length) => sum + length, 0))
  }
  return download
}

describe("WindowTuner", () => {
  it("grows the window of a fast reader to the limit, and frees it for later streams", () => {
    const download = connect()
    for (let streams = 0; streams < 4; streams++) assert.deepStrictEqual(download(1), [maxWindow])
  })

  it("bounds the total of a connection's windows", () => {
    assert.strictEqual(connect()(8).reduce((sum, bytes) => sum + bytes), 8 * Mux.Window + 2 * maxWindow)
  })

  it("keeps the window of a slow reader", () => {
    assert.deepStrictEqual(connect()(1, 10 * roundTripMs), [Mux.Window])
  })

  it("keeps the window of a peer that accepts no growth", () => {
    assert.deepStrictEqual(connect({ isOld: true })(1), [Mux.Window])
  })
})
