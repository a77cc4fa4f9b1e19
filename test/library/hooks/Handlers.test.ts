import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Queue from "effect/Queue"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import type * as Handler from "../../../src/library/hooks/Handler.ts"
import * as Handlers from "../../../src/library/hooks/Handlers.ts"
import type * as Starter from "../../../src/library/hooks/Starter.ts"
import type { Change } from "../../../src/library/membership/Changes.ts"
import { member } from "./Fixtures.ts"

const handler = (events: Handler.Handler["events"], command: string): Handler.Handler => ({
  events,
  messages: [],
  command,
  form: "shoal"
})

/** Runs handlers against scripted changes. Each fake command is the number of seconds that it takes. */
const world = Effect.fnUntraced(function*(handlers: ReadonlyArray<Handler.Handler>, limitMs = 60_000) {
  const changes = yield* Queue.unbounded<Change>()
  const log: Array<string> = []
  const execute: Starter.Execute = (command, { stdin, variables }) => {
    const names = JSON.parse(stdin).map(({ id }: { readonly id: string }) => id).join(" ")
    const what = `${command}: ${variables["SHOAL_EVENT"]} ${names}`
    log.push(`+${what}`)
    return Effect.sleep(`${Number(command)} seconds`).pipe(
      Effect.andThen(Effect.sync(() => void log.push(`-${what}`))),
      Effect.onInterrupt(() => Effect.sync(() => log.push(`!${what}`))),
      Effect.as(undefined)
    )
  }
  const scope = yield* Scope.make()
  const members = {
    self: Effect.succeed(member("self")),
    changes: Stream.fromQueue(changes),
    send: () => Effect.void,
    messages: () => Stream.never
  }
  yield* Scope.provide(Handlers.start(members, { handlers, limitMs }, Effect.succeed(execute)), scope)
  const happen = (_tag: "Joined" | "Failed", name: string) =>
    Queue.offer(changes, { _tag, member: member(name, _tag === "Joined" ? {} : { status: "dead" }) })
  return { close: Scope.close(scope, Exit.void), happen, log }
})

describe("Handlers", () => {
  it.effect("never overlap with themselves, and batch the events that arrive during a run", () =>
    Effect.gen(function*() {
      const { close, happen, log } = yield* world([handler(["member-join"], "10")])
      yield* happen("Joined", "a")
      yield* happen("Joined", "b")
      yield* TestClock.adjust("1 second")
      assert.deepStrictEqual(log, ["+10: member-join a b"])
      yield* happen("Joined", "c")
      yield* TestClock.adjust("2 seconds")
      yield* happen("Joined", "d")
      yield* TestClock.adjust("2 seconds")
      assert.lengthOf(log, 1)
      yield* TestClock.adjust("10 seconds")
      assert.deepStrictEqual(log.slice(1), ["-10: member-join a b", "+10: member-join c d"])
      yield* Effect.all([close, TestClock.adjust("1 minute")], { concurrency: 2 })
    }))

  it.effect("run independently, and are killed on timeout", () =>
    Effect.gen(function*() {
      const all = [handler(["member-join", "member-failed"], "1000"), handler(["member-failed"], "0")]
      const { close, happen, log } = yield* world(all, 30_000)
      yield* happen("Joined", "a")
      yield* TestClock.adjust("1 second")
      yield* happen("Failed", "a")
      yield* TestClock.adjust("1 second")
      assert.deepStrictEqual(log, ["+1000: member-join a", "+0: member-failed a", "-0: member-failed a"])
      yield* TestClock.adjust("30 seconds")
      assert.deepStrictEqual(log.slice(3), ["!1000: member-join a", "+1000: member-failed a"])
      yield* Effect.all([close, TestClock.adjust("1 minute")], { concurrency: 2 })
    }))

  it.effect("get five seconds to finish at shutdown, and start no new runs", () =>
    Effect.gen(function*() {
      const all = [handler(["member-join"], "4"), handler(["member-join"], "9")]
      const { close, happen, log } = yield* world(all)
      yield* happen("Joined", "a")
      yield* TestClock.adjust("1 second")
      yield* happen("Joined", "b")
      yield* TestClock.adjust("1 second")
      yield* Effect.all([close, TestClock.adjust("5 seconds")], { concurrency: 2 })
      assert.deepStrictEqual(log, [
        "+4: member-join a",
        "+9: member-join a",
        "-4: member-join a",
        "!9: member-join a"
      ])
    }))
})
