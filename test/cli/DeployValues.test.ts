import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as DeployValues from "../../src/cli/deploy/DeployValues.ts"

describe("DeployValues", () => {
  it.effect("copies a variable without a value from the shell", () =>
    Effect.gen(function*() {
      assert.deepStrictEqual(yield* DeployValues.parseEnv(["A", "B=", "C=x=y"], { A: "a", B: "b" }), {
        A: "a",
        B: "",
        C: "x=y"
      })
      assert.match(
        (yield* Effect.flip(DeployValues.parseEnv(["A"], {}))).message,
        /the name of an existing environment variable/
      )
    }))

  it.effect("accepts a memory limit with or without a unit", () =>
    Effect.gen(function*() {
      const parse = (memory: string) => DeployValues.parseLimits({ memory })
      for (const text of ["512", "512MB", "512Mi", "0.5GiB"]) {
        assert.deepStrictEqual(yield* parse(text), { memoryMb: 512 })
      }
      assert.match((yield* Effect.flip(parse("lots"))).message, /\(in MiB\) or a size such as 1GiB/)
    }))

  it.effect("parses each limit in its own unit", () =>
    Effect.gen(function*() {
      const flags = { timeout: "2s", memory: "1G", concurrency: "7", instances: "3", minInstances: "0", idle: "1m" }
      assert.deepStrictEqual(yield* DeployValues.parseLimits({ ...flags, body: "2KiB" }), {
        timeoutMs: 2000,
        memoryMb: 1024,
        concurrency: 7,
        instances: 3,
        minInstances: 0,
        idleMs: 60_000,
        bodyBytes: 2048
      })
      assert.deepStrictEqual(yield* DeployValues.parseLimits({ body: "0" }), { bodyBytes: 0 })
    }))

  it.effect.each([
    { flags: { minInstances: "1.5" }, message: `--min-instances: "1.5" is not a whole number` },
    { flags: { concurrency: "0" }, message: "--concurrency: expected an integer from 1 to 10000 (calls)" },
    { flags: { idle: "soon" }, message: `--idle: "soon" is not a duration` },
    { flags: { body: "big" }, message: `--body: "big" is not a valid size` },
    { flags: { body: "2GiB" }, message: "--body: expected an integer from 0 to 1073741824 (bytes)" }
  ])("rejects $flags and names the flag", ({ flags, message }) =>
    Effect.gen(function*() {
      assert.include((yield* Effect.flip(DeployValues.parseLimits(flags))).message, message)
    }))
})
