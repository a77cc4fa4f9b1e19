import { assert, describe, it } from "@effect/vitest"
import { Context, Effect, Fiber, Layer, Logger, Option, References, Schema } from "effect"
import { TestClock } from "effect/testing"
import { Handover, Member, Roles } from "../../../src/index.ts"
import { TestCluster } from "../../../src/testing/index.ts"

class Text extends Context.Service<Text, Handover.State<string>>()("Text") {}

const layerOf = (schema: Schema.Codec<string> = Schema.String) =>
  Layer.merge(Handover.layerState(Text, { schema, initial: "" }), Handover.layer).pipe(Layer.provideMerge(Roles.layer))
const get = Text.use(({ get }) => get)
const set = (text: string) => Text.use(({ update }) => update(() => text))
const transfer = (to: string) => Handover.Handover.use(({ transfer }) => transfer(Member.id(to)))
const role = Roles.Roles.use(({ current }) => Effect.map(current, ({ role }) => role))

/** Starts the members one second apart, so that the first is the oldest. */
const startAll = Effect.fnUntraced(function*<R, E>(cluster: TestCluster.TestCluster<R, E>, names: string) {
  const members = yield* Effect.forEach(names, (name) => Effect.tap(cluster.start(name), TestClock.adjust("1 second")))
  yield* TestClock.adjust("3 seconds")
  return (name: string) => members[names.indexOf(name)] ?? assert.fail(name)
})

const quiet = Effect.provide(Logger.layer([]))

it.effect("a new cluster's state waits for a previous cluster only if the test names seeds", () =>
  Effect.gen(function*() {
    for (const seeds of [undefined, ["a"]]) {
      const a = yield* (yield* TestCluster.make({ layer: layerOf(), seeds })).start("a")
      yield* TestClock.adjust("500 millis")
      const writing = yield* a.fork(set("first"))
      yield* TestClock.adjust("500 millis")
      assert.strictEqual(writing.pollUnsafe()?._tag, seeds === undefined ? "Success" : undefined)
    }
  }).pipe(quiet))

describe("Roles.layer", () => {
  it.effect("assigns a master, about sqrt(N) replicas and workers", () =>
    Effect.gen(function*() {
      const member = yield* startAll(yield* TestCluster.make({ layer: Roles.layer }), "abcdefghi")
      const roles = yield* Effect.forEach("abcdefghi", (name) => member(name).run(role))
      assert.deepStrictEqual(roles, ["master", ...Array(3).fill("replica"), ...Array(5).fill("worker")])
    }).pipe(quiet))

  it.effect("never elects a member that is not eligible", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.make({ layer: ({ name }) => Roles.layerWith({ eligible: name !== "a" }) })
      assert.strictEqual(yield* (yield* startAll(cluster, "ab"))("b").run(role), "master")
    }).pipe(quiet))

  it.effect("shares the roles of a node", () =>
    Effect.gen(function*() {
      const member = yield* startAll(yield* TestCluster.makeNodes({ layer: layerOf() }), "ab")
      yield* member("a").run(set("kept"))
      yield* member("a").stop
      assert.strictEqual(yield* member("b").run(get), "kept")
    }).pipe(quiet))
})

describe("Handover.layerState", () => {
  it.effect("resumes from a replica's copy after the master crashes", () =>
    Effect.gen(function*() {
      const member = yield* startAll(yield* TestCluster.make({ layer: layerOf() }), "abcd")
      yield* member("a").run(set("copied"))
      yield* TestClock.adjust("2 seconds")
      const copies = yield* Effect.forEach("bd", (name) => member(name).run(Text.use(({ copy }) => copy)))
      assert.deepStrictEqual(copies, [Option.some("copied"), Option.none()])
      yield* member("a").kill
      yield* TestClock.adjust("1 second")
      assert.strictEqual(yield* member("b").run(get), "copied")
    }).pipe(quiet))

  it.effect("goes to a member that is still joining when the only other one stops", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.make({ layer: layerOf(), network: { latency: [20, 20] } })
      const a = (yield* startAll(cluster, "a"))("a")
      yield* a.run(set("kept"))
      const b = yield* cluster.start("b")
      for (let ms = 0; ms < 1000 && (yield* b.run(role)) !== "replica"; ms++) yield* TestClock.adjust(1)
      assert.deepStrictEqual((yield* cluster.views).a, { a: "alive" })

      yield* a.stop
      assert.strictEqual(yield* b.run(get), "kept")
    }).pipe(quiet))

  it.effect("keeps the state on the master if the successor rejects it", () => {
    const warnings: Array<unknown> = []
    const logger = Logger.make(({ fiber, logLevel }) => {
      if (logLevel === "Warn") warnings.push(fiber.getRef(References.CurrentLogAnnotations)["reason"])
    })
    return Effect.gen(function*() {
      const short = Schema.String.check(Schema.isMaxLength(3))
      const cluster = yield* TestCluster.make({ layer: ({ name }) => layerOf(name === "b" ? short : undefined) })
      const member = yield* startAll(cluster, "abc")
      yield* member("a").run(set("too long"))
      const error = yield* member("a").run(Effect.flip(transfer("b")))
      assert.strictEqual(error._tag, "HandoverRefused")
      assert.include(error.message, `the state "Text" does not match the schema on b`)
      assert.strictEqual(yield* member("a").run(get), "too long")
      yield* member("a").stop
      assert.include(warnings, error.message)
      assert.strictEqual(yield* member("c").run(get), "too long")
    }).pipe(Effect.provide(Logger.layer([logger])))
  })

  it.effect("rejects a value that is too large, and keeps the last one", () =>
    Effect.gen(function*() {
      const member = yield* startAll(yield* TestCluster.make({ layer: layerOf() }), "ab")
      yield* member("a").run(set("small"))
      const error = yield* member("a").run(Effect.flip(set("x".repeat(16 * 1024 * 1024))))
      assert.include(error.message, "is larger than 15 MiB")
      yield* member("a").run(transfer("b"))
      assert.strictEqual(yield* member("b").run(get), "small")
    }).pipe(quiet))

  it.effect("loses no write if the successor dies at any point of the handover", () =>
    Effect.gen(function*() {
      const outcomes = new Set<string>()
      for (let delay = 0; delay <= 48; delay += 4) {
        yield* Effect.scoped(Effect.gen(function*() {
          const cluster = yield* TestCluster.make({ layer: layerOf(), network: { latency: [4, 4] } })
          const member = yield* startAll(cluster, "abc")
          yield* member("a").run(set("latest"))
          const handover = yield* member("a").fork(Effect.result(transfer("c")))
          yield* TestClock.adjust(delay)
          yield* member("c").kill
          yield* TestClock.adjust("15 seconds")
          const result = yield* Fiber.join(handover)
          outcomes.add(result._tag === "Success" ? "done" : result.failure._tag)
          const values = yield* Effect.forEach("ab", (name) => member(name).run(Effect.option(get)))
          assert.deepStrictEqual(values.filter(Option.isSome), [Option.some("latest")], `after ${delay} ms`)
        }))
      }
      assert.include([...outcomes], "HandoverRefused")
    }).pipe(quiet))
})
