/** Finds the manual's examples, so that tests can run them as they are printed. */
import * as Assert from "node:assert/strict"
import { read } from "../../src/build/docs/Repository.ts"

export interface Block {
  readonly page: string
  /** The second-level heading above it, if any. */
  readonly section: string | undefined
  /** The file that a generated block shows. */
  readonly source: string | undefined
  readonly language: string
  readonly code: string
}

const headingOrBlock = /^## (.*)|^(?:<!-- generated: (.+) -->\n\n)? *```(\w+)\n([^]*?)^ *```/gm

export const blocksOf = (page: string): ReadonlyArray<Block> => {
  let section: string | undefined
  return [...read(page).matchAll(headingOrBlock)].flatMap(([, heading, source, language = "", code]) => {
    section = heading ?? section
    return code === undefined ? [] : [{ page, section, source, language, code }]
  })
}

/** The first code block of a page that contains `text`. */
export const blockOf = (page: string, text: string): string =>
  blocksOf(page).find(({ code }) => code.includes(text))?.code ?? Assert.fail(`${page} has no example with ${text}`)

/** The code blocks in a section of a page. */
export const sectionOf = (page: string, heading: string): ReadonlyArray<Block> => {
  const blocks = blocksOf(page).filter(({ section }) => section === heading)
  return blocks.length > 0 ? blocks : Assert.fail(`${page} has no code under "${heading}"`)
}

/** The shell commands in a section of a page. */
export const commandsOf = (page: string, heading: string): ReadonlyArray<string> =>
  sectionOf(page, heading).filter(({ language }) => language === "sh")
    .flatMap(({ code }) => code.replaceAll("\\\n", "").trimEnd().split("\n"))
