import { assert, describe, it } from "@effect/vitest"
import { Context, Effect, Layer, Logger, Option, Schema, Stream } from "effect"
import { Rpc, RpcGroup } from "effect/rpc"
import { TestClock } from "effect/testing"
import { ClusterManager, Handover, Member, Membership, PeerRpc, Roles } from "../../../src/index.ts"
import { TestCluster } from "../../../src/testing/index.ts"

class Count extends Context.Service<Count, Handover.ReplicatedState<number>>()("Count") {}
class Stock extends Context.Service<Stock, Handover.ReplicatedMap<string>>()("Stock") {}

const states = (schema: Schema.Codec<string> = Schema.NonEmptyString, prefer?: "availability") =>
  Layer.mergeAll(
    Handover.layerState(Count, { schema: Schema.Int, initial: 0, prefer }),
    Handover.layerMap(Stock, { schema, prefer }),
    Handover.layer
  )
const layer = Layer.provideMerge(states(), Roles.layer)
const available = Layer.provideMerge(states(undefined, "availability"), Roles.layer)

const roles = Roles.Roles.use(({ current }) => current)
const setCount = (n: number) => Count.use(({ update }) => update(() => n))
const count = Count.use(({ get }) => get)
const set = (key: string, value: string) => Stock.use(({ set }) => set(key, value))
const get = (key: string) => Stock.use(({ get }) => Effect.map(get(key), Option.getOrUndefined))
const fill = (size: number, value: string) =>
  Stock.use(({ modify }) =>
    Effect.forEach(Array(size).keys(), (i) => modify(`key ${i}`, () => [undefined, Option.some(value)]), {
      discard: true
    })
  )
const transfer = (to: string) => Handover.Handover.use(({ transfer }) => transfer(Member.id(to)))
const collect = <A, R>(stream: Stream.Stream<A, never, R>, into: Array<A>) =>
  Stream.runForEach(stream, (item) => Effect.sync(() => into.push(item)))
const losses = Count.use(({ losses }) => Stream.runCollect(Stream.interruptWhen(losses, Effect.sleep(1))))

/** Starts the members one after another, with the first as their only seed. */
const start = Effect.fnUntraced(function*<R, E>(
  names: string,
  layer: TestCluster.Options<R, E, TestCluster.Services>["layer"]
) {
  const cluster = yield* TestCluster.make({ layer, seeds: [names[0] ?? ""] })
  const members = yield* Effect.forEach(names, (name) => Effect.tap(cluster.start(name), TestClock.adjust(500)))
  yield* TestClock.adjust("4 seconds")
  return { cluster, on: (name: string | undefined) => members[names.indexOf(name ?? "?")] ?? assert.fail(name) }
})

const quiet = Effect.provide(Logger.layer([]))

