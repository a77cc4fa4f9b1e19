import { afterAll, assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import { init } from "../../../src/cli/commands/Init.ts"
import { Session } from "../../../src/cli/Session.ts"
import * as Sessions from "../fixtures/Sessions.ts"

const root = Fs.mkdtempSync(Path.join(Os.tmpdir(), "shoal-init-"))
afterAll(() => Fs.rmSync(root, { recursive: true }))

const run = (directory: string) => {
  const { printed, session } = Sessions.make()
  return init({ directory, json: false }).pipe(Effect.provideService(Session, session), Effect.as(printed))
}

describe("shoal init", () => {
  it.effect("creates the notes app under its directory's name, with a secret of its own that Git ignores", () =>
    Effect.gen(function*() {
      // Any file of the package leads to its examples.
      const entry = import.meta.filename
      const session = { ...Sessions.make().session, entry }
      Fs.mkdirSync(Path.join(root, "journal"))
      Fs.writeFileSync(Path.join(root, "journal/.gitignore"), "node_modules\r\ndist")
      for (const name of ["diary", "journal"]) {
        const flags = { directory: Path.join(root, name), template: "notes", json: false }
        yield* Effect.provideService(init(flags), Session, session)
      }

      const read = (file: string) => Fs.readFileSync(Path.join(root, file), "utf8")
      assert.deepInclude(JSON.parse(read("diary/function.json")), { name: "diary", sql: ["DB"] })
      assert.include(read("diary/drizzle/meta/_journal.json"), "0000_tables")
      assert.match(read("diary/.env.local"), /^BETTER_AUTH_SECRET=[\da-f]{64}\n$/)
      assert.notStrictEqual(read("diary/.env.local"), read("journal/.env.local"))
      assert.include(read("diary/.gitignore"), ".env.local")
      assert.strictEqual(read("journal/.gitignore"), "node_modules\r\ndist\n.env.local\n.shoal\n")
    }))

  it.effect("creates a working handler with a valid name", () =>
    Effect.gen(function*() {
      const directory = Path.join(root, "My App!")
      assert.include((yield* run(directory)).stdout, `shoal dev '${directory}'`)
      assert.include(Fs.readFileSync(Path.join(directory, "function.json"), "utf8"), `"name": "my-app"`)
      const module: { default: (request: Request) => Response } = yield* Effect.promise(() =>
        import(Path.join(directory, "index.ts"))
      )
      const response = module.default(new Request("http://localhost/?name=Ada"))
      assert.strictEqual(yield* Effect.promise(() => response.text()), "Hello, Ada!\n")
    }))

  it.effect.each(
    [
      ["server.js", ""],
      ["package.json", `{ "scripts": { "start": "node dist/web.js" } }`],
      ["Procfile", "web: gunicorn app:app"]
    ] as const
  )("does not hide an app that has a %s", ([file, text]) =>
    Effect.gen(function*() {
      const directory = Fs.mkdtempSync(Path.join(root, "app-"))
      Fs.writeFileSync(Path.join(directory, file), text)
      assert.include((yield* run(directory)).stdout, "for the existing app")
      assert.sameMembers(Fs.readdirSync(directory), [file, "function.json"])
      assert.hasAllKeys(JSON.parse(Fs.readFileSync(Path.join(directory, "function.json"), "utf8")), ["name"])
    }))

  it.effect("describes a server whose source is index.ts, and leaves that file alone", () =>
    Effect.gen(function*() {
      const directory = Fs.mkdtempSync(Path.join(root, "server-"))
      const files = { "index.ts": "mine", "main.js": "", "package.json": `{ "scripts": { "start": "node main.js" } }` }
      for (const [name, text] of Object.entries(files)) Fs.writeFileSync(Path.join(directory, name), text)
      yield* run(directory)
      assert.sameMembers(Fs.readdirSync(directory), [...Object.keys(files), "function.json"])
      assert.strictEqual(Fs.readFileSync(Path.join(directory, "index.ts"), "utf8"), "mine")
    }))

  it.effect("changes nothing if function.json exists", () =>
    Effect.gen(function*() {
      const directory = Fs.mkdtempSync(Path.join(root, "taken-"))
      const file = "function.json"
      Fs.writeFileSync(Path.join(directory, file), "mine")
      assert.propertyVal(yield* Effect.flip(run(directory)), "reason", "exists")
      assert.deepStrictEqual(Fs.readdirSync(directory), [file])
      assert.strictEqual(Fs.readFileSync(Path.join(directory, file), "utf8"), "mine")
    }))
})
