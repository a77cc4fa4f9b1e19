import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Random from "effect/Random"
import * as Path from "node:path"
import * as Procfile from "../../src/bundler/Procfile.ts"
import * as FunctionSettings from "../../src/cli/deploy/FunctionSettings.ts"
import * as Project from "./Project.ts"

const randomText = Effect.fnUntraced(function*(tokens: ReadonlyArray<string>, max: number) {
  return (yield* Effect.replicateEffect(Random.choice(tokens), yield* Random.nextIntBetween(0, max))).join("")
})

describe("Procfile", () => {
  it("keeps the last line of a type, and reports lines that are not commands", () => {
    assert.deepStrictEqual(Procfile.parse("web: a\n# web: b\nweb node c\nworker:\nweb:d # e\n__proto__: f"), {
      commands: new Map([["web", "d # e"], ["__proto__", "f"]]),
      ignoredLines: [3, 4]
    })
  })

  it.effect("reads back any commands, however the file is spaced and its lines end", () =>
    Effect.gen(function*() {
      for (let round = 0; round < 500; round++) {
        const commands = new Map<string, string>()
        const ending = yield* Random.choice(["\n", "\r\n", "\r"])
        const space = randomText([" ", "\t"], 2)
        let text = yield* Random.choice(["", "\ufeff"])
        for (const type of yield* Random.shuffle(["web", "release", "queue_1", "mail-out"])) {
          const command = `x${yield* randomText([":", " ", "#", "'", "\"", "$PORT", "é", "\u2028", "\\"], 8)}y`
          commands.set(type, command)
          text += yield* randomText([ending, `# web: no${ending}`], 2)
          text += `${yield* space}${type}${yield* space}:${yield* space}${command}${yield* space}${ending}`
        }
        const parsed = Procfile.parse(round % 2 === 0 ? text : text.trimEnd())
        assert.deepStrictEqual([[...parsed.commands], parsed.ignoredLines], [[...commands], []], JSON.stringify(text))
      }
    }).pipe(Random.withSeed("procfile")))

  it.effect("never yields an empty or multiline command from arbitrary text", () =>
    Effect.gen(function*() {
      for (let round = 0; round < 2000; round++) {
        const text = yield* randomText(["web", ":", " ", "\n", "\r", "#", "\0", "\ufeff", "-", "x"], 12)
        for (const command of Procfile.parse(text).commands.values()) assert.match(command, /^\S[^\r\n]*$/, text)
      }
    }).pipe(Random.withSeed("procfile")))

  it.live("is read with a directory's settings, also as UTF-16", () =>
    Effect.gen(function*() {
      const folder = yield* Project.of({ "Procfile": Buffer.from("\ufeffweb: a\r\noops\r\n", "utf16le"), "a.js": "" })
      const { notices, procfile } = yield* FunctionSettings.read(folder)
      assert.deepStrictEqual(procfile, new Map([["web", "a"]]))
      assert.match(notices.join(), /Procfile:2 was ignored/)
      assert.strictEqual((yield* FunctionSettings.read(Path.join(folder, "a.js"))).procfile.size, 0)
    }).pipe(Effect.scoped))
})
