import { assert, describe, it } from "@effect/vitest"
import * as Option from "effect/Option"
import * as Help from "../../src/cli/Help.ts"

const doc: Help.Doc = {
  description: "Deploy functions from files",
  usage: "shoal deploy [flags] <path...>",
  args: [{ name: "path", description: Option.some("A file"), variadic: true }],
  flags: [
    { name: "name", aliases: ["-n"], type: "NAME", description: Option.some("Name of the function (default: a file)") },
    { name: "json", aliases: [], type: "boolean", description: Option.some("Print JSON") },
    { name: "completely-different", aliases: [], type: "VALUE", description: Option.some("Long names stand alone") }
  ],
  examples: [{ command: "shoal deploy hello.ts", description: "One function" }]
}

describe("Help.render", () => {
  it("aligns descriptions, moving them below names that are too long", () => {
    assert.strictEqual(
      Help.render(doc, { color: false, isRoot: false, width: 50 }),
      [
        "Deploy functions from files",
        "",
        "USAGE",
        "  shoal deploy [flags] <path...>",
        "",
        "ARGUMENTS",
        "  PATH  A file",
        "",
        "FLAGS",
        "  --name, -n NAME  Name of the function",
        "                   (default: a file)",
        "  --json           Print JSON",
        "  --completely-different VALUE",
        "                   Long names stand alone",
        "  --help, -h       Show this help",
        "",
        "EXAMPLES",
        "  # One function",
        "  shoal deploy hello.ts"
      ].join("\n")
    )
  })

  it("lists global flags only for the root command", () => {
    assert.include(Help.render(doc, { color: false, isRoot: true }), "--version")
    assert.notInclude(Help.render(doc, { color: false, isRoot: false }), "--version")
  })

  it("renders headings in bold when color is enabled", () => {
    assert.include(Help.render(doc, { color: true, isRoot: false }), "\u001b[1mUSAGE\u001b[0m")
  })
})
