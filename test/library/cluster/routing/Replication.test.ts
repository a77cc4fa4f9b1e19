import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import type * as Reign from "../../../../src/library/cluster/election/Reign.ts"
import type * as PeerCalls from "../../../../src/library/cluster/PeerCalls.ts"
import * as Replication from "../../../../src/library/cluster/routing/Replication.ts"
import * as Member from "../../../../src/library/swim/Member.ts"

const master = { id: Member.id("m"), bootId: 1 }
const reign: Reign.Reign = { ...master, epoch: 1, startedAt: 1, predecessor: undefined, kind: "plain", witnesses: 0 }

const directory: PeerCalls.Directory = {
  self: { id: Member.id("a"), bootId: 1 },
  peerOf: ({ bootId, id }) => ({ id, bootId, rpc: { host: "10.0.0.1", port: 7000 } }),
  post: () => Effect.void,
  refused: () => Effect.void,
  repeated: () => {},
  heard: () => Effect.void
}

describe("Replication", () => {
  it.effect("unsubscribes without waiting for a stalled connection", () =>
    Effect.gen(function*() {
      let begun = 0
      const stuck = Effect.suspend(() => {
        begun++
        return Effect.andThen(Effect.uninterruptible(Effect.sleep("1 second")), Effect.never)
      })
      const calls: PeerCalls.PeerCalls = {
        call: () => Effect.never,
        reach: () => Effect.never,
        execute: () => Effect.void,
        clientOf: () => stuck,
        ended: () => Effect.never,
        listen: () => Effect.void
      }
      const replication = yield* Replication.make(directory, calls)
      for (const _tag of ["Watch", "Follow"] as const) {
        yield* replication.execute({ _tag, target: master, reign })
        yield* Effect.yieldNow
        const stopping = yield* Effect.forkChild(replication.execute({ _tag, target: undefined, reign }))
        for (let i = 0; i < 10; i++) yield* Effect.yieldNow
        assert.isDefined(stopping.pollUnsafe(), _tag)
      }
      assert.strictEqual(begun, 2)
      yield* TestClock.adjust("1 second")
    }))

  it.effect("discards a malformed snapshot and ends the subscription", () =>
    Effect.gen(function*() {
      const posted: Array<string> = []
      const junk = { _tag: "Snapshot", reign, sequence: 1, entries: new Uint8Array([9, 9, 9]), last: true }
      const client = { ClusterSubscribe: () => Stream.succeed(junk) }
      const calls: PeerCalls.PeerCalls = {
        call: () => Effect.never,
        reach: () => Effect.never,
        execute: () => Effect.void,
        clientOf: () => Effect.succeed(client as never),
        ended: () => Effect.never,
        listen: () => Effect.void
      }
      const post: PeerCalls.Directory["post"] = ({ _tag }) => Effect.sync(() => void posted.push(_tag))
      const replication = yield* Replication.make({ ...directory, post }, calls)
      yield* replication.execute({ _tag: "Follow", target: master, reign })
      yield* TestClock.adjust("1 millis")
      assert.deepStrictEqual(posted, ["FollowEnded"])
    }))
})
