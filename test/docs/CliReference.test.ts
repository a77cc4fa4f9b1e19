/** Reads the committed reference as a person would, by following its links, and compares that with the help. */
import { assert, describe, it } from "@effect/vitest"
import * as CliReference from "../../src/build/docs/CliReference.ts"
import * as CommandHelp from "../../src/build/docs/CommandHelp.ts"
import { read } from "../../src/build/docs/Repository.ts"

const helps = await CommandHelp.collect()
const page = read("docs/reference/cli.md")

const squeeze = (text: string): string => text.replace(/\s+/g, " ").trim()

/** The entries of a help text: its headings, examples, arguments and flags, each on one line. */
const entriesOf = (help: string): ReadonlyArray<string> => help.split(/\n(?! {3})/).map(squeeze).filter(Boolean)

const isFlag = (entry: string): boolean => entry.startsWith("--")

const sectionOf = (text: string, heading: string): string =>
  new RegExp(`^#{2,3} ${heading}\n([^]*?)(?=^#{2,3} |^<!-- end)`, "im").exec(text)?.[1] ?? assert.fail(heading)

/** Spells a table's flags as the help does. The node settings have columns for the variable and the default. */
const flagsInTables = (text: string): ReadonlyArray<string> =>
  (text.match(/^\| `--.*/gm) ?? []).map((row) => {
    const cells = row.split(/(?<!\\)\|/).slice(1, -1).map((cell) => cell.trim().replaceAll("\\|", "|"))
    const [label = "", variable = "", fallback = "", description] = cells
    const flag = label.replaceAll("`", "")
    if (description === undefined) return `${flag} ${cells[1]}`

    const defaultNote = fallback === "" ? "" : `default: ${fallback}; `
    return `${flag} ${description} (${defaultNote}env: ${variable.replaceAll("`", "")})`
  })

const printedFor = (command: string): ReadonlyArray<string> =>
  entriesOf(/```text\n([^]*?)```/.exec(sectionOf(page, command))?.[1] ?? "")

const linkedFrom = (command: string): ReadonlyArray<string> =>
  sectionOf(page, command).matchAll(/\]\(([\w.]*)#([\w-]+)\)(?: \((only|except) (.*?)\))?/g).toArray()
    .flatMap(([, file = "", anchor = "", word, names = ""]) => {
      const target = sectionOf(file === "" ? page : read(`docs/reference/${file}`), anchor.replaceAll("-", " "))
      const isNamed = (flag: string) => names.includes(`\`${flag.replace(/[, ].*/, "")}\``)
      return flagsInTables(target).filter((flag) => isNamed(flag) === (word === "only"))
    })

describe("the CLI reference", () => {
  it("leads from each command to exactly the flags of its help", () => {
    assert.isAbove(helps.length, 100)
    for (const { command, text } of helps) {
      const found = [...printedFor(command).filter(isFlag), ...linkedFrom(command)]
      assert.sameMembers(found, entriesOf(text).filter(isFlag), command)
    }
  })

  it("keeps each command's description, usage, examples and arguments", () => {
    const isKept = (entry: string) => !isFlag(entry) && !/^[A-Z. ]+$/.test(entry)
    for (const { command, text } of helps) {
      assert.deepStrictEqual(printedFor(command).filter(isKept), entriesOf(text).filter(isKept), command)
    }
  })

  it("prints each flag once, counting the configuration page", () => {
    const flags = [
      ...helps.flatMap(({ command }) => printedFor(command).filter(isFlag)),
      ...flagsInTables(page),
      ...flagsInTables(read("docs/reference/configuration.md"))
    ]
    assert.deepStrictEqual(flags.filter((flag, at) => flags.indexOf(flag) !== at), [])
  })

  it("refuses a shared section in which a name would be ambiguous", () => {
    const added = ["First", "First", "Second", "Second"]
      .map((description, at) => ({ command: `shoal new${at}`, text: `FLAGS\n  --same  ${description}` }))
    assert.throws(() => CliReference.render([...helps, ...added]), /same name/)
  })
})
