/** Members of a simulated cluster that serve and call each other's procedures. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Rpc from "effect/rpc/Rpc"
import * as RpcGroup from "effect/rpc/RpcGroup"
import * as RpcSchema from "effect/rpc/RpcSchema"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as Membership from "../../../src/library/membership/Membership.ts"
import * as PeerRpc from "../../../src/library/peers/PeerRpc.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"

type Services = PeerRpc.PeerNetwork | Membership.Membership

class Refused extends Schema.TaggedError<Refused>()("Refused", { id: Schema.String }) {}

const Resize = Rpc.make("Resize", { payload: { id: Schema.String }, success: Schema.String, error: Refused })
const Images = RpcGroup.make(
  Resize.annotate(PeerRpc.Idempotent, true),
  Rpc.make("Render", { payload: { id: Schema.String }, success: Schema.String }).annotate(PeerRpc.Idempotent, true),
  Rpc.make("Charge", { payload: { id: Schema.String }, success: Schema.String }),
  Rpc.make("Count", { payload: { to: Schema.Finite }, success: RpcSchema.Stream(Schema.String, Schema.Never) })
)

const handlers = Images.toLayer(Effect.gen(function*() {
  const { id: me } = yield* Effect.flatMap(Membership.Membership, (membership) => membership.self)
  const slow = Effect.fnUntraced(function*({ id }: { readonly id: string }) {
    yield* Effect.sleep("5 seconds")
    const from = Option.getOrThrow(yield* PeerRpc.caller)
    return `${id} by ${me} for ${from.id}`
  })
  return Images.of({
    Resize: ({ id }) =>
      id === "bad"
        ? Effect.fail(new Refused({ id }))
        : Effect.as(Effect.sleep("20 millis"), id === "huge" ? "x".repeat(17_000_000) : `${id} by ${me}`),
    Render: slow,
    Charge: slow,
    Count: ({ to }) => Stream.map(Stream.range(1, to), (i) => `${i} by ${me}`)
  })
}))

const images = PeerRpc.layerServer("images", Images).pipe(Layer.provide(handlers))

const zones: Readonly<Record<string, string>> = { b: "eu", c: "us" }

/** `b` and `c` serve the group; `a` only calls. */
const members = (
  { name }: TestCluster.Self
): Layer.Layer<PeerRpc.PeerNetwork, PeerRpc.NotAnnounced, TestCluster.Services> =>
  (name === "a" ? Layer.empty : images).pipe(
    Layer.provideMerge(Layer.orDie(PeerRpc.layer({ tags: name === "a" ? undefined : { zone: zones[name] ?? "" } })))
  )

const three = Effect.gen(function*() {
  const cluster = yield* TestCluster.make({ layer: members })
  const [a, b, c] = yield* cluster.startAll(["a", "b", "c"])
  yield* TestClock.adjust("3 seconds")
  return { cluster, a, b, c }
})

const resize = (count: number, options?: PeerRpc.ClientOptions) =>
  Effect.scoped(Effect.gen(function*() {
    const client = yield* PeerRpc.client("images", Images, options)
    const ids = Array.from({ length: count }, (_, i) => `p${i}`)
    const answers = yield* Effect.forEach(ids, (id) => client.Resize({ id }), { concurrency: 10 })
    return new Set(answers.map((answer) => answer.split(" by ")[1]))
  }))

