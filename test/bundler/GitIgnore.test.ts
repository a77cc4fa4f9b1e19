import { expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as GitIgnore from "../../src/bundler/GitIgnore.ts"
import * as Project from "./Project.ts"

it.live("reads rules as Git does, apart from indentation and braces", () =>
  Effect.gen(function*() {
    const ignored = ["my data.db", "[id].db", "b/data/c", "a/data/c.tmp", "a.log"]
    const files = [...ignored, "data", "A.TMP", "a/data/c"]
    const root = yield* Project.of({
      ...Object.fromEntries(files.map((file) => [file, ""])),
      ".gitignore": "\ufeffmy\\ data.db\r\n\\[id\\].db\ndata/\n  *.{bak,log}\n*.tmp",
      "a/.gitignore": "!data"
    })
    expect(files.filter((file) => GitIgnore.isIgnored(`${root}/${file}`))).toEqual(ignored)
  }).pipe(Effect.scoped))

it.live("applies the rules of a file whose comments are not UTF-8", () =>
  Effect.gen(function*() {
    const root = yield* Project.of({ "keys.db": "", ".gitignore": Buffer.from("# clés\n*.db", "latin1") })
    expect(GitIgnore.isIgnored(`${root}/keys.db`)).toBe(true)
  }).pipe(Effect.scoped))
