import { expect, it } from "@effect/vitest"
import { randomBytes } from "node:crypto"
import { crc32 } from "node:zlib"
import * as Fakes from "../Fakes.ts"
import * as Nodes from "../Nodes.ts"
import { Wire } from "../Wire.ts"

const upgrades: Array<() => void> = []

/** Responds with the checksum of a body, which it computes only at the end. Echoes WebSocket data. */
const handler: Fakes.Handler = ({ headers }, stream) => {
  if (headers.some(([name]) => name === "upgrade")) {
    stream.onData = (chunk) => stream.write(chunk)
    upgrades.push(() => stream.head(Buffer.from(JSON.stringify({ status: 101, headers: [] }))))
    return
  }
  const chunks: Array<Uint8Array> = []
  stream.onData = (chunk) => {
    chunks.push(Buffer.from(chunk))
    setImmediate(() => stream.consumed(chunk.length))
  }
  stream.onEnd = () => Fakes.reply(stream, `<${crc32(Buffer.concat(chunks))}>`)
}

const start = () => Nodes.start({ handler, functions: [Fakes.manifestOf("sum")] })

const upload = (wire: Wire, size: number): string => {
  const body = randomBytes(size)
  wire.request(["POST /function/sum HTTP/1.1", "Host: a", `Content-Length: ${size}`], body)
  return `<${crc32(body)}>`
}

it("keeps pipelined uploads on several connections apart", async () => {
  await using nodes = await start()
  await Promise.all([1, 2, 3].map(async () => {
    await using wire = new Wire(nodes.first)
    const sums = [900_000, 10, 300_000, 70_000, 0, 600_000].map((size) => upload(wire, size))
    await wire.half().ended
    expect(wire.text.match(/<\d+>/g)).toEqual(sums)
  }))
})

it("keeps the bodies of reused connections apart, before and after they leave the fast path", async () => {
  await using nodes = await start()
  await Promise.all([1, 2, 3].map(async () => {
    await using wire = new Wire(nodes.first)
    for (const size of [9000, 9000, 9000, 9000]) await wire.until(new RegExp(upload(wire, size)))
    const sums = [9000, 900_000, 10, 300_000].map((size) => upload(wire, size))
    await wire.half().ended
    expect(wire.text.match(/<\d+>/g)?.slice(4)).toEqual(sums)
  }))
})

it("keeps the early data of a WebSocket that follows an upload", async () => {
  await using nodes = await start()
  await using wire = new Wire(nodes.first)
  await using other = new Wire(nodes.first)
  await wire.until(new RegExp(upload(wire, 300_000)))
  wire.send("GET /function/sum HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\nearly")
  await expect.poll(() => upgrades.length).toBe(1)
  await other.until(new RegExp(upload(other, 900_000)))
  upgrades.pop()?.()
  await wire.until(/ 101 [^]*\r\n\r\n[^]{5}/)
  expect(await wire.send(" late").until(/ late/)).toMatch(/\r\n\r\nearly late$/)
})
