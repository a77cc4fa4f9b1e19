import { assert, describe, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as NodeMember from "../../../src/library/member/NodeMember.ts"
import type * as Config from "../../../src/library/membership/Config.ts"
import { Membership } from "../../../src/library/membership/Membership.ts"
import { formatAddress } from "../../../src/library/membership/Transport.ts"
import * as Prng from "../../../src/library/swim/Prng.ts"
import * as Envelope from "../../../src/library/wire/Envelope.ts"
import * as Segment from "../../../src/library/wire/Segment.ts"
import { Cluster } from "./Cluster.ts"
import { fleet, transportOf } from "./LargeJoin.ts"

const start = (cluster: Cluster, n: number, options: Partial<Config.Options> = {}) =>
  cluster.start(
    `n${n}`,
    `10.0.0.${n}`,
    { join: ["10.0.0.1:7946"], ...options },
    transportOf(cluster, `10.0.0.${n}`, false)
  )

describe("A datagram-only transport", () => {
  it.each([1, 2, 3])("joins, heals a partition and leaves under packet loss (seed %i)", (seed) => {
    const cluster = new Cluster({ seed, conditions: { loss: 0.1 } })
    const [a, b, c] = [start(cluster, 1), start(cluster, 2), start(cluster, 3)]
    const all = ["n1:alive", "n2:alive", "n3:alive"]
    cluster.agree([a, b, c], all, 5000)
    cluster.net.partition([a.ip, b.ip], [c.ip])
    cluster.agree([a, b], all.with(2, "n3:dead"), 60_000)
    cluster.net.heal()
    cluster.agree([a, b, c], all, 60_000)
    cluster.run(c.service.leave)
    cluster.agree([a, b], all.with(2, "n3:left"), 5000)
    assert.strictEqual(cluster.net.counters.segments, 0)
  })

  it("transfers 1,000 members despite loss and reordering", () => {
    const cluster = new Cluster({ conditions: { loss: 0.2, latency: [1, 20] } })
    const a = start(cluster, 1, { compression: false })
    cluster.run(a.service.merge(fleet(999), { gossip: false }))
    const b = start(cluster, 2)
    cluster.run(b.service.ready, 10_000)
    assert.lengthOf(cluster.members(b), 1001)
    assert.strictEqual(cluster.net.counters.tooLarge, 0)
  })

  it("explains a wrong label and a host name as a seed", () => {
    const cluster = new Cluster()
    const a = start(cluster, 1)
    const b = start(cluster, 2, { label: "other", join: ["10.0.0.1:7946", "seed.test:7946"] })
    cluster.world.runFor(2000)
    assert.include(a.logs.join(), "other-label")
    assert.include(b.logs.join(), "needs an IP address")
  })

  it("serves no stream for random segments, and still accepts a join", () => {
    const cluster = new Cluster()
    const a = start(cluster, 1, { maxStreams: 2 })
    const random = Prng.make(1)
    cluster.run(Effect.scoped(Effect.gen(function*() {
      const socket = yield* cluster.net.transport("10.0.0.9").datagrams({ host: "10.0.0.9", port: 0 })
      for (let i = 0; i < 500; i++) {
        const bytes = Uint8Array.from({ length: 1 + i % 31 }, () => Prng.below(random, 256)).with(0, i % 5)
        const segment = Segment.decode(bytes)
        if (segment !== undefined) assert.deepStrictEqual(Segment.encode(segment), bytes)
        const payload = Uint8Array.of(0x44, ...Envelope.clear(Envelope.label("shoal"), bytes))
        yield* socket.sendAll([{ payload, to: { host: a.ip, port: 7946 } }])
      }
    })))
    cluster.world.runFor(100)
    assert.strictEqual(cluster.run(a.service.statistics).streamsAccepted, 0)
    cluster.agree([a, start(cluster, 2)], ["n1:alive", "n2:alive"], 500)
  })

  it.live("joins over real UDP with a cluster key", () =>
    Effect.gen(function*() {
      const member = (name: string, join: ReadonlyArray<string>) =>
        Layer.build(
          NodeMember.layer({
            name,
            join,
            bind: "127.0.0.1:0",
            datagramOnly: true,
            keys: [btoa(String.fromCharCode(...Array.from({ length: 32 }, (_, i) => 7 * i)))]
          })
        )
          .pipe(Effect.map(Context.get(Membership)))
      const a = yield* member("a", [])
      const b = yield* member("b", [formatAddress((yield* a.self).address)])
      yield* b.ready
      assert.deepStrictEqual((yield* b.members).map(({ id }): string => id), ["b", "a"])
    }).pipe(Effect.scoped, Effect.provide(Logger.layer([]))))
})
