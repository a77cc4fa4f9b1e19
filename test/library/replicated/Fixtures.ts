/** A small map on a simulated cluster, for tests of single scenarios. */
import { Context, Effect, Layer, Logger, Option, Schema } from "effect"
import { TestClock } from "effect/testing"
import { Handover, Member, Roles, SharedMap } from "../../../src/index.ts"
import { TestCluster } from "../../../src/testing/index.ts"

export class Stock extends Context.Service<Stock, SharedMap.SharedMap<string>>()("Stock") {}

export const get = (key: string) => Stock.use(({ get }) => Effect.map(get(key), Option.getOrUndefined))
export const set = (key: string, value: string, options?: Handover.WriteOptions) =>
  Stock.use(({ set }) => set(key, value, options))
export const remove = (key: string) => Stock.use(({ remove }) => remove(key))
export const increment = Stock.use(({ update }) =>
  update("count", (count) => Option.some(`${Number(Option.getOrNull(count)) + 1}`))
).pipe(Effect.map((count) => Number(Option.getOrNull(count))))
export const size = Stock.use(({ copy }) => Effect.map(copy, (copy) => Option.getOrUndefined(copy)?.size))
export const fill = (prefix: string, count: number, value = "full") =>
  Effect.forEach(Array(count).keys(), (i) => set(`${prefix} ${i}`, value), { concurrency: 256, discard: true })
export const transfer = (to: string) => Handover.Handover.use(({ transfer }) => transfer(Member.id(to)))

export type Options = Partial<Handover.MapOptions<string, string>>

/** Starts the members one after another, with `a` as their seed. Members from `x` on run a second release, and
 * those from `e` on are in a second zone. */
export const start = Effect.fnUntraced(function*(names: string, options: Options | ((name: string) => Options) = {}) {
  const losses: Array<Handover.Loss> = []
  const logs: Array<string> = []
  const onLoss = (loss: Handover.Loss) => Effect.sync(() => void losses.push(loss))
  const cluster = yield* TestCluster.make({
    seeds: ["a"],
    membership: ({ name }) => {
      const metadata = { release: name < "x" ? "1" : "2", tags: { zone: name < "e" ? "east" : "west" } }
      return { metadata: new TextEncoder().encode(JSON.stringify(metadata)) }
    },
    layer: ({ name }) =>
      SharedMap.layer(Stock, {
        schema: Schema.String,
        onLoss,
        ...(typeof options === "function" ? options(name) : options)
      }).pipe(
        Layer.merge(Handover.layer),
        Layer.provideMerge(Roles.layer)
      )
  }).pipe(Effect.provide(Logger.layer([Logger.map(Logger.formatLogFmt, (line) => logs.push(line))])))
  const members = new Map<string, Effect.Success<ReturnType<typeof cluster.start>>>()
  const add = (names: string) =>
    Effect.forEach(
      names,
      (name) =>
        Effect.andThen(Effect.map(cluster.start(name), (member) => members.set(name, member)), TestClock.adjust(200))
    )
  yield* Effect.addFinalizer(() => Effect.forEach(members.values(), ({ kill }) => kill))
  yield* add(names)
  yield* TestClock.adjust("3 seconds")
  return {
    add,
    cluster,
    logs,
    losses,
    on: (name: string) => members.get(name) as Effect.Success<ReturnType<typeof cluster.start>>
  }
})
