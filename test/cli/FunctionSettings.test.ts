import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Path from "node:path"
import * as FunctionSettings from "../../src/cli/deploy/FunctionSettings.ts"
import * as Project from "../bundler/Project.ts"

const settingsOf = (text: string | Uint8Array, more: Record<string, string> = {}) =>
  Effect.flatMap(
    Project.of({ "thumb/function.json": text, "thumb/index.ts": "", ...more }),
    (folder) => Effect.map(FunctionSettings.read(Path.join(folder, "thumb")), (settings) => ({ folder, settings }))
  ).pipe(Effect.scoped)

const errorOf = (text: string) =>
  Effect.map(Effect.flip(settingsOf(text)), ({ message }) => message.replace(/^.*thumb./, ""))

const full = `{
  // what it is called
  "name": "thumbnail",
  "main": "src/app.ts",
  "env": { "WIDTH": "100", "EMPTY": "" }, /* and more */
  "envFile": ".env",
  "limits": { "timeoutMs": 500, "memoryMb": 256, },
  "external": "sharp",
  "files": ["templates", "data/*.json"],
}
`

describe("FunctionSettings", () => {
  it.live("reads every setting, allowing comments, trailing commas and common encodings", () =>
    Effect.gen(function*() {
      const texts = [full, `\ufeff${full}`, full.replaceAll("\n", "\r\n"), Buffer.from(`\ufeff${full}`, "utf16le")]
      for (const text of texts) {
        const { folder, settings } = yield* settingsOf(text, { "thumb/.env": "WIDTH=1\nHEIGHT=50\n" })
        const at = (path: string) => Path.join(folder, "thumb", path)
        assert.deepInclude(settings, {
          name: "thumbnail",
          path: at("src/app.ts"),
          env: { WIDTH: "100", HEIGHT: "50", EMPTY: "" },
          limits: { timeoutMs: 500, memoryMb: 256 },
          external: ["sharp"],
          files: [at("templates"), at("data/*.json")],
          inputs: [at("function.json"), at(".env")]
        })
      }
    }))

  it.live("applies to a directory and its index file, but not to other files", () =>
    Effect.gen(function*() {
      const folder = yield* Project.of({
        "thumb/function.json": `{ "name": "other" }`,
        "thumb/index.ts": "",
        "thumb/a.ts": ""
      })
      const nameOf = (path: string) => Effect.map(FunctionSettings.read(Path.join(folder, path)), ({ name }) => name)
      assert.deepStrictEqual(
        [yield* nameOf("thumb"), yield* nameOf("thumb/index.ts"), yield* nameOf("thumb/a.ts"), yield* nameOf("gone")],
        ["other", "other", undefined, undefined]
      )
    }).pipe(Effect.scoped))

  const wrong: ReadonlyArray<readonly [string, RegExp]> = [
    [`{\n  "limit": {}\n}`, /^function\.json:2:3 unknown field "limit": did you mean "limits"\?$/],
    [
      `{\r\n  "limits": {\r\n    "timeout": 5 } }`,
      /^function\.json:3:5 unknown field "timeout": did you mean "timeoutMs"\?$/
    ],
    [`{ "bindings": [] }`, /^function\.json:1:3 unknown field "bindings": expected one of .*, name, main, .*, env/],
    [`{ "name": "A b" }`, /^function\.json:1:3 "name": .*lowercase letters/],
    [`{ "env": {\n "PORT": [80] } }`, /^function\.json:2:2 "env\.PORT": .*string/i],
    [`{ "limits": { "memoryMb": 1 } }`, /^function\.json:1:15 "limits\.memoryMb": .*from 16 to 16384 \(MiB\)/],
    [`{ "name": "a"\n "main": "b" }`, /^function\.json:2:2 \S/],
    [`{ "name": "a", "name": "b" }`, /^function\.json:1:16 duplicate field "name"$/],
    [`{ "name": process.env.NAME }`, /^function\.json:1:11 a value must be in double quotes/],
    [`{}) ; ({}`, /^function\.json:1:3 unexpected text after the end/],
    [`[]`, /^function\.json:1:1 expected an object/],
    [``, /^function\.json:1:\d \S/]
  ]
  for (const [text, message] of wrong) {
    it.live(`says what is wrong with ${JSON.stringify(text)}`, () =>
      Effect.gen(function*() {
        assert.match(yield* errorOf(text), message)
      }))
  }
})
