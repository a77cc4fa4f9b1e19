/** Counts the bytes of a state exchange and the datagrams of voter elections on a simulated network. */
import * as Effect from "effect/Effect"
import * as Logger from "effect/Logger"
import * as TestClock from "effect/testing/TestClock"
import * as Leader from "../../src/library/cluster/Leader.ts"
import { Membership } from "../../src/library/membership/Membership.ts"
import * as TestCluster from "../../src/testing/TestCluster.ts"
import * as LargeJoin from "../library/membership/LargeJoin.ts"
import { type Row, row } from "./Row.ts"

/** Datagrams per second from a member that leads `count` elections among three voters. */
const elections = (count: number): Promise<number> =>
  Effect.gen(function*() {
    const voters = ["a", "b", "c"] as const
    const cluster = yield* TestCluster.make({ layer: Leader.layerVoters({ voters }) })
    const [a] = yield* cluster.startAll(voters)
    yield* TestClock.adjust("5 seconds")
    let terms = 0
    for (let i = 0; i < count; i++) {
      yield* a.fork(Effect.delay(Leader.run(`import-${i}`, Effect.sync(() => terms++)), 130 * (i % 8)))
    }
    yield* TestClock.adjust("5 seconds")
    const statistics = a.run(Membership.use((member) => member.statistics))
    const before = yield* statistics
    yield* TestClock.adjust("20 seconds")
    if (terms !== count) return yield* Effect.die(`${terms} terms in ${count} elections`)
    return ((yield* statistics).datagramsOut - before.datagramsOut) / 20
  }).pipe(Effect.scoped, Effect.provide([TestClock.layer(), Logger.layer([])]), Effect.runPromise)

export const run = async (): Promise<ReadonlyArray<Row>> => [
  ...[true, false].map((tags) =>
    row(
      `traffic.join-1000-${tags ? "tagged" : "untagged"}`,
      "B",
      [LargeJoin.bytes({ seed: true, joiner: true, tags })],
      {
        name: "uncompressed",
        p50: LargeJoin.bytes({ seed: false, joiner: false, tags })
      }
    )
  ),
  row("traffic.300-elections", "datagrams/s", [await elections(300)], { name: "one election", p50: await elections(1) })
]
