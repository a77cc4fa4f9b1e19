import { expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { option } from "../../../src/cli/options/JobsOption.ts"

it.effect("merges job flags over function.json, and sets no option by default", () =>
  Effect.gen(function*() {
    expect(yield* option.resolve({ callbackHost: [] }, { jobs: { callbackHosts: [] } })).toEqual({})
    const file = { jobs: { attempts: 3, concurrency: 2, callbackHosts: ["b.test"] } }
    expect(yield* option.resolve({ jobAttempts: "5", jobBackoff: "2m", callbackHost: ["A.test:8443"] }, file)).toEqual({
      jobs: { attempts: 5, backoffMs: 120_000, concurrency: 2, callbackHosts: ["a.test:8443", "b.test"] }
    })
  }))

it.effect.each(
  [
    ["--job-attempts", { jobAttempts: "0" }],
    ["--job-backoff", { jobBackoff: "5" }],
    ["--job-concurrency", { jobConcurrency: "many" }],
    ["--callback-host", { callbackHost: ["https://hooks.test/"] }],
    ["--callback-host", { callbackHost: ["*"] }]
  ] as const
)(
  "names %s in the error for an invalid value",
  ([flag, flags]) =>
    Effect.map(Effect.flip(option.resolve(flags, {})), ({ message }) => expect(message).toContain(`${flag}: `))
)
