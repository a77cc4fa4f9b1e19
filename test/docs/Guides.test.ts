/** Checks that the guides keep their form, and that a test runs all of their code. */
import { expect, it } from "@effect/vitest"
import { read } from "../../src/build/docs/Repository.ts"
import * as Guides from "../system/guides/Guides.ts"
import * as Script from "../system/guides/Script.ts"
import { sectionOf } from "./CodeBlocks.ts"

it.each(Guides.names)("uses every file that %s prints", (name) => {
  const blocks = Guides.blocksToRun(name).filter(({ source }) => source === undefined)
  const script = Script.make(blocks, Guides.setupOf(name))
  const commands = blocks.filter(({ language }) => language === "sh").map(({ code }) => code).join("")

  // A command names the file or its directory, or runs in that directory.
  const isUsed = (file: string): boolean =>
    commands.includes(file.replace(/^\.\.\//, "").split("/")[0] ?? "") || /^shoal deploy(?: -| *$| +#)/m.test(commands)
  expect(Array.from(script.matchAll(/^save (\S+)/gm), ([, file = ""]) => file).filter((file) => !isUsed(file)))
    .toEqual([])
})

it("rejects code without a file name", () => {
  const block = { page: "a.md", section: undefined, source: undefined, language: "ts", code: "await run()\n" }
  expect(() => Script.make([block], { before: "" })).toThrow("names no file")
})

it.each(Guides.elsewhere)("has a test that reads %s, under %s", (name, heading, test) => {
  expect(sectionOf(`docs/${name}.md`, heading)).not.toEqual([])
  expect(read(test)).toContain(`"${heading}"`)
})

it("keeps the cluster's internal terms out of the guides for app developers", () => {
  const forApps = Guides.names.filter((name) => /^(?:getting-started|functions)\//.test(name))
  expect(forApps.filter((name) => /\b(?:holder|reign|seat|feature level)s?\b/i.test(read(`docs/${name}.md`))))
    .toEqual([])
})
