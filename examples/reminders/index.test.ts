import { expect, it } from "@effect/vitest"
import { Effect } from "effect"
import { TestClock } from "effect/testing"
import { Functions } from "shoal"
import { TestFunctions } from "shoal/testing"
import settings from "./function.json" with { type: "json" }
import { Api } from "./index.ts"

it.effect("delivers a reminder after an hour, and keeps it for a week", () =>
  Effect.gen(function*() {
    const { reminders } = yield* Functions.client(Api, settings.name)
    const inbox = reminders.inbox({ params: { user: "ada" } })
    yield* reminders.add({ payload: { user: "ada", text: "Tea" } })
    expect(yield* inbox).toEqual([])

    yield* TestClock.adjust("1 hour")
    expect(yield* inbox).toEqual(["Tea"])

    yield* TestClock.adjust("7 days")
    expect(yield* inbox).toEqual([])
  }).pipe(Effect.provide(TestFunctions.layer(import.meta.dirname, { bundle: true }))))
