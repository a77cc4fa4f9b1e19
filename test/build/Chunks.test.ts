import { assert, it } from "@effect/vitest"
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import * as Chunks from "../../src/build/Chunks.ts"

const renamed = (files: Record<string, string>): Record<string, string> => {
  const dist = Fs.mkdtempSync(Path.join(Os.tmpdir(), "shoal-chunks-"))
  try {
    for (const [name, code] of Object.entries(files)) Fs.writeFileSync(Path.join(dist, name), code)
    Chunks.rename(dist)
    return Object.fromEntries(
      Fs.readdirSync(dist).toSorted().map((name) => [name, Fs.readFileSync(Path.join(dist, name), "utf8")])
    )
  } finally {
    Fs.rmSync(dist, { recursive: true })
  }
}

it("numbers similar chunks consecutively and updates their importers", () => {
  const files = renamed({
    "A-aaaa-aaa.js": "gossip(members)",
    "B-bbbbbbbb.js": "render(template)",
    "C-cccccccc.js": "members.gossip()",
    "main.js": `import("./A-aaaa-aaa.js"); import("./other.js")`
  })
  const names = Object.keys(files)
  assert.deepStrictEqual(names.map((name) => name.replace(/-\w{8}\.js$/, "")), ["000", "001", "002", "main.js"])
  assert.deepStrictEqual(Object.values(files).slice(0, 3), ["gossip(members)", "members.gossip()", "render(template)"])
  assert.strictEqual(files["main.js"], `import("./${names[0]}"); import("./other.js")`)
})

it("gives every chunk a new name when one of them changes", () => {
  const first = (other: string) => Object.keys(renamed({ "A-aaaaaaaa.js": "", [other]: "" }))[0]
  assert.notStrictEqual(first("B-11111111.js"), first("B-22222222.js"))
})
