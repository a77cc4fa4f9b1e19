import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Manifest from "../../../src/contract/Manifest.ts"
import type { Options } from "../../../src/contract/options/Options.ts"
import * as Problems from "../../../src/library/actor/Problems.ts"
import * as CatalogState from "../../../src/platform/catalog/CatalogState.ts"
import * as MemoryShortages from "../../../src/platform/health/MemoryShortages.ts"

const toRecord = (options: Options, at: number) => {
  const [name, digest] = [Manifest.FunctionName.make(`f${at}`), "a".repeat(64)]
  return CatalogState.deployment({
    manifest: {
      name,
      version: digest,
      bundle: digest,
      size: 1,
      limits: Manifest.defaults,
      env: {},
      options,
      createdAt: 0
    },
    alias: Manifest.live,
    stamp: { epoch: 1, sequence: at, master: "n1" },
    at,
    over: undefined
  })
}

describe("MemoryShortages", () => {
  it.effect("suggests a group to a thrashing node only if it mostly runs handlers alone", () =>
    Effect.gen(function*() {
      const { thrashing } = yield* MemoryShortages.make
      const suggests = Effect.fnUntraced(function*(...all: ReadonlyArray<Options>) {
        yield* thrashing({ coldStarts: 5, functions: 3, missingMb: 60 }, all.map(toRecord))
        return (yield* Problems.list).map(({ remedy }) => remedy.includes("--group"))
      })
      const [app, member] = [{ runtime: "process" }, { group: "main" }] as const
      assert.deepStrictEqual(yield* suggests({}, {}, app, member, member, { static: {} }), [true])
      assert.deepStrictEqual(yield* suggests({}, {}, app, app, app), [false])
      assert.deepStrictEqual(yield* suggests({}, member, member), [false])
    }).pipe(Effect.provide(Problems.layer)))

  it.effect.each([true, false])(
    "suggests a group after a kill or a refused start (kill: %s)",
    (isKill) =>
      Effect.gen(function*() {
        const { shortage } = yield* MemoryShortages.make
        const suggests = Effect.fnUntraced(function*(...all: ReadonlyArray<Options>) {
          yield* shortage({ isKill, message: "no memory" }, all.map(toRecord))
          return (yield* Problems.list).map(({ remedy }) => remedy.includes("--group"))
        })
        assert.deepStrictEqual(yield* suggests({}, {}), [true])
        assert.deepStrictEqual(yield* suggests({ group: "main" }, { group: "main" }), [false])
      }).pipe(Effect.provide(Problems.layer))
  )
})
