import { assert, describe, it } from "@effect/vitest"
import * as Option from "effect/Option"
import { kebabCase } from "effect/String"
import * as OptionFlags from "../../src/cli/options/OptionFlags.ts"
import * as Help from "../../src/cli/parser/Help.ts"
import * as HelpGroups from "../../src/cli/parser/HelpGroups.ts"

const doc: Help.Doc = {
  description: "Deploy functions from files",
  usage: "shoal ship [flags] <path...>",
  commandPath: ["shoal", "ship"],
  args: [{ name: "path", description: Option.some("A file"), variadic: true }],
  flags: [
    { name: "name", aliases: ["-n"], type: "NAME", description: Option.some("Name of the function (default: a file)") },
    { name: "json", aliases: [], type: "boolean", description: Option.some("Print JSON") },
    { name: "completely-different", aliases: [], type: "VALUE", description: Option.some("Long names stand alone") }
  ],
  examples: [{ command: "shoal ship hello.ts", description: "One function" }]
}

/** Each section after the usage, as its heading and the names in it. */
const outline = (help: Help.Doc) =>
  Help.render({ ...help, args: [], examples: [] }, { color: false }).split("\n\n").slice(2)
    .map((section) => `${section.split("\n")[0]}: ${section.match(/(?<=^ {2})[a-z-]+/gm)?.join(" ")}`)

describe("Help.render", () => {
  it("aligns descriptions, moving them below names that are too long", () => {
    assert.strictEqual(
      Help.render(doc, { color: false, width: 50 }),
      [
        "Deploy functions from files",
        "",
        "USAGE",
        "  shoal ship [flags] <path...>",
        "",
        "EXAMPLES",
        "  # One function",
        "  shoal ship hello.ts",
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
        "  --help, -h       Show this help"
      ].join("\n")
    )
  })

  it("lists global flags only for the root command", () => {
    assert.include(Help.render({ ...doc, commandPath: ["shoal"] }, { color: false }), "--version")
    assert.notInclude(Help.render(doc, { color: false }), "--version")
  })

  it("groups commands, and still lists those that no group names", () => {
    const commands = ["novel", "up", "deploy", "init"].map((name) => ({ name, description: "Text" }))
    assert.deepStrictEqual(outline({ ...doc, commandPath: ["shoal"], subcommands: [{ commands }] }).slice(0, 3), [
      "GETTING STARTED: init deploy",
      "SERVERS: up",
      "OTHER COMMANDS: novel"
    ])
    assert.strictEqual(outline({ ...doc, subcommands: [{ commands }] })[0], "COMMANDS: novel up deploy init")
  })

  it("lists each flag once, with the common ones first and the ungrouped ones last", () => {
    const flags = ["novel", "rpc", "bind", "name"]
      .map((name) => ({ name, aliases: [], type: "boolean", description: Option.none() }))
    assert.deepStrictEqual(outline({ ...doc, commandPath: ["shoal", "machine", "add"], flags }), [
      "COMMON FLAGS: --name --bind",
      "CLUSTER NETWORK: --rpc",
      "OTHER FLAGS: --novel --help"
    ])
  })

  it("renders headings in bold when color is enabled", () => {
    assert.include(Help.render(doc, { color: true }), "\u001b[1mUSAGE\u001b[0m")
  })
})

it("gives each option's flag a heading", () => {
  const flags = Object.keys({ ...OptionFlags.limits, ...OptionFlags.flags }).map((key) => ({ name: kebabCase(key) }))
  assert.deepStrictEqual(HelpGroups.ofFlags("deploy", flags).at(-1), ["OTHER FLAGS", []])
})
