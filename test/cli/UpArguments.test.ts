import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { upFlags } from "../../src/cli/definitions/Nodes.ts"
import * as Cli from "../../src/cli/parser/Cli.ts"
import * as UpArguments from "../../src/cli/parser/UpArguments.ts"
import { settings } from "../../src/platform/config/SettingTable.ts"

/** Parses the arguments with the full parser. */
const whole = (args: ReadonlyArray<string>) =>
  Effect.gen(function*() {
    const seen: Array<object> = []
    const up = Cli.Command.make("up", upFlags, (flags) => Effect.sync(() => seen.push(flags)))
    const command = Cli.Command.make("shoal").pipe(Cli.Command.withSubcommands([up]))
    yield* Cli.run(command, { args, version: "", color: false, width: undefined, print: () => Effect.void })
    return seen[0]
  })

const given = (flags: object | undefined) =>
  Object.fromEntries(Object.entries(flags ?? {}).filter(([, value]) => value !== undefined))

const all = Object.values(settings).flatMap(({ flag }, i) => [`--${flag}`, `v=${i} "ü"`])

const understood: ReadonlyArray<ReadonlyArray<string>> = [
  ["up"],
  ["up", ...all, "--key", "k", "--key-file", "f", "--config", "c", "--json", "--die-with-parent"],
  ["up", "--join=127.0.0.1:1", "--join", "127.0.0.1:2", "--name=a=b", "--tag", "a=1", "--tag=b=2"]
]

const left: ReadonlyArray<ReadonlyArray<string>> = [
  [],
  ["members", "--json"],
  ["up", "--help"],
  ["up", "-h"],
  ["up", "now"],
  ["up", "--nmae", "n1"],
  ["up", "--name"],
  ["up", "--name", ""],
  ["up", "--name="],
  ["up", "--name", "--json"],
  ["up", "--name", "a", "--name", "b"],
  ["up", "--json", "--json"],
  ["up", "--json=true"],
  ["up", "--constructor"],
  ["up", "--"]
]

describe("UpArguments", () => {
  for (const args of understood) {
    it.effect(`reads "${args.join(" ").slice(0, 60)}" as the full parser does`, () =>
      Effect.gen(function*() {
        const flags = UpArguments.read(args)
        assert.isDefined(flags)
        assert.deepStrictEqual(given(flags), given(yield* whole(args)))
      }))
  }
  for (const args of left) {
    it(`leaves "${args.join(" ")}" to the full parser`, () => {
      assert.isUndefined(UpArguments.read(args))
    })
  }
})
