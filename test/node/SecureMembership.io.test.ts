import { assert, describe, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Result from "effect/Result"
import * as Schedule from "effect/Schedule"
import * as Stream from "effect/Stream"
import * as NodeCipher from "../../src/library/member/NodeCipher.ts"
import * as SocketTransport from "../../src/library/member/SocketTransport.ts"
import * as ClusterKey from "../../src/library/membership/ClusterKey.ts"
import * as Keyring from "../../src/library/membership/Keyring.ts"
import * as Membership from "../../src/library/membership/Membership.ts"
import { formatAddress, Transport } from "../../src/library/membership/Transport.ts"
import * as Tcp from "../../src/os/net/Tcp.ts"

const secret = (fill: number) => Result.getOrThrow(ClusterKey.make(new Uint8Array(32).fill(fill)))

const member = Effect.fnUntraced(function*(
  name: string,
  fill: number,
  join: ReadonlyArray<string> = [],
  more: ReadonlyArray<number> = []
) {
  const made = yield* Keyring.make({ given: [fill, ...more].map(secret), saved: undefined, save: () => Effect.void })
  const keyring = made?.keyring ?? assert.fail("no ring")
  const fork = Effect.runForkWith(yield* Effect.context<never>())
  const refused: Array<string> = []
  const others = { keys: () => keyring.ring.keys(), onAccepted: (id: string) => fork(keyring.use(id)) }
  const tcp = Tcp.secured({ ring: keyring.ring, others, onRefused: ({ reason }) => refused.push(reason) })
  const membership = Membership.layer({ name, bind: "127.0.0.1:0", join, profile: "local" })
  const context = yield* Layer.build(
    Layer.fresh(membership).pipe(
      Layer.provide(Layer.succeed(Transport, SocketTransport.make(tcp))),
      Layer.provide(Layer.succeed(Keyring.Keyring, keyring))
    )
  )
  return { ...Context.get(context, Membership.Membership), keyring, refused }
})

type Member = Membership.Membership["Service"]

const sees = ({ changes, members }: Member, ...expected: ReadonlyArray<string>) =>
  changes.pipe(
    Stream.mapEffect(() => members),
    Stream.takeUntil((all) => all.map(({ id, status }) => `${id}:${status}`).sort().join() === expected.join()),
    Stream.runDrain,
    Effect.timeout("10 seconds")
  )

const ids = ({ members }: Member) => Effect.map(members, (all) => all.map(({ id }): string => id).sort())

describe("Membership with a key on real loopback sockets", () => {
  it.live("joins over encrypted UDP and TCP, and rejects the wrong key on both", () =>
    Effect.gen(function*() {
      const a = yield* member("a", 1)
      const seed = [formatAddress((yield* a.self).address)]
      const b = yield* member("b", 1, seed)
      for (const one of [a, b]) yield* sees(one, "a:alive", "b:alive")
      const x = yield* member("x", 2, seed)
      // The outsider's join fails the handshake, and its pings fail decryption.
      yield* Effect.sync(() => a.refused.length).pipe(
        Effect.repeat({ until: (refused) => refused >= 2, schedule: Schedule.spaced("20 millis") }),
        Effect.timeout("10 seconds")
      )
      assert.deepStrictEqual([yield* ids(a), yield* ids(b), yield* ids(x)], [["a", "b"], ["a", "b"], ["x"]])
      assert.deepStrictEqual(new Set(a.refused), new Set(["unknown-key"]))
    }).pipe(Effect.scoped, Effect.provide([NodeCipher.layer, Logger.layer([])])))

  it.live("keeps working during key rotation and admits a member with only the new key", () =>
    Effect.gen(function*() {
      const a = yield* member("a", 1)
      const seed = [formatAddress((yield* a.self).address)]
      const b = yield* member("b", 1, seed)
      for (const one of [a, b]) yield* sees(one, "a:alive", "b:alive")
      const old = a.keyring.ring.primary().id
      let fresh = ""
      for (const { keyring } of [a, b]) fresh = (yield* keyring.install(secret(2))).id
      for (const { keyring } of [a, b]) yield* keyring.use(fresh)
      for (const { keyring } of [a, b]) yield* keyring.remove(old)
      const c = yield* member("c", 2, seed)
      for (const one of [a, b, c]) yield* sees(one, "a:alive", "b:alive", "c:alive")
      assert.strictEqual((yield* a.statistics).suspicionsRaised, 0)
    }).pipe(Effect.scoped, Effect.provide([NodeCipher.layer, Logger.layer([])])))

  it.live("readmits a member that missed a key rotation once it has the current key", () =>
    Effect.gen(function*() {
      const a = yield* member("a", 2)
      const seed = [formatAddress((yield* a.self).address)]
      const b = yield* member("b", 1, seed, [3, 2]) // It has the old keys on disk and is started with the new one.
      for (const one of [a, b]) yield* sees(one, "a:alive", "b:alive")
      assert.strictEqual(b.keyring.ring.primary().id, a.keyring.ring.primary().id)
      // An outsider can no longer affect the cluster.
      const x = yield* member("x", 3)
      yield* b.join([formatAddress((yield* x.self).address)])
      yield* Effect.sync(() => x.refused.length).pipe(
        Effect.repeat({ until: (refused) => refused >= 3, schedule: Schedule.spaced("20 millis") }),
        Effect.timeout("10 seconds")
      )
      assert.strictEqual(b.keyring.ring.primary().id, a.keyring.ring.primary().id)
    }).pipe(Effect.scoped, Effect.provide([NodeCipher.layer, Logger.layer([])])))
})
