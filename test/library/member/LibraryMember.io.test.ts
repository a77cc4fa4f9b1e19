/** Tests that library members can do what agents and nodes do, on loopback sockets. */
import { assert, describe, it } from "@effect/vitest"
import { Context, Effect, Layer, Logger, Redacted } from "effect"
import { Member, Membership, NodeMember, PeerRpc, Transport } from "../../../src/index.ts"
import * as KeyQuery from "../../../src/library/cluster/keys/KeyQuery.ts"
import * as PeerMeta from "../../../src/library/peers/PeerMeta.ts"

const oldKey = "x5Yz1H0pE2wN0nq0a1yq0eXn9uZ8Y2y0tq3a8m1vKcM="
const newKey = "3Jm0cX1nYk1Yb7kYp3w4n1z9q8r7s6t5u4v3w2x1y0A="
const quiet = Effect.provide(Logger.layer([]))

const start = Effect.fnUntraced(function*(options: NodeMember.Options) {
  const context = yield* Layer.build(Layer.fresh(NodeMember.layer({ bind: "127.0.0.1:0", ...options })))
  const membership = Context.get(context, Membership.Membership)
  yield* membership.ready
  return { context, membership, join: [Transport.formatAddress((yield* membership.self).address)] }
})

describe("A library member", () => {
  it.live("takes part in key rotation", () =>
    Effect.gen(function*() {
      const a = yield* start({ name: "a", keys: [oldKey] })
      const b = yield* start({ name: "b", keys: [oldKey, newKey], join: a.join })
      const send = (name: string, command: KeyQuery.Command) =>
        KeyQuery.remote(b.membership)({ id: Member.id(name) }, command)
      const [before, after] = (yield* send("b", { _tag: "List" })).map(({ id }) => id)
      yield* send("a", { _tag: "Install", key: newKey })
      for (const name of ["a", "b"]) yield* send(name, { _tag: "Use", id: after ?? "" })
      for (const name of ["a", "b"]) yield* send(name, { _tag: "Remove", id: before ?? "" })
      assert.deepStrictEqual((yield* send("a", { _tag: "List" })).map(({ id }) => id), [after])
      const c = yield* start({ name: "c", keys: [Redacted.make(newKey)], join: a.join })
      assert.include((yield* c.membership.members).map(({ id }): string => id), "a")
    }).pipe(quiet))

  for (const advertise of [undefined, "192.0.2.1:17502"]) {
    it.live(`opens its RPC listener behind NAT, advertising ${advertise ?? "its own port"}`, () =>
      Effect.gen(function*() {
        // The member has no peers, so nothing is ever sent to the advertised address.
        const { context, membership } = yield* start({ name: "a", advertise: "192.0.2.1:17501" })
        yield* Effect.provideContext(Layer.build(PeerRpc.layer({ advertise, tags: {} })), context)
        const { rpc = "" } = PeerMeta.read((yield* membership.self).meta)
        assert.match(rpc, advertise === undefined ? /^192\.0\.2\.1:\d+$/ : /^192\.0\.2\.1:17502$/)
      }).pipe(quiet))
  }
})
