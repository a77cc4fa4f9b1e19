import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as DeployValues from "../../src/cli/DeployValues.ts"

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
      const parse = (memory: string) =>
        DeployValues.parseLimits({ memory, timeout: undefined, concurrency: undefined, instances: undefined })
      for (const text of ["512", "512MB", "512Mi", "0.5GiB"]) {
        assert.deepStrictEqual(yield* parse(text), { memoryMb: 512 })
      }
      assert.match((yield* Effect.flip(parse("lots"))).message, /\(in MiB\) or a size such as 1GiB/)
    }))
})
