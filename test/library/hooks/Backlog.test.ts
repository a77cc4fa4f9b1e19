import { assert, describe, it } from "@effect/vitest"
import * as Schema from "effect/Schema"
import * as Backlog from "../../../src/library/hooks/Backlog.ts"
import * as Events from "../../../src/library/hooks/Events.ts"
import { member } from "./Fixtures.ts"

const Happened = Schema.Array(Schema.Tuple([Schema.Literals(Events.names), Schema.Literals(["a", "b", "c", "d"])]))

const drain = (backlog: Backlog.Backlog): ReadonlyArray<readonly [event: string, members: ReadonlyArray<string>]> => {
  const batches: Array<readonly [string, ReadonlyArray<string>]> = []
  for (let batch = Backlog.take(backlog); batch !== undefined; batch = Backlog.take(backlog)) {
    batches.push(
      batch._tag === "Members"
        ? [batch.event, batch.members.map(({ id }) => id)]
        : [batch.message.name, [batch.message.text]]
    )
  }
  return batches
}

const filled = (happened: typeof Happened.Type, capacity = 1000) => {
  const backlog = Backlog.make(capacity)
  for (const [event, name] of happened) Backlog.add(backlog, { event, member: member(name) })
  return backlog
}

const last = <A>(values: ReadonlyArray<A>) => values.at(-1)

describe("Backlog", () => {
  it("batches all members with the same event", () => {
    const batches = drain(filled([["member-join", "a"], ["member-failed", "b"], ["member-join", "c"]]))
    assert.deepStrictEqual(batches, [["member-join", ["a", "c"]], ["member-failed", ["b"]]])
  })

  it("reports a failure and a rejoin in order", () => {
    const batches = drain(filled([["member-join", "a"], ["member-failed", "a"], ["member-join", "a"]]))
    assert.deepStrictEqual(batches, [["member-failed", ["a"]], ["member-join", ["a"]]])
  })

  it.prop("delivers each of a member's event types once, ending with the latest", [Happened], ([happened]) => {
    const given = drain(filled(happened)).flatMap(([event, members]) => members.map((name) => `${event} ${name}`))
    const all = happened.map(([event, name]) => `${event} ${name}`)
    assert.deepStrictEqual([...given].sort(), [...new Set(all)].sort())
    for (const name of ["a", "b", "c", "d"]) {
      const of = (events: ReadonlyArray<string>) => events.filter((event) => event.endsWith(` ${name}`))
      assert.strictEqual(last(of(given)), last(of(all)))
    }
  })

  it.prop("never holds more than its capacity, and counts what it drops", [Happened], ([happened]) => {
    const backlog = filled(happened, 3)
    const kinds = new Set(happened.map(([event, name]) => `${event} ${name}`)).size
    assert.isAtMost(backlog.waiting.size, 3)
    assert.isAtLeast(backlog.dropped, Math.max(0, kinds - 3))
    const newest = last(happened)
    if (newest !== undefined) assert.isTrue(drain(backlog).some(([event]) => event === newest[0]))
  })

  it("delivers each message in its own batch, in order", () => {
    const backlog = filled([["member-join", "a"]])
    const origin = member("a").id
    Backlog.add(backlog, { name: "deploy", origin, text: "1", count: 1 })
    Backlog.add(backlog, { name: "deploy", origin, text: "1", count: 2 })
    assert.deepStrictEqual(drain(backlog), [["member-join", ["a"]], ["deploy", ["1"]], ["deploy", ["1"]]])
  })
})
