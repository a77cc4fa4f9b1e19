import { assert, describe, it } from "@effect/vitest"
import * as Schema from "effect/Schema"
import * as Events from "../../../src/library/hooks/Events.ts"
import type { Change } from "../../../src/library/membership/Changes.ts"
import * as Member from "../../../src/library/swim/Member.ts"
import { member, metadata } from "./Fixtures.ts"

const self = Member.id("self")

const seen = (...changes: ReadonlyArray<Change>): ReadonlyArray<string> => {
  const known = Events.make(self)
  return changes.flatMap((change) => Events.observe(known, change)).map(({ event, member }) => `${event} ${member.id}`)
}

const snapshot = (...members: ReadonlyArray<Member.Member>): Change => ({ _tag: "Snapshot", members, items: [] })

describe("Events", () => {
  it("reports only live members at startup", () => {
    const members = [member("self"), member("a", { status: "suspect" }), member("b", { status: "dead" })]
    assert.deepStrictEqual(seen(snapshot(...members)), ["member-join self", "member-join a"])
  })

  it("reports each stage of a member's lifecycle", () => {
    const a = member("a")
    assert.deepStrictEqual(
      seen(
        { _tag: "Joined", member: a },
        { _tag: "Suspected", member: { ...a, status: "suspect" } },
        { _tag: "Refuted", member: { ...a, incarnation: 1 } },
        { _tag: "Updated", member: { ...a, meta: metadata({ zone: "a" }) } },
        { _tag: "Failed", member: { ...a, status: "dead" } },
        { _tag: "Joined", member: a },
        { _tag: "Replaced", member: { ...a, bootId: 2 }, previous: a },
        { _tag: "Left", member: { ...a, bootId: 2, status: "left" } },
        { _tag: "Forgotten", member: { ...a, bootId: 2, status: "left" } }
      ),
      ["join", "update", "failed", "join", "join", "leave", "reap"].map((event) => `member-${event} a`)
    )
  })

  it("does not report the local member's departure", () => {
    assert.deepStrictEqual(
      seen(snapshot(member("self")), { _tag: "Left", member: member("self", { status: "left" }) }),
      ["member-join self"]
    )
  })

  const Statuses = Schema.Array(Schema.Tuple([Schema.Literals(["a", "b", "c"]), Member.StatusSchema]))

  it.prop("has the same view after a snapshot as after the changes it replaces", [Statuses], ([changes]) => {
    const last = new Map(changes.map(([name, status]) => [name, member(name, { status })]))
    const up = (happened: ReadonlyArray<string>): ReadonlyArray<string> => {
      const members = new Set<string>()
      for (const one of happened) {
        const [event = "", name = ""] = one.split(" ")
        if (event === "member-join") members.add(name)
        else if (event !== "member-update") members.delete(name)
      }
      return [...members].sort()
    }
    const alive = [...last.values()].filter(({ status }) => Member.isActive(status)).map(({ id }) => id).sort()
    const deltas = changes.map(([name, status]): Change => ({ _tag: "Updated", member: member(name, { status }) }))
    const half = deltas.slice(0, deltas.length / 2)
    assert.deepStrictEqual(up(seen(...deltas)), alive)
    assert.deepStrictEqual(up(seen(...half, snapshot(...last.values()))), alive)
  })
})
