import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as NodeUpgrades from "../../../src/node/upgrade/NodeUpgrades.ts"
import { InfrastructureError } from "../../../src/platform/upgrade/Infrastructure.ts"

const refused = Effect.fail(new InfrastructureError({ reason: "refused", message: "no" }))

/** Records the steps that a replaced node takes to leave. */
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
  // The successor is chosen while the node is running.
  if (external === "becomes it") successor.next = { id: "1", begin: () => Promise.reject(new Error("too early")) }
  return Effect.as(leave, done)
}

it.effect("A node releases its socket early only if a local replacement shares it", () =>
  Effect.gen(function*() {
    assert.deepStrictEqual(yield* steps(), ["gives its socket up", "leaves"])
    assert.deepStrictEqual(yield* steps("becomes it"), ["leaves"])
    assert.deepStrictEqual(yield* steps("started it"), ["leaves"])
    assert.deepStrictEqual(yield* steps("asks"), ["asks"])
    assert.deepStrictEqual(yield* steps("asks in vain"), ["leaves"])
  }))