describe("reads", () => {
  it.effect("a worker reads from its replica and then from its cache, without the master", () =>
    Effect.gen(function*() {
      const { cluster, on } = yield* start("abcd", layer)
      yield* on("d").run(set("apples", "3"))
      yield* on("a").run(setCount(7))
      yield* TestClock.adjust(300)
      const { replica, replicas, role } = yield* on("d").run(roles)
      assert.strictEqual(role, "worker")
      assert.include(replicas, replica)
      for (const other of "abc") if (other !== replica) yield* cluster.cut(on("d"), on(other))
      assert.deepStrictEqual(
        [yield* on("d").run(get("apples")), yield* on("d").run(Count.use(({ read }) => read))],
        ["3", 7]
      )
      yield* TestClock.adjust(100)
      yield* on("d").run(get("apples"))
      yield* on("a").run(set("apples", "4"))
      yield* TestClock.adjust(200)
      yield* cluster.cut(on("d"), on(replica))
      assert.strictEqual(yield* on("d").run(get("apples")), "4")
      assert.strictEqual((yield* on("d").run(Effect.flip(get("pears"))))._tag, "NoCopy")
    }).pipe(quiet))

  it.effect("a worker keeps reading when its replica fails", () =>
    Effect.gen(function*() {
      const { on } = yield* start("abcde", layer)
      yield* on("a").run(set("apples", "3"))
      yield* TestClock.adjust(200)
      yield* on("e").run(get("apples"))
      yield* TestClock.adjust(200)
      yield* on("e").run(get("apples"))
      yield* on((yield* on("e").run(roles)).replica).kill
      yield* on("a").run(set("apples", "4"))
      yield* TestClock.adjust(500)
      assert.strictEqual(yield* on("e").run(get("apples")), "4")
    }).pipe(quiet))

  it.effect("every tier sees the changes in order, across a handover", () =>
    Effect.gen(function*() {
      const { on } = yield* start("abcd", layer)
      const seen = Array.from(
        "abd",
        (name) => ({ name, keys: [] as Array<Handover.Change<string>>, counts: [] as Array<number> })
      )
      for (const { counts, keys, name } of seen) {
        yield* on(name).fork(Stock.use(({ changes }) => collect(changes, keys)))
        yield* on(name).fork(Count.use(({ changes }) => collect(changes, counts)))
      }
      const key = "\ufeff\"odd\"\ud800"
      for (const change of [set(key, "1"), setCount(1), transfer("c"), Stock.use(({ remove }) => remove(key))]) {
        yield* TestClock.adjust(300)
        yield* on("a").run(Effect.asVoid<unknown, Error, Count | Stock | Handover.Handover>(change))
      }
      yield* on("c").run(setCount(2))
      yield* TestClock.adjust(300)
      for (const { counts, keys, name } of seen) {
        const first = name === "d" ? [{ _tag: "Reset" } as const] : []
        assert.deepStrictEqual(keys, [...first, { _tag: "Set", key, value: "1" }, { _tag: "Remove", key }], name)
        assert.deepStrictEqual(counts, [0, 1, 2], name)
      }
    }).pipe(quiet))

  it.effect("a change to a large map is decoded nowhere, and a worker can take the map over", () => {
    let decoded = 0
    const counting = Schema.String.check(Schema.makeFilter(() => ++decoded > 0))
    return Effect.gen(function*() {
      const { on } = yield* start("abcd", Layer.provideMerge(states(counting), Roles.layer))
      yield* on("a").run(fill(4500, "full"))
      yield* TestClock.adjust(500)
      decoded = 0
      yield* on("a").run(set("key 7", "changed"))
      yield* TestClock.adjust(500)
      assert.strictEqual(decoded, 1) // the encoding
      yield* on("a").run(transfer("d"))
      const copy = Option.getOrThrow(yield* on("d").run(Stock.use(({ copy }) => copy)))
      assert.deepStrictEqual([copy.size, copy.get("key 7"), copy.get("key 4499")], [4500, "changed", "full"])
    }).pipe(quiet)
  })

  it.effect("a member that becomes a worker gives up its copy, and still reads current values", () =>
    Effect.gen(function*() {
      const { on } = yield* start("abcd", layer)
      yield* on("a").run(Effect.andThen(set("apples", "3"), transfer("d")))
      yield* on("d").run(transfer("a"))
      yield* TestClock.adjust("20 seconds")
      yield* on("a").run(set("apples", "4"))
      yield* TestClock.adjust(200)
      assert.isTrue(Option.isNone(yield* on("d").run(Stock.use(({ copy }) => copy))))
      assert.strictEqual(yield* on("d").run(get("apples")), "4")
    }).pipe(quiet))
})

