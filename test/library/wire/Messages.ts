/** Generates seeded, valid messages for round-trip and mutation tests. */
import * as Member from "../../../src/library/swim/Member.ts"
import type * as Message from "../../../src/library/swim/Message.ts"
import * as Prng from "../../../src/library/swim/Prng.ts"

const tags: ReadonlyArray<Message.Message["_tag"]> = [
  "Ping",
  "PingReq",
  "Ack",
  "Nack",
  "Alive",
  "Suspect",
  "Dead",
  "Left",
  "LeftAck",
  "Ask",
  "Who",
  "Item",
  "Broadcast",
  "SyncDigest",
  "SyncBuckets",
  "SyncWant",
  "State",
  "SyncEnd",
  "Skip",
  "Want",
  "Have",
  "Direct",
  "DirectAck"
]

const letters = "abcdefghijklmnopqrstuvwxyz0123456789-.äß漢"

/** A process that generated messages can refer to. */
export interface Run {
  readonly id: Member.MemberId
  readonly bootId: number
}

/** If `runs` is given, about half of the names and boot IDs come from it. */
export const make = (random: Prng.Prng, runs: ReadonlyArray<Run> = []): Message.Message => {
  const whole = (max: number): number => Math.floor(Prng.float(random) * max)
  const text = (max: number): string => {
    let out = ""
    for (let length = 1 + whole(max - 1); length > 0; length--) out += letters[whole(letters.length)] ?? "a"
    return out
  }
  const bytes = (max: number): Uint8Array => Uint8Array.from({ length: whole(max + 1) }, () => whole(256))
  const run = (): Run => runs[whole(2 * runs.length)] ?? { id: Member.id(text(40)), bootId: whole(2 ** 48) }
  // Make every magnitude equally likely.
  const number = (): number => whole(2 ** whole(49))
  const { bootId, id } = run()
  const { bootId: fromBoot, id: from } = run()
  const incarnation = whole(2 ** (1 + whole(51)))
  const seq = whole(2 ** 32)
  const address = { host: `10.${whole(256)}.${whole(256)}.${whole(256)}`, port: 1 + whole(65_535) }
  const identity = { id, bootId, startedAt: whole(2 ** 45), address, incarnation, meta: bytes(512) }
  const lane = { origin: id, bootId, lane: whole(2) }
  const _tag = tags[whole(tags.length)] ?? "Who"
  switch (_tag) {
    case "Ping":
      return { _tag, seq, target: id, from, bootId: fromBoot, digest: whole(2 ** 32) }
    case "PingReq":
      return { _tag, seq, target: id, address, from, left: whole(10_000) }
    case "Ack":
      return { _tag, seq, digest: whole(2 ** 32) }
    case "Nack":
      return { _tag, seq }
    case "Alive":
      return { _tag, ...identity }
    case "State": {
      const status = Member.statusOf(whole(4))
      const state = { _tag, ...identity, status, age: whole(2 ** 40) } as const
      return status === "suspect" ? { ...state, from } : state
    }
    case "Suspect":
    case "Dead":
    case "Ask":
      return { _tag, id, bootId, incarnation, from }
    case "Left":
      return { _tag, own: whole(2) === 1, id, bootId, incarnation }
    case "LeftAck":
      return { _tag, bootId, from }
    case "Who":
    case "SyncEnd":
      return { _tag }
    case "Item":
      return { _tag, key: text(30), value: bytes(96) }
    case "Broadcast": {
      const optional = whole(2) === 1 && { age: number(), toAll: whole(2) === 1 }
      return { _tag, ...lane, seq: number(), kind: text(20), key: text(20), payload: bytes(300), ...optional }
    }
    case "Skip": {
      const first = number()
      return { _tag, ...lane, seq: first, until: first + 1 + whole(100) }
    }
    case "Want":
      return { _tag, ...lane, from, low: number(), have: bytes(128) }
    case "Have": {
      const optional = whole(2) === 1 && { next: number(), startedAt: whole(2 ** 44) }
      return { _tag, ...lane, from, low: number(), head: number(), ...optional }
    }
    case "Direct": {
      const base = number()
      const direct = { _tag, from, bootId: fromBoot, to: id, toBoot: bootId, base, seq: base + whole(100) }
      return { ...direct, kind: text(20), payload: bytes(300), ...(whole(2) === 1 && { relay: true }) }
    }
    case "DirectAck":
      return { _tag, from, bootId, seq: number(), ...(whole(2) === 1 && { relayed: true }) }
    case "SyncDigest":
      return { _tag, from, bootId, join: whole(2) === 1, count: whole(100_000), hash: whole(2 ** 53) }
    case "SyncBuckets":
      return { _tag, from, bootId, hashes: bytes(400) }
    case "SyncWant":
      return { _tag, buckets: bytes(128), count: whole(1024) }
  }
}

/** Flips, inserts, removes or repeats a few bytes. */
export const mutate = (random: Prng.Prng, bytes: Uint8Array): Uint8Array => {
  let out = Array.from(bytes)
  for (let times = 1 + Prng.below(random, 6); times > 0; times--) {
    const at = Prng.below(random, out.length + 1)
    switch (Prng.below(random, 5)) {
      case 0: {
        out[at] = Prng.below(random, 256)
        break
      }
      case 1: {
        out.splice(at, 0, Prng.below(random, 256))
        break
      }
      case 2: {
        out.splice(at, 1 + Prng.below(random, 4))
        break
      }
      case 3: {
        out = out.slice(0, at)
        break
      }
      default: {
        out = out.concat(out.slice(at, at + 16))
      }
    }
  }
  return Uint8Array.from(out)
}
