/** Finds the manual's examples, so that tests can run them as they are printed. */
import * as Assert from "node:assert/strict"
import { read } from "../../src/build/docs/Repository.ts"

export interface Block {
  readonly page: string
  readonly language: string
  readonly code: string
}

export const blocksOf = (page: string): ReadonlyArray<Block> =>
  Array.from(
    read(page).matchAll(/^ *```(\w+)\n([^]*?)^ *```/gm),
    ([, language = "", code = ""]) => ({ page, language, code })
  )

/** The first code block of a page that contains `text`. */
export const blockOf = (page: string, text: string): string =>
  blocksOf(page).find(({ code }) => code.includes(text))?.code ?? Assert.fail(`${page} has no example with ${text}`)