describe("concurrent writes", () => {
  it.effect("each gets its own result, whatever its size", () =>
    Effect.gen(function*() {
      const { on } = yield* start("ab", layer)
      const values = Array.from({ length: 600 }, (_, i) => i % 7 === 0 ? "" : "x".repeat(i < 24 ? 900_000 : i))
      const accepted = yield* on("b").run(
        Effect.forEach(values, (value, i) => Effect.isSuccess(set(`${i}`, value)), { concurrency: "unbounded" })
      )
      assert.deepStrictEqual(accepted, values.map((value) => value !== ""))
      const stored = yield* on("a").run(Effect.forEach(values, (_, i) => get(`${i}`)))
      assert.deepStrictEqual(stored.map((value) => value?.length), values.map(({ length }) => length || undefined))
    }).pipe(quiet))

  it.effect("an interrupted write is not sent to the next master, but the rest of its batch is", () =>
    Effect.gen(function*() {
      const { cluster, on } = yield* start("abc", layer)
      for (const other of "bc") yield* cluster.cut(on("a"), on(other))
      const writes = [Effect.ignore(Effect.timeout(set("apples", "1"), 20)), set("pears", "2")]
      yield* on("c").run(Effect.all(writes, { concurrency: 2 }))
      assert.deepStrictEqual(yield* on("b").run(Effect.forEach(["apples", "pears"], get)), [undefined, "2"])
    }).pipe(quiet))
})

describe("bad input", () => {
  it.effect("a map rejects an invalid or oversized value, and keeps the last good one", () =>
    Effect.gen(function*() {
      const { on } = yield* start("ab", layer)
      yield* on("a").run(set("apples", "3"))
      const cases = [
        ["a", "", `cannot store the key "apples"`],
        ["b", "", `cannot store the key "apples"`],
        ["b", "x".repeat(2 ** 20), "limited to 1 MiB"]
      ] as const
      for (const [name, value, cause] of cases) {
        const error = yield* on(name).run(Effect.flip(set("apples", value)))
        assert.instanceOf(error, Handover.InvalidEntry)
        assert.include(error.message, cause)
      }
      assert.strictEqual(yield* on("a").run(get("apples")), "3")
    }).pipe(quiet))

  it.effect("a full map rejects a new key until another is removed", () =>
    Effect.gen(function*() {
      const { on } = yield* start("a", layer)
      const large = "x".repeat(2 ** 20 - 100)
      assert.include((yield* on("a").run(Effect.flip(fill(300, large)))).message, "larger than 256 MiB")
      yield* on("a").run(Stock.use(({ remove }) => remove("key 0")))
      yield* TestClock.adjust(200)
      yield* on("a").run(set("key 300", large))
    }).pipe(quiet))

  it.effect("a value that cannot be encoded is reported, and the replicas keep the last good one", () =>
    Effect.gen(function*() {
      const { on } = yield* start("ab", available)
      yield* on("a").run(setCount(42))
      yield* TestClock.adjust("2 seconds")
      yield* on("a").run(setCount(42.5))
      yield* TestClock.adjust("2 seconds")
      const [loss, ...more] = yield* on("a").run(losses)
      assert.deepStrictEqual([loss?.reason, more], ["invalid", []])
      assert.include(loss?.message, `the state "Count" does not match the master's schema`)
      yield* on("a").stop
      assert.strictEqual(yield* on("b").run(count), 42)
    }).pipe(quiet))

  it.effect("masterCall names a misspelled service", () =>
    Effect.gen(function*() {
      const { on } = yield* start("ab", Roles.layer)
      const error = yield* on("b").run(Effect.scoped(Effect.gen(function*() {
        const { forMember } = yield* PeerRpc.router("cahce", RpcGroup.make(Rpc.make("Ping")))
        const { masterCall } = yield* ClusterManager.ClusterManager
        return yield* Effect.flip(
          masterCall(({ id }) => forMember(id).Ping(), { retryOn: ({ _tag }) => _tag === "NoPeer" })
        )
      })))
      assert.strictEqual(error._tag, "NoMaster")
      assert.include(error.message, `no member serves "cahce"`)
    }).pipe(quiet))
})

