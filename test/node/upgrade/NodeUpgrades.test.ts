import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as NodeUpgrades from "../../../src/node/upgrade/NodeUpgrades.ts"
import { InfrastructureError } from "../../../src/upgrade/Infrastructure.ts"

const refused = Effect.fail(new InfrastructureError({ reason: "refused", message: "no" }))

/** What a node does when another one has taken its place. */
const steps = (external?: "asks" | "asks in vain" | "started it" | "becomes it") => {
  const done: Array<string> = []
  const note = (text: string) => Effect.sync(() => void done.push(text))
  const node = { gateway: { yieldAddress: () => void done.push("gives its socket up") }, askToLeave: note("leaves") }
  const ends = { "asks": { end: note("asks") }, "asks in vain": { end: refused }, "started it": {} }
  const successor: Parameters<typeof NodeUpgrades.leave>[1] = {}
  const leave = NodeUpgrades.leave(
    node,
    successor,
    external === undefined || external === "becomes it" ? undefined : ends[external]
  )
  // decided while the node runs
  if (external === "becomes it") successor.next = { id: "1", begin: () => Promise.reject(new Error("too early")) }
  return Effect.as(leave, done)
}

it.effect("A node gives its socket up at once only where the next process on its machine has it too", () =>
  Effect.gen(function*() {
    assert.deepStrictEqual(yield* steps(), ["gives its socket up", "leaves"])
    assert.deepStrictEqual(yield* steps("becomes it"), ["leaves"])
    assert.deepStrictEqual(yield* steps("started it"), ["leaves"])
    assert.deepStrictEqual(yield* steps("asks"), ["asks"])
    assert.deepStrictEqual(yield* steps("asks in vain"), ["leaves"])
  }))
