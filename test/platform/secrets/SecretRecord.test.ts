import { assert, describe, it } from "@effect/vitest"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Kind from "../../../src/platform/catalog/Kind.ts"
import { Sealed } from "../../../src/platform/secrets/Sealing.ts"
import * as SecretRecord from "../../../src/platform/secrets/SecretRecord.ts"
import * as FakeSealed from "./FakeSealed.ts"

type Record = SecretRecord.SecretRecord

let serial = 0
const write = (previous: Record | undefined, now: number, isGradual = false): Record =>
  SecretRecord.next(previous, { name: "KEY", sealed: FakeSealed.seal(`sealed-${serial++}`), isGradual, now })

const Received = Schema.Struct({ immediateAt: Schema.Finite })
const immediateAt = (record: Record): number =>
  Schema.decodeUnknownSync(Received)(SecretRecord.kind.toGateway?.(SecretRecord.kind.encode(record))).immediateAt

describe("a secret's record", () => {
  it("tells gateways the time of the last immediate write", () => {
    const first = write(undefined, 100)
    const second = write(first, 200, true)
    const third = write(second, 300, true)
    const fourth = write(third, 400)
    const fifth = write(fourth, 500, true)
    assert.deepStrictEqual([first, second, third, fourth, fifth].map(immediateAt), [100, 100, 100, 400, 400])
    assert.notProperty(fourth, "immediateAt")
  })

  it("is immediate for a gateway that missed a removal", () => {
    const first = write(undefined, 100)
    const removed = SecretRecord.next(first, { name: "KEY", sealed: undefined, isGradual: false, now: 100 })
    assert.notStrictEqual(immediateAt(write(removed, 100, true)), immediateAt(first))
  })

  it("never reuses a time if the clock stands still or goes back", () => {
    let record = write(undefined, 5000)
    const times = [5000, 5000, 10, 5001, 5000].map((now) => immediateAt(record = write(write(record, now, true), now)))
    assert.strictEqual(new Set([5000, ...times]).size, 6)
  })

  it("gets different times on both sides of a partition if their clocks are behind", () => {
    const first = write(undefined, 5000)
    assert.notStrictEqual(immediateAt(write(first, 10)), immediateAt(write(first, 10)))
  })

  it("can be read by 0.6.0 after a gradual write", () => {
    const schema = Schema.Struct({ name: Schema.String, sealed: Schema.optionalKey(Sealed), updatedAt: Schema.Finite })
    const record = write(write(undefined, 100), 200, true)
    const { immediateAt: _, ...known } = record
    const decoded = Kind.make({ name: "secret", schema }).decode(SecretRecord.kind.encode(record))
    assert.deepStrictEqual(decoded, Option.some(known))
  })
})