describe("losses", () => {
  it.effect("a first start and a handover report nothing, and a restart from the initial value is reported", () =>
    Effect.gen(function*() {
      const { on } = yield* start("abcd", layer)
      yield* on("a").run(Effect.andThen(setCount(42), transfer("b")))
      for (const name of "abcd") assert.deepStrictEqual(yield* on(name).run(losses), [])
      for (const name of "abc") yield* on(name).kill
      yield* TestClock.adjust("30 seconds")
      assert.match((yield* on("d").run(Effect.flip(count))).message, /waiting for ., ., .,.*Membership\.forget/)

      for (const name of "abc") yield* on("d").run(Membership.Membership.use(({ forget }) => forget(Member.id(name))))
      yield* TestClock.adjust("1 second")
      assert.strictEqual(yield* on("d").run(count), 0)
      assert.deepStrictEqual((yield* on("d").run(losses)).map(({ reason }) => reason), ["failover", "reset"])
    }).pipe(quiet))

  it.effect("an outdated copy goes on only once its loss is accepted", () =>
    Effect.gen(function*() {
      const { cluster, on } = yield* start("abc", layer)
      yield* on("a").run(setCount(1))
      yield* cluster.partition([on("a"), on("b")], [on("c")])
      yield* on("a").run(setCount(2))
      for (const name of "ab") yield* on(name).kill
      yield* cluster.heal
      const members = [on("c"), ...yield* cluster.startAll(["a", "b"])]
      yield* TestClock.adjust("45 seconds")
      const { master: name } = yield* on("c").run(roles)
      const master = members.find((member) => member.name === name) ?? assert.fail()
      assert.include((yield* master.run(Effect.flip(count))).message, "Handover.acceptLoss")

      yield* on("c").run(Effect.andThen(Handover.acceptLoss, Effect.sleep(1000)))
      assert.strictEqual(yield* master.run(count), 1)
      assert.deepStrictEqual((yield* master.run(losses)).map(({ reason }) => reason), ["failover"])
    }).pipe(quiet))

  it.effect("a master that is cut off leaves its update in doubt, and reports no loss afterward", () =>
    Effect.gen(function*() {
      const { cluster, on } = yield* start("abc", layer)
      yield* on("a").run(setCount(1))
      yield* cluster.partition([on("a")], [on("b"), on("c")])
      assert.strictEqual((yield* on("a").run(Effect.flip(setCount(2))))._tag, "InDoubt")
      assert.strictEqual((yield* on("a").run(Effect.flip(setCount(3))))._tag, "NotMaster")

      yield* on("b").run(setCount(4))
      yield* Effect.andThen(cluster.heal, TestClock.adjust("40 seconds"))
      assert.strictEqual(yield* on("a").run(Count.use(({ read }) => read)), 4)
      assert.deepStrictEqual(yield* on("b").run(losses), [])
    }).pipe(quiet))

  it.effect("a master that is cut off shows its unconfirmed writes to no reader", () =>
    Effect.gen(function*() {
      const { cluster, on } = yield* start("abc", layer)
      yield* on("a").run(Effect.andThen(setCount(1), set("lock", "free")))
      const seen: Array<unknown> = []
      yield* on("a").fork(Count.use(({ changes }) => collect(changes, seen)))
      yield* on("a").fork(Stock.use(({ changes }) => collect(changes, seen)))
      yield* TestClock.adjust(100)

      yield* cluster.partition([on("a")], [on("b"), on("c")])
      yield* on("a").fork(Effect.ignore(setCount(2)))
      yield* on("a").fork(Effect.ignore(Stock.use(({ modify }) => modify("lock", () => [0, Option.some("mine")]))))
      yield* TestClock.adjust(300)
      assert.isUndefined(yield* on("a").run(get("untouched")))
      const reads = [Effect.flip(Count.use(({ read }) => read)), Effect.flip(get("lock"))] as const
      const errors = yield* on("a").run(Effect.all(reads, { concurrency: 2 }))
      assert.deepStrictEqual(errors.map(({ _tag }) => _tag), ["NoCopy", "NoCopy"])
      assert.isTrue(Option.isNone(yield* on("a").run(Stock.use(({ copy }) => copy))))

      yield* on("b").run(Effect.andThen(setCount(4), set("lock", "theirs")))
      yield* Effect.andThen(cluster.heal, TestClock.adjust("40 seconds"))
      assert.strictEqual(yield* on("a").run(get("lock")), "theirs")
      assert.include(seen, 4)
      assert.notInclude(seen, 2)
      assert.notInclude(JSON.stringify(seen), "mine")
    }).pipe(quiet))

  it.effect("the last member logs a warning when it discards the state", () => {
    const warnings: Array<string> = []
    const logger = Logger.map(Logger.formatLogFmt, (line) => line.includes("level=WARN") && warnings.push(line))
    return Effect.gen(function*() {
      const { on } = yield* start("a", layer)
      yield* on("a").run(setCount(42))
      yield* on("a").stop
      assert.lengthOf(warnings, 1)
      assert.match(warnings[0] ?? "", /reason=shutdown.*Count.*is discarded/)
    }).pipe(Effect.provide(Logger.layer([logger])))
  })

  it.effect("after a partition, the majority's updates win even if the minority has a later master", () =>
    Effect.gen(function*() {
      const { cluster, on } = yield* start("abc", available)
      yield* on("a").run(setCount(1))
      yield* TestClock.adjust("1 second")
      yield* cluster.partition([on("a"), on("b")], [on("c")])
      yield* TestClock.adjust("30 seconds")
      yield* on("a").run(setCount(2))
      yield* on("c").run(setCount(3))
      yield* cluster.heal
      yield* TestClock.adjust("40 seconds")
      assert.deepStrictEqual(yield* Effect.forEach("abc", (name) => on(name).run(Count.use(({ read }) => read))), [
        2,
        2,
        2
      ])
      assert.deepStrictEqual((yield* on("a").run(losses)).map(({ reason }) => reason), ["conflict"])
    }).pipe(quiet))
})

