import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Scope from "effect/Scope"
import * as TestClock from "effect/testing/TestClock"
import { Leader, Member, Membership } from "../../../../src/index.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"

const forget = (name: string) => Membership.Membership.use((membership) => membership.forget(Member.id(name)))

it.effect("names the failed voters after gossip has dropped them, and leads once they are forgotten", () =>
  Effect.gen(function*() {
    const membership = { tombstoneRetention: "2 minutes", rejoinFor: "1 minute" } as const
    const cluster = yield* TestCluster.make({ layer: Leader.layer(), membership })
    const [a, b, c] = yield* cluster.startAll(["a", "b", "c"])
    const scope = yield* Effect.scope
    const { current } = yield* a.run(Leader.Leader.use(({ campaign }) => Scope.provide(campaign("job"), scope)))
    yield* TestClock.adjust("10 seconds")

    yield* Effect.all([b.vanish, c.vanish, TestClock.adjust("4 minutes")])
    assert.lengthOf(yield* a.members, 1)
    assert.match((yield* a.run(current)).vacancy?.message ?? "", /waiting for (b, c|c, b),/)
    assert.strictEqual((yield* a.run(Effect.flip(forget("stranger"))))._tag, "NotFailed")

    yield* Effect.andThen(a.run(forget("b")), TestClock.adjust("5 seconds"))
    assert.isUndefined((yield* a.run(current)).term)
    yield* Effect.andThen(a.run(forget("c")), TestClock.adjust("5 seconds"))
    assert.isDefined((yield* a.run(current)).term)
  }))
