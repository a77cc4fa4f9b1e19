/** Checks that `TestCluster` and `NodeMember` behave alike. */
import { assert, describe } from "@effect/vitest"
import { Effect, Fiber, Layer, Option, Schema, Stream } from "effect"
import { Rpc, RpcGroup } from "effect/rpc"
import { Cache, cache } from "../../examples/layers/cache.ts"
import { Leader, Membership, PeerRpc, Query, Roles, UserEvent } from "../../src/index.ts"
import { type Driver, type Handle, scenario } from "../conformance/Cluster.ts"

const Note = UserEvent.define({ name: "note", payload: Schema.String })
const members = Membership.Membership.use(({ members }) => members)
const sees = <R>({ until }: Driver, member: Handle<R>, alive: number) =>
  until(Effect.map(member.run(members), (all) => all.filter(({ status }) => status === "alive").length === alive))

const Who = RpcGroup.make(Rpc.make("Who", { success: Schema.String }))
const who = (name: string) =>
  PeerRpc.layerServer("who", Who).pipe(
    Layer.provide(Who.toLayer({ Who: () => Effect.succeed(name) })),
    Layer.provideMerge(PeerRpc.layer())
  )
const peers = PeerRpc.PeerNetwork.use(({ peers }) => peers)

describe("A member", () => {
  scenario("is a member before its layers build, and until they have closed", (driver) =>
    Effect.gen(function*() {
      const seen: Array<string> = []
      const layer = (name: string) =>
        Layer.effectDiscard(Effect.gen(function*() {
          const { ready, self } = yield* Membership.Membership
          const record = (when: string) => Effect.map(self, ({ status }) => seen.push(`${name} ${when} ${status}`))
          yield* ready
          yield* record("opens")
          yield* Effect.addFinalizer(() =>
            Effect.andThen(record("closes"), Effect.orDie(Note.publish(`bye from ${name}`)))
          )
          yield* Effect.forkScoped(
            Stream.runForEach(Note.stream, ({ value }) => Effect.sync(() => seen.push(`${name} got ${value}`))),
            { startImmediately: true }
          )
        }))
      const cluster = yield* driver.make({ layer })
      const a = yield* cluster.start("a")
      const b = yield* cluster.start("b")
      yield* sees(driver, a, 2)
      yield* b.stop
      yield* driver.until(Effect.map(a.run(members), (all) => all[1]?.status === "left" && seen.length === 4))
      assert.deepStrictEqual(seen, ["a opens alive", "b opens alive", "b closes alive", "a got bye from b"])
    }))

  scenario("finishes a leader's finalizers before the next leader starts", (driver) =>
    Effect.gen(function*() {
      const steps: Array<string> = []
      const step = (text: string) => Effect.sync(() => steps.push(text))
      const layer = (name: string) =>
        Leader.layerRun(
          "job",
          Effect.acquireRelease(
            step(`${name} starts`),
            () => Effect.delay(step(`${name} ends`), name === "a" ? "1 second" : 0)
          )
        )
          .pipe(Layer.provide(Leader.layer({ settle: "100 millis" })))
      const cluster = yield* driver.make({ layer })
      const a = yield* cluster.start("a")
      yield* driver.until(Effect.sync(() => steps.length === 1))
      yield* sees(driver, yield* cluster.start("b"), 2)
      yield* a.stop
      yield* driver.until(Effect.sync(() => steps.length === 3))
      assert.deepStrictEqual(steps, ["a starts", "a ends", "b starts"])
    }))

  scenario("answers a query that it has no handler for", (driver) =>
    Effect.gen(function*() {
      const Load = Query.define({ name: "load", payload: Schema.String, response: Schema.Int })
      const cluster = yield* driver.make({ layer: () => Layer.empty })
      const a = yield* cluster.start("a")
      yield* cluster.start("b")
      yield* sees(driver, a, 2)
      const { missing } = yield* a.run(Load.ask("?"))
      assert.deepStrictEqual(missing.map(({ reason }) => reason), ["no-handler", "no-handler"])
    }))

  scenario("keeps its tags and services when it sets its metadata", (driver) =>
    Effect.gen(function*() {
      const cluster = yield* driver.make({ layer: who, tags: (name) => ({ zone: name }) })
      const a = yield* cluster.start("a")
      const b = yield* cluster.start("b")
      yield* b.run(Membership.Membership.use(({ setMetadata }) => setMetadata(new TextEncoder().encode(`{"load":3}`))))
      yield* driver.until(
        Effect.map(a.run(members), (all) => new TextDecoder().decode(all[1]?.meta).includes(`"load":3`))
      )
      yield* driver.until(Effect.map(a.run(peers), (all) => all.length === 2))
      const seen = (yield* a.run(peers)).find(({ id }) => id === "b")
      assert.deepStrictEqual([seen?.tags, seen?.serves], [{ zone: "b" }, ["who"]])
    }))

  scenario("sets raw metadata unchanged if it has nothing to keep", (driver) =>
    Effect.gen(function*() {
      const a = yield* (yield* driver.make({ layer: () => Layer.empty })).start("a")
      const set = Membership.Membership.use(({ self, setMetadata }) =>
        Effect.andThen(setMetadata(Uint8Array.of(255, 1)), self)
      )
      assert.deepStrictEqual([...(yield* a.run(set)).meta], [255, 1])
    }))

  scenario("knows which member owns a key", (driver) =>
    Effect.gen(function*() {
      const cluster = yield* driver.make({ layer: who })
      const a = yield* cluster.start("a")
      yield* cluster.start("b")
      yield* driver.until(Effect.map(a.run(peers), (all) => all.filter(({ serves }) => serves.length > 0).length === 2))
      const owners = yield* a.run(Effect.scoped(Effect.gen(function*() {
        const { forKey, ownerOf } = yield* PeerRpc.router("who", Who)
        return yield* Effect.forEach(
          "abcdefghijkl",
          (key) => Effect.all([Effect.map(ownerOf(key), Option.getOrThrow), forKey(key).Who()])
        )
      })))
      for (const [predicted, actual] of owners) {
        assert.strictEqual(predicted.id, actual)
      }
      assert.strictEqual(
        new Set(owners.map(([, actual]) => actual)).size,
        2
      )
    }))
})