describe("elections", () => {
  it.effect("each group elects its own master, and keeps it when the metadata changes", () =>
    Effect.gen(function*() {
      const groups: Record<string, string> = { a: "orders", b: "search", d: "orders", e: "search" }
      const { on } = yield* start(
        "abcdef",
        ({ name }) => Layer.provideMerge(states(), Roles.layerWith({ group: groups[name] }))
      )
      yield* on("a").run(Membership.Membership.use(({ setMetadata }) => setMetadata(new TextEncoder().encode("{}"))))
      for (const name of "def") yield* on(name).run(set("owner", name))
      yield* on("b").stop
      yield* TestClock.adjust("1 second")
      const found = yield* Effect.forEach(
        "acdef",
        (name) => on(name).run(Effect.all([Effect.map(roles, ({ master }) => `${master}`), get("owner")]))
      )
      assert.deepStrictEqual(found, [["a", "d"], ["c", "f"], ["a", "d"], ["e", "e"], ["c", "f"]])
    }).pipe(quiet))

  it.effect("rejects a second group, and a name that is too long", () =>
    Effect.gen(function*() {
      const two = Layer.provide(Roles.layerWith({ group: "search" }), Roles.layerWith({ group: "orders" }))
      for (
        const [layer, cause] of [
          [two, "already elects"],
          [Roles.layerWith({ group: "x".repeat(59) }), "58 bytes"]
        ] as const
      ) {
        const defect = yield* Effect.catchDefect(start("a", layer), Effect.succeed)
        assert.include(String(defect), cause)
      }
    }).pipe(quiet))

  it.effect("a stopping master prefers a member of the new release", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.make({
        layer,
        membership: ({ name }) => ({ metadata: new TextEncoder().encode(`{"release":"${name === "c" ? 2 : 1}"}`) })
      })
      const [a, , c] = yield* Effect.forEach("abc", (name) => Effect.tap(cluster.start(name), TestClock.adjust(2000)))
      yield* a?.run(setCount(42)) ?? Effect.void
      yield* a?.stop ?? Effect.void
      assert.strictEqual(yield* c?.run(count) ?? Effect.succeed(0), 42)
    }).pipe(quiet))
})
