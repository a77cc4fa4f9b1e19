import { expect, it } from "@effect/vitest"
import * as Schema from "effect/Schema"
import { smallBytes } from "../../../src/sdk/kv/Operations.ts"
import * as Wire from "../../../src/sdk/kv/Wire.ts"

const upTo = (maximum: number) => Schema.Int.check(Schema.isBetween({ minimum: 0, maximum }))
const Size = Schema.Union([upTo(40), Schema.Literals([smallBytes, smallBytes + 1])])
const Frames = Schema.Array(Schema.Struct({ id: upTo(2 ** 32 - 1), key: Schema.String, size: Size }))
const Cuts = Schema.Array(upTo(40))

const encode = (frames: typeof Frames.Type): Buffer =>
  Buffer.concat(Wire.encode(
    frames.map(({ id, key, size }) => ({ id, head: JSON.stringify({ key }), value: Buffer.alloc(size, `${id}-`) }))
  ))

/** Skips the values of odd IDs. */
const decode = (bytes: Buffer, cuts: ReadonlyArray<number>): ReadonlyArray<unknown> => {
  const decoder = new Wire.Decoder(2 ** 20)
  const seen: Array<unknown> = []
  let header: ReturnType<Wire.Decoder["readHeader"]>
  let at = 0
  for (const cut of [...cuts, bytes.length]) {
    decoder.push(bytes.subarray(at, at += cut))
    for (; (header ??= decoder.readHeader()) !== undefined; header = undefined) {
      if (header === "malformed") return [...seen, header]
      const value = header.id % 2 === 1 ? decoder.skipValue(header.size) : decoder.readValue(header.size)
      if (value === undefined) break
      seen.push([header.id, header.fields, Buffer.from(value.buffer).toString()])
    }
  }
  return seen
}

it.prop("round-trips frames across any chunk boundaries", [Frames, Cuts], ([frames, cuts]) => {
  expect(decode(encode(frames), cuts))
    .toEqual(frames.map(({ id, key, size }) => [id, { key }, id % 2 === 1 ? "" : "".padEnd(size, `${id}-`)]))
})

it.prop("reads damaged frames alike in any chunks", [Frames, Cuts, upTo(60), upTo(255)], ([frames, cuts, at, byte]) => {
  const bytes = encode(frames)
  bytes[at] = byte
  expect(decode(bytes, cuts)).toEqual(decode(bytes, []))
})
