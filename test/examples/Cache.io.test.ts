/** Deploys the tiered cache on real sockets, with a single seed. */
import { assert, it } from "@effect/vitest"
import { Context, Effect, Exit, Layer, Logger, Option, Schedule, Scope } from "effect"
import { Cache, cache } from "../../examples/layers/cache.ts"
import { Membership, NodeMember, Roles } from "../../src/index.ts"

const start = Effect.fnUntraced(function*(name: string, bind: string, join: ReadonlyArray<string>) {
  const scope = yield* Scope.fork(yield* Effect.scope)
  const layer = Layer.fresh(Layer.provideMerge(cache, NodeMember.layer({ name, bind, join })))
  const context = yield* Layer.buildWithScope(layer, scope)
  const { port } = (yield* Context.get(context, Membership.Membership).self).address
  const roles = Context.get(context, Roles.Roles).current
  return { ...Context.get(context, Cache), roles, address: `127.0.0.1:${port}`, stop: Scope.close(scope, Exit.void) }
})

const until = <E>(condition: Effect.Effect<boolean, E>) =>
  Effect.repeat(condition, { until: (holds) => holds, schedule: Schedule.spaced("20 millis") })

it.live("the cache keeps its contents through a rolling restart and a blue-green deploy", () =>
  Effect.gen(function*() {
    const seed = yield* start("a", "127.0.0.1:0", [])
    const join = [seed.address]
    const members = new Map([["a", seed]])
    for (const name of "bcd") members.set(name, yield* start(name, "127.0.0.1:0", join))
    const written = new Map<string, string>()
    const write = (through: typeof seed, key: string) =>
      Effect.map(through.set(key, `value of ${key}`), () => written.set(key, `value of ${key}`))
    const hasEverything = (member: typeof seed) =>
      Effect.map(
        Effect.forEach(written, ([key, value]) => Effect.map(member.get(key), Option.contains(value))),
        (found) => found.every(Boolean)
      )
    for (const [name, member] of members) yield* write(member, `first from ${name}`)

    for (const [name, former] of members) {
      yield* write(former, `last from ${name}`)
      yield* former.stop
      const member = yield* start(name, former.address, join)
      members.set(name, member)
      yield* write(member, `again from ${name}`)
    }

    const green = yield* Effect.forEach("efgh", (name) => start(name, "127.0.0.1:0", join))
    for (const [index, member] of green.entries()) yield* write(member, `from green ${index}`)
    yield* Effect.forEach(members.values(), ({ stop }) => stop, { concurrency: "unbounded" })
    assert.strictEqual(written.size, 16)
    yield* write(green[0] ?? assert.fail(), "after the deploy")
    // The master is never stale, so check it once instead of waiting for a lost key.
    const copies = yield* Effect.forEach(green, ({ copy }) => Effect.map(copy, Option.getOrUndefined))
    assert.deepStrictEqual(copies.find((copy) => copy?.has("after the deploy")), written)
    for (const member of green) yield* until(hasEverything(member))
  }).pipe(Effect.provide(Logger.layer([]))))
