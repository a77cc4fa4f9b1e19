/** Turns a guide into a Bash script that saves its files and runs its commands, in the page's order.
 *
 * A file's first line is a comment with its name, unless it is generated from `examples`. A command that ends in
 * `# => TEXT` must print that text. The script needs the functions of `prelude.sh`. */
import * as Assert from "node:assert/strict"
import { quote } from "../../../src/contract/Scripts.ts"
import type { Block } from "../../docs/CodeBlocks.ts"
import type { Setup } from "./Guides.ts"

const fileOf = ({ code, page, source }: Block): string =>
  /^(?:\/\/|--|#) ([\w./-]+\.\w+)(?::|\n)/.exec(code)?.[1] ?? source?.replace("examples/", "") ??
    Assert.fail(`${page} has code that no test runs, because it names no file:\n${code}`)

const toCommand = (line: string): string => {
  const [command = "", expected] = line.split(/ +# => /)
  return `echo ${quote(`$ ${command}`)}\n${
    expected === undefined ? command : `check ${quote(command)} ${quote(expected)}`
  }`
}

const toStep = (block: Block, { edits = [] }: Setup): string => {
  if (block.language !== "sh") return `save ${quote(fileOf(block))} ${quote(block.code)}`

  const commands = edits.reduce((text, [from, to]) => text.replaceAll(from, () => to), block.code)
  return commands.replaceAll("\\\n", "").trimEnd().split("\n").map(toCommand).join("\n")
}

/** `text` blocks show output or formulas, and are left out. */
export const make = (blocks: ReadonlyArray<Block>, setup: Setup): string =>
  [setup.before, ...blocks.filter(({ language }) => language !== "text").map((block) => toStep(block, setup))]
    .join("\n")