describe("The tiered cache", () => {
  scenario("keeps every acknowledged write while all members are replaced", (driver) =>
    Effect.gen(function*() {
      const cluster = yield* driver.make({ layer: () => cache })
      const roles = Roles.Roles.use(({ current }) => current)
      const running: Array<Handle<Layer.Success<typeof cache>>> = []
      const add = Effect.fnUntraced(function*(name: string) {
        const member = yield* cluster.start(name)
        running.push(member)
        yield* driver.until(Effect.map(member.run(roles), ({ master }) => master !== undefined))
        return member
      })
      for (const name of ["a", "b", "c", "d"]) yield* add(name)
      const tiers = Effect.forEach(running, (member) => Effect.map(member.run(roles), ({ role }) => role))
      yield* driver.until(Effect.map(tiers, (all) => all.join() === "master,replica,replica,worker"))
      let written = 0
      for (const name of ["e", "f", "g", "h"]) {
        const member = yield* add(name)
        let isDone = false
        const write = Effect.gen(function*() {
          while (!isDone) {
            yield* (yield* Cache).set(`key ${written}`, `value ${written}`)
            written++
            yield* Effect.sleep("2 millis")
          }
        })
        const writer = yield* member.run(Effect.forkDetach(write, { startImmediately: true }))
        const before = written
        yield* running.shift()?.stop ?? Effect.void
        yield* driver.until(Effect.sync(() => written > before + 5 || writer.pollUnsafe() !== undefined))
        isDone = true
        yield* member.run(Fiber.join(writer))
      }
      const keys = Array.from({ length: written }, (_, i) => i)
      const read = Cache.use(({ get }) => Effect.forEach(keys, (i) => get(`key ${i}`)))
      const values = running[3]?.run(read) ?? Effect.succeed([])
      // Replicas receive the last writes with the next batch.
      yield* driver.until(Effect.map(values, (all) => all.every(Option.isSome)))
      assert.deepStrictEqual(yield* values, keys.map((i) => Option.some(`value ${i}`)))
    }))
})
