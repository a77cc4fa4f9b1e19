import { expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { resolve } from "../../../src/cli/options/DeployOptions.ts"

it.effect("merges job flags over function.json, and sets no option by default", () =>
  Effect.gen(function*() {
    expect(yield* resolve({ callbackHost: [] }, { jobs: { callbackHosts: [] } })).toEqual({})
    const file = { jobs: { attempts: 3, concurrency: 2, callbackHosts: ["b.test"] } }
    expect(yield* resolve({ jobAttempts: "5", jobBackoff: "2m", callbackHost: ["A.test:8443"] }, file)).toEqual({
      jobs: { attempts: 5, backoffMs: 120_000, concurrency: 2, callbackHosts: ["a.test:8443", "b.test"] }
    })
  }))

it.effect("omits switches that are off, and keeps zero", () =>
  Effect.gen(function*() {
    const off = { connections: { streams: false }, singleInstance: false, keepPrefix: false }
    expect(yield* resolve({ longStreams: false }, off)).toStrictEqual({})
    expect(yield* resolve({ longStreams: true, keepPrefix: true, shutdownGrace: "0s" }, off))
      .toStrictEqual({ connections: { streams: true }, keepPrefix: true, graceMs: 0 })
    expect(yield* resolve({ singleInstance: false }, { singleInstance: true })).toStrictEqual({ singleInstance: true })
  }))

it.effect("keeps a switch that is off if it is on by default", () =>
  Effect.gen(function*() {
    expect(yield* resolve({}, { transactions: false })).toStrictEqual({ transactions: false })
  }))

it.effect.each(
  [
    ["--health", { health: "healthz" }],
    ["--startup-timeout", { startupTimeout: "11m" }],
    ["--max-connections", { maxConnections: "0" }],
    ["--job-attempts", { jobAttempts: "0" }],
    ["--job-backoff", { jobBackoff: "5" }],
    ["--job-concurrency", { jobConcurrency: "many" }],
    ["--callback-host", { callbackHost: ["https://hooks.test/"] }],
    ["--callback-host", { callbackHost: ["*"] }]
  ] as const
)(
  "names %s in the error for an invalid value",
  ([flag, flags]) =>
    Effect.map(Effect.flip(resolve(flags, {})), ({ message }) => expect(message).toContain(`${flag}: `))
)
