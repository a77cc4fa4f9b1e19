/** Finds the manual's examples, so that tests can run them as they are printed. */
import { expect } from "vitest"
import { read } from "../../src/build/docs/Repository.ts"

/** The first code block of a page that contains `text`. */
export const blockOf = (page: string, text: string): string => {
  const blocks = Array.from(read(page).matchAll(/^```\w+\n([^]*?)^```/gm), ([, code = ""]) => code)
  return blocks.find((code) => code.includes(text)) ?? expect.fail(`${page} has no example with ${text}`)
}
