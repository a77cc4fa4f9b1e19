import { assert, describe, it } from "@effect/vitest"
import { inspect } from "node:util"
import * as Message from "../../../src/library/swim/Message.ts"
import type * as Swim from "../../../src/library/swim/Swim.ts"
import { address, among, id, type Machine } from "./Machine.ts"

/** Serializes the full protocol state. */
const stateOf = ({ swim }: Machine): string =>
  inspect({ ...swim, out: [] }, { depth: Infinity, maxArrayLength: Infinity, maxStringLength: Infinity })

const bytes = (length: number) => new Uint8Array(length)
const seeds = (first: number, count: number) => Array.from({ length: count }, (_, i) => address(first + i))
const spoken = { kind: "news", key: "k", payload: bytes(8) }

const nothing = () => {}
const leave = (machine: Machine) => machine.command({ _tag: "Leave" })

/** Each case has a setup, a command and the expected rejection reason. */
const refusals: ReadonlyArray<readonly [string, (machine: Machine) => void, Swim.Command]> = [
  ["too-many-seeds", nothing, { _tag: "Join", seeds: seeds(1, 65) }],
  [
    "too-many-seeds",
    (machine) => machine.command({ _tag: "Join", seeds: seeds(1, 60), limit: 60_000 }),
    { _tag: "Join", seeds: seeds(56, 10) }
  ],
  ["oversized-broadcast", nothing, { _tag: "Broadcast", ...spoken, payload: bytes(1400) }],
  [
    "oversized-broadcast",
    (machine) => machine.command({ _tag: "Broadcast", ...spoken }),
    { _tag: "Broadcast", ...spoken, payload: bytes(1400), invalidates: ["k"] }
  ],
  [
    "broadcast-queue-full",
    (machine) => {
      for (let i = 0; i < 8; i++) machine.command({ _tag: "Broadcast", ...spoken, key: "", payload: bytes(1000) })
      machine.clear()
    },
    { _tag: "Broadcast", ...spoken, urgent: true, payload: bytes(1000), invalidates: [""] }
  ],
  ["left", leave, { _tag: "Broadcast", ...spoken }],
  ["oversized", nothing, { _tag: "Send", to: id(1), token: 1, kind: "news", payload: bytes(1400) }],
  ["unknown-member", nothing, { _tag: "Send", to: id(9), token: 1, kind: "news", payload: bytes(1) }],
  [
    "queue-full",
    (machine) => {
      for (let token = 0; token < 256; token++) {
        machine.command({ _tag: "Send", to: id(1), token, kind: "news", payload: bytes(1) })
      }
      machine.clear()
    },
    { _tag: "Send", to: id(1), token: 256, kind: "news", payload: bytes(1) }
  ],
  ["left", leave, { _tag: "Send", to: id(1), token: 1, kind: "news", payload: bytes(1) }],
  ["oversized-metadata", nothing, { _tag: "SetMeta", meta: bytes(513) }],
  ["oversized-item", nothing, { _tag: "SetItem", key: "k", value: bytes(Message.maxItemBytes + 1) }],
  [
    "too-many-items",
    (machine) => {
      for (let i = 0; i < 32; i++) machine.command({ _tag: "SetItem", key: `k${i}`, value: bytes(1) })
    },
    { _tag: "SetItem", key: "one more", value: bytes(1) }
  ]
]

describe("a rejected command", () => {
  it.each(refusals)("changes nothing (%s)", (reason, before, command) => {
    const machine = among(3, { broadcastBytes: 8192, eagerDelay: 0 })
    before(machine)
    const state = stateOf(machine)
    machine.clear()
    machine.command(command)
    const reasons = [
      ...machine.rejected,
      ...machine.events.flatMap((event) => event._tag === "Sent" ? [event.error] : [])
    ]
    assert.deepStrictEqual(reasons, [reason])
    assert.deepStrictEqual(stateOf(machine), state)
  })
})
