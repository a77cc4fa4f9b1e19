import { assert, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as UserEvent from "../../../src/library/events/UserEvent.ts"
import { Membership } from "../../../src/library/membership/Membership.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"

const Noise = UserEvent.define({ name: "noise", payload: Schema.String })
const changes = Stream.unwrap(Membership.useSync(({ changes }) => changes))

/** Kills one of four members while another publishes `perSecond` events every second. */
const killMember = Effect.fnUntraced(function*(perSecond: number) {
  const cluster = yield* TestCluster.make({ seed: 1, layer: Layer.empty })
  const [a, b, c, killed] = yield* cluster.startAll(["a", "b", "c", "killed"])
  yield* TestClock.adjust("3 seconds")
  const suspected = new Set<string>()
  const detectedAt: Array<number> = []
  for (const survivor of [a, b, c]) {
    yield* survivor.fork(Stream.runForEach(changes, (change) =>
      Effect.map(Clock.currentTimeMillis, (now) => {
        if (change._tag === "Suspected" || change._tag === "Failed") suspected.add(change.member.id)
        if (change._tag === "Failed") detectedAt.push(now)
      })))
  }
  let received = 0
  yield* b.fork(Stream.runForEach(Noise.stream, () => Effect.sync(() => received++)))
  const burst = Effect.replicateEffect(Noise.publish("x".repeat(500)), perSecond, { discard: true })
  yield* a.fork(Effect.forever(Effect.andThen(burst, Effect.sleep("1 second"))))
  yield* TestClock.adjust("2 seconds")
  yield* killed.vanish
  const killedAt = yield* Clock.currentTimeMillis
  for (let second = 0; second < 20 && detectedAt.length < 3; second++) yield* TestClock.adjust("1 second")
  assert.lengthOf(detectedAt, 3)
  return { suspected: [...suspected], received, detectionMs: Math.max(...detectedAt) - killedAt }
}, Effect.scoped)

it.effect("an event flood neither causes false suspicions nor delays failure detection", () =>
  Effect.gen(function*() {
    const quiet = yield* killMember(0)
    const flooded = yield* killMember(500)
    assert.isAbove(flooded.received, 1000)
    assert.deepStrictEqual(flooded.suspected, ["killed"])
    // The probe order is random, so allow two probe intervals.
    assert.isAtMost(flooded.detectionMs, quiet.detectionMs + 2000)
  }))