describe("PeerRpc", () => {
  it.effect("balances calls across all servers, or those that match the filter", () =>
    Effect.gen(function*() {
      const { a, b } = yield* three
      assert.deepStrictEqual(yield* a.run(resize(30)), new Set(["b", "c"]))
      const us = resize(10, { where: ({ tags }) => tags["zone"] === "us" })
      assert.deepStrictEqual(yield* a.run(us), new Set(["c"]))
      assert.deepStrictEqual(yield* b.run(resize(30)), new Set(["b", "c"]))
    }))

  it.effect("balances calls across nodes, using their existing listener", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.makeNodes({ layer: ({ name }) => name === "a" ? Layer.empty : images })
      const [a] = yield* cluster.startAll(["a", "b", "c"])
      yield* TestClock.adjust("3 seconds")
      assert.deepStrictEqual(yield* a.run(resize(30)), new Set(["b", "c"]))
    }))

  it.effect("fails over before gossip detects the failure", () =>
    Effect.gen(function*() {
      const { a, c } = yield* three
      yield* c.kill
      assert.deepStrictEqual(yield* a.run(resize(30)), new Set(["b"]))
    }))

  it.effect("supports procedure errors and streams", () =>
    Effect.gen(function*() {
      const { a } = yield* three
      const refused = Effect.gen(function*() {
        const client = yield* PeerRpc.client("images", Images)
        return yield* Effect.flip(client.Resize({ id: "bad" }))
      })
      assert.strictEqual((yield* a.run(Effect.scoped(refused)))._tag, "Refused")
      const counted = Effect.gen(function*() {
        const client = yield* PeerRpc.client("images", Images, { where: ({ id }) => id === "b" })
        return yield* Stream.runCollect(client.Count({ to: 100 }))
      })
      const expected = Array.from({ length: 100 }, (_, i) => `${i + 1} by b`)
      assert.deepStrictEqual([...yield* a.run(Effect.scoped(counted))], expected)
    }))

  it.effect("retries after a lost connection only if the procedure is idempotent", () =>
    Effect.gen(function*() {
      const { a, c } = yield* three
      const eight = (procedure: "Render" | "Charge") =>
        a.fork(Effect.scoped(Effect.gen(function*() {
          const client = yield* PeerRpc.client("images", Images)
          const call = Effect.match(client[procedure]({ id: "x" }), {
            onSuccess: (text) => text,
            onFailure: ({ _tag }) => _tag
          })
          return yield* Effect.all(Array.from({ length: 8 }, () => call), { concurrency: "unbounded" })
        })))
      const rendered = yield* eight("Render")
      const charged = yield* eight("Charge")
      yield* TestClock.adjust("1 second")
      yield* c.kill // both kinds of call are in flight on c
      yield* TestClock.adjust("15 seconds")
      assert.deepStrictEqual(new Set(yield* Fiber.join(rendered)), new Set(["x by b for a"]))
      assert.deepStrictEqual(new Set(yield* Fiber.join(charged)), new Set(["x by b for a", "PeerLost"]))
    }))

  it.effect("rejects oversized payloads and responses without affecting other calls", () =>
    Effect.gen(function*() {
      const { a } = yield* three
      const calls = Effect.gen(function*() {
        const client = yield* PeerRpc.client("images", Images, { where: ({ id }) => id === "b" })
        const slow = yield* Effect.forkChild(client.Render({ id: "x" }))
        yield* Effect.sleep("1 second")
        const errors = [
          yield* Effect.flip(client.Resize({ id: "x".repeat(17_000_000) })),
          yield* Effect.flip(client.Resize({ id: "huge" }))
        ]
        return { errors, slow: yield* Fiber.join(slow) }
      })
      const { errors, slow } = yield* a.run(Effect.scoped(calls))
      assert.strictEqual(slow, "x by b for a")
      assert.match(
        errors[0]?.message ?? "",
        /the payload of "Resize" in service "images" is 1700\d+ bytes, but the limit is 16 MiB/
      )
      assert.match(errors[1]?.message ?? "", /the response to "Resize" .* split the data/)
    }))

  it.effect("lists the available services when no server matches", () =>
    Effect.gen(function*() {
      const { a } = yield* three
      const ask = (service: string, options?: PeerRpc.ClientOptions) =>
        a.run(Effect.scoped(Effect.gen(function*() {
          const client = yield* PeerRpc.client(service, Images, options)
          return yield* Effect.flip(client.Resize({ id: "x" }))
        })))
      assert.match((yield* ask("image")).message, /no member serves "image"; live members provide "images"/)
      const refused = yield* ask("images", { where: () => false })
      assert.strictEqual(refused._tag, "NoPeer")
      assert.match(refused.message, /members serve "images", but this client.s `where` filter matches none/)
    }))

  it.effect("prefers servers with matching schemas, and names an incompatible one", () =>
    Effect.gen(function*() {
      const Newer = RpcGroup.make(
        Rpc.make("Resize", { payload: { id: Schema.String, width: Schema.Finite }, success: Schema.Finite }),
        Rpc.make("Crop", { payload: { id: Schema.String }, success: Schema.String })
      )
      const Older = RpcGroup.make(Rpc.make("Resize", { payload: { id: Schema.Finite }, success: Schema.String }))
      const newer = PeerRpc.layerServer("images", Newer).pipe(
        Layer.provide(Newer.toLayer({
          Resize: ({ width }) => Effect.succeed(width),
          Crop: ({ id }) => Effect.succeed(id)
        })),
        Layer.provideMerge(Layer.orDie(PeerRpc.layer()))
      )
      const cluster = yield* TestCluster.make({ layer: (self) => self.name === "d" ? newer : members(self) })
      const [a] = yield* cluster.startAll(["a", "b", "c"])
      yield* TestClock.adjust("3 seconds")
      const ask = <E>(call: Effect.Effect<unknown, E, Services | Scope.Scope>) =>
        a.run(Effect.flip(Effect.scoped(Effect.asVoid(call))))
      const errors = [
        yield* ask(Effect.flatMap(PeerRpc.client("images", Newer), (client) => client.Resize({ id: "x", width: 1 }))),
        yield* ask(Effect.flatMap(PeerRpc.client("images", Newer), (client) => client.Crop({ id: "x" }))),
        yield* ask(Effect.flatMap(PeerRpc.client("images", Older), (client) => client.Resize({ id: 1 })))
      ]
      assert.deepStrictEqual(errors.map((error) => error._tag === "OtherSchema" && error.reason), [
        "answer",
        "procedure-unknown",
        "payload"
      ])
      yield* cluster.start("d")
      yield* TestClock.adjust("3 seconds")
      const sizes = Effect.gen(function*() {
        const client = yield* PeerRpc.client("images", Newer)
        return yield* Effect.forEach([1, 2, 3, 4, 5, 6, 7, 8], (width) => client.Resize({ id: "x", width }))
      })
      assert.deepStrictEqual(yield* a.run(Effect.scoped(sizes)), [1, 2, 3, 4, 5, 6, 7, 8])
    }))
})
