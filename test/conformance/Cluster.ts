/** Runs the same scenarios on `TestCluster` in virtual time and on `NodeMember` with loopback sockets. */
import { it } from "@effect/vitest"
import { Context, Effect, Exit, Layer, Logger, Scope } from "effect"
import { TestClock } from "effect/testing"
import { randomInt } from "node:crypto"
import * as Net from "node:net"
import { Membership, NodeMember, Transport } from "../../src/index.ts"
import { TestCluster } from "../../src/testing/index.ts"

type Services = TestCluster.Services

export interface Handle<R> {
  readonly run: <A, E>(effect: Effect.Effect<A, E, R | Services>) => Effect.Effect<A>
  readonly stop: Effect.Effect<void>
}

export interface Cluster<R> {
  /** Starts a member that joins through `seeds`. Reusing the name of a stopped member restarts it. */
  readonly start: (name: string) => Effect.Effect<Handle<R>>
}

export interface Options<R, E> {
  readonly layer: (name: string) => Layer.Layer<R, E, Services>
  readonly tags?: (name: string) => Readonly<Record<string, string>>
  /** The members that every member joins through, which keep their addresses. Default: the members that are running. */
  readonly seeds?: ReadonlyArray<string>
}

export interface Driver {
  readonly make: <R, E>(options: Options<R, E>) => Effect.Effect<Cluster<R>, never, Scope.Scope>
  /** Lets time pass until `check` succeeds with true. */
  readonly until: (check: Effect.Effect<boolean>) => Effect.Effect<void>
}

const poll = (pause: Effect.Effect<void>) =>
  Effect.fnUntraced(function*(check: Effect.Effect<boolean>) {
    for (let polls = 0; !(yield* check); polls++) {
      if (polls > 3000) return yield* Effect.die(new Error("the condition never held"))
      yield* pause
    }
  })

const virtual: Driver = {
  until: poll(TestClock.adjust("20 millis")),
  make: Effect.fnUntraced(function*({ layer, seeds, tags }) {
    const running: Array<string> = []
    const cluster = yield* TestCluster.make({
      layer: ({ name }) => layer(name),
      tags: tags && (({ name }) => tags(name)),
      seeds,
      membership: () => seeds ? {} : { join: running.map((ip) => `${ip}:7946`) }
    })
    return {
      start: (name) =>
        Effect.map(Effect.orDie(Effect.tap(cluster.start(name), TestClock.adjust(1))), (member) => {
          running.push(member.ip)
          const forget = Effect.sync(() => running.splice(running.indexOf(member.ip), 1))
          return {
            run: (effect) => Effect.orDie(member.run(effect)),
            stop: Effect.andThen(forget, Effect.orDie(member.stop))
          }
        })
    }
  })
}

/** Finds a free address below the ephemeral ports, so that no connection takes it while its member is stopped. */
const freeAddress: Effect.Effect<string> = Effect.callback((resume) => {
  const port = randomInt(20_000, 30_000)
  const server = Net.createServer().once("error", () => resume(freeAddress))
  server.listen(port, "127.0.0.1", () => server.close(() => resume(Effect.succeed(`127.0.0.1:${port}`))))
})

const real: Driver = {
  until: poll(Effect.sleep("20 millis")),
  make: Effect.fnUntraced(function*<R, E>({ layer, seeds, tags }: Options<R, E>) {
    const parent = yield* Effect.scope
    const join: Array<string> = []
    const fixed = seeds && (yield* Effect.forEach(seeds, () => freeAddress))
    return {
      start: Effect.fnUntraced(function*(name) {
        const scope = yield* Scope.fork(parent)
        const bind = fixed?.[seeds?.indexOf(name) ?? -1] ?? "127.0.0.1:0"
        const member = NodeMember.layer({ name, bind, join: fixed ?? [...join], tags: tags?.(name) })
        const whole = Layer.fresh(Layer.provideMerge(layer(name), member))
        const context = yield* Effect.orDie(Layer.buildWithScope(whole, scope))
        const address = Transport.formatAddress((yield* Context.get(context, Membership.Membership).self).address)
        join.push(address)
        const forget = Effect.sync(() => join.splice(join.indexOf(address), 1))
        return {
          run: <A, E2>(effect: Effect.Effect<A, E2, R | Services>) =>
            Effect.orDie(Effect.provideContext(effect, context)),
          stop: Effect.andThen(forget, Scope.close(scope, Exit.void))
        }
      })
    }
  })
}

/** Declares one test for each driver. */
export const scenario = (name: string, run: (driver: Driver) => Effect.Effect<void, never, Scope.Scope>): void => {
  const quiet = Effect.provide(Logger.layer([]))
  it.effect(`${name} (virtual time)`, () => quiet(run(virtual)))
  it.live(`${name} (sockets)`, () => quiet(run(real)))
}
