import { assert, it } from "@effect/vitest"
import { Effect, Queue } from "effect"
import * as Agent from "../../../src/node/agent/Agent.ts"
import { Defects } from "../../simulation/lifecycle/Defects.ts"

const config = {
  bind: { host: "127.0.0.1", port: 0 },
  profile: "local",
  tags: {},
  release: "1",
  label: "shoal"
} as const

it.live("an agent reports a new member after a defect in each of its loops", () => {
  const defects = new Defects()
  return Effect.gen(function*() {
    const joins = yield* Queue.unbounded<string>()
    const addresses = yield* Queue.unbounded<string>()
    const start = (name: string, join: ReadonlyArray<string>) =>
      Effect.forkScoped(Effect.tapCause(
        Agent.run(
          { ...config, name, join },
          {
            onReady: ({ gossip }) => Effect.asVoid(Queue.offer(addresses, gossip)),
            onChange: (change) =>
              name === "a" && change._tag === "Joined"
                ? Effect.asVoid(Queue.offer(joins, change.member.id))
                : Effect.void
          }
        ),
        Effect.logError
      ))
    yield* start("a", [])
    const seed = yield* Queue.take(addresses)
    assert.includeMembers(yield* defects.failAll, ["member events", "member list saving"])
    yield* start("b", [seed])
    assert.strictEqual(yield* Queue.take(joins), "b")
  }).pipe(Effect.provide(defects.layer))
})
