import { expect, it } from "@effect/vitest"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as BulkJson from "../../../src/sdk/kv/BulkJson.ts"
import { KvError } from "../../../src/sdk/kv/KvError.ts"

const upTo = (maximum: number) => Schema.Int.check(Schema.isBetween({ minimum: 0, maximum }))
const Text = Schema.Array(Schema.Literals(["a", "é", "🐟", "\"", "\\", "{", "}", "]", ",", "\n", "\0", "\ufeff"]))
const Samples = Schema.Array(Schema.Struct({ key: Text, value: Schema.Union([Text, Schema.Uint8Array]), at: upTo(3) }))
const Cuts = Schema.Array(upTo(40))

const toEntries = (samples: typeof Samples.Type): ReadonlyArray<BulkJson.Entry> =>
  samples.map(({ at, key, value }) => ({
    key: `k${key.join("")}`,
    value: value instanceof Uint8Array ? Buffer.from(value) : Buffer.from(value.join("")),
    ...at > 0 && { expiresAt: 1_800_000_000_000 + at, metadata: `{"id":9007199254740993,"k":${JSON.stringify(key)}}` }
  }))

const encode = (entries: ReadonlyArray<BulkJson.Entry>): Buffer =>
  Buffer.from(`[${entries.map((entry) => [...BulkJson.encode(entry)].join("")).join(",\n")}]`)

const decode = (bytes: Uint8Array, cuts: ReadonlyArray<number> = []) => {
  const decoder = new BulkJson.Decoder()
  let at = 0
  const entries = [...cuts, bytes.length].flatMap((cut) => decoder.push(bytes.subarray(at, at += cut)))
  decoder.end()
  return entries
}

it.prop("round-trips entries in any encoding, across any chunk boundaries", [Samples, Cuts], ([samples, cuts]) => {
  const entries = toEntries(samples)
  const windows = `\ufeff${encode(entries).toString().replaceAll("\n", "\r\n")}\r\n`
  const wide = () => Buffer.from(windows, "utf16le")
  for (const bytes of [encode(entries), Buffer.from(windows), wide(), wide().swap16()]) {
    expect(decode(bytes, cuts)).toEqual(entries)
  }
})

it.prop("rejects a truncated file", [Samples, upTo(10_000)], ([samples, at]) => {
  const bytes = encode(toEntries(samples))
  expect(() => decode(bytes.subarray(0, at % bytes.length))).toThrow(/truncated|empty/)
})

it.prop("rejects a damaged file, or agrees with JSON.parse", [Samples, Cuts, upTo(10_000)], ([samples, cuts, at]) => {
  for (const byte of Buffer.from("\"\\{}[],: \n0a\0\xff", "latin1")) {
    const bytes = encode(toEntries(samples))
    bytes[at % bytes.length] = byte
    const result = Result.try(() => decode(bytes, cuts))
    if (Result.isFailure(result)) expect(result.failure).toBeInstanceOf(KvError)
    else {
      const parsed: ReadonlyArray<{ key: string; value: string; base64: boolean }> = JSON.parse(bytes.toString())
      expect(result.success.map(({ key, value }) => [key, value]))
        .toEqual(parsed.map(({ base64, key, value }) => [key, Buffer.from(value, base64 ? "base64" : "utf8")]))
    }
  }
})

it("keeps a character that straddles two pieces of a large value", () => {
  const text = `a${"🐟".repeat(30_000)}`
  expect(JSON.parse(encode([{ key: "k", value: Buffer.from(text) }]).toString())[0].value).toBe(text)
})

it.each([
  [`{"key":"a","value":hunter2}`, "not valid JSON"],
  [`{"key":"a","value":{"hunter2":1}}`, "must both be strings"],
  [`{"key":"a","value":"hunter2!","base64":true}`, "not valid base64"],
  [`{"key":"a","value":"hunter2","expirationTtl":60}`, "unknown field"],
  [`{"key":"a","value":"hunter2","expiration":1800000000000}`, "in seconds"],
  [`{"key":"a","value":"hunter2","expiration_ttl":"60"}`, "without quotes"],
  [`{"key":"a","value":"hunter2"},`, "remove the comma"],
  [`{"key":"","value":"hunter2"}`, "must not be empty"]
])("locates the problem in %s without quoting it", (entry, problem) => {
  expect(() => decode(Buffer.from(`[\n{"key":"b","value":""},\n${entry}]`)))
    .toThrow(new RegExp(`^(?!.*hunter2)line 3, entry 2: .*${problem}`))
})
