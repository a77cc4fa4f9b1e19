/** Checks that every name in the previous release's manual still exists, or has a row in the upgrade notes. */
import { execFileSync } from "node:child_process"
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import { afterAll, describe, expect, it } from "vitest"
import * as CommandHelp from "../../src/build/docs/CommandHelp.ts"
import { read, root } from "../../src/build/docs/Repository.ts"
import * as Shorthands from "../../src/cli/parser/Shorthands.ts"
import * as PreviousRelease from "../tools/PreviousRelease.ts"

const previous = Fs.mkdtempSync(Path.join(Os.tmpdir(), "shoal-removals-"))
afterAll(() => Fs.rmSync(previous, { recursive: true }))
execFileSync("tar", ["-xzf", PreviousRelease.tarball(), "-C", previous, "--strip-components=1", "package/docs"])

const helps = new Map((await CommandHelp.collect()).map(({ command, text }) => [command, text]))
const topLevel = helps.keys().flatMap((command) => command.split(" ").slice(1, 2)).toArray()

const capture = (text: string, pattern: RegExp): ReadonlyArray<string> =>
  Array.from(text.matchAll(pattern), ([, match = ""]) => match)

const notes = read("CHANGELOG.md").split("### Upgrade notes\n")[1]?.split("\n#")[0] ?? ""
const quoted = capture(notes, /`([^`]+)`/g)

const unannounced = (names: Iterable<string>): ReadonlyArray<string> =>
  [...new Set(names)].filter((name) => !quoted.some((text) => text.includes(name)))

/** The names that `list` finds in the previous release's files, but not in today's. */
const removed = (list: (folder: string) => ReadonlyArray<string>): ReadonlySet<string> => {
  const before = new Set(list(previous))
  expect(before.size).toBeGreaterThan(50)
  return before.difference(new Set(list(root)))
}

/** Returns the subcommand or the flags of a command line that today's CLI does not know. */
const unknownIn = (line: string): ReadonlyArray<string> => {
  const unquoted = line.replace(/"[^"]*"|'[^']*'|\$\([^)]*\)/g, "VALUE").replace(/(?: (?:--|#|\||&&) |[);]).*/, "")
  const words = Shorthands.expand(unquoted.trim().split(/\s+/).slice(1), topLevel)

  let command = "shoal"
  for (const word of words) {
    if (!helps.has(`${command} ${word}`)) {
      const takesNoArgument = helps.get(command)?.includes(`  ${command} <subcommand> [flags]\n`) === true
      if (takesNoArgument && /^[a-z]/.test(word)) return [`${command} ${word}`]
      break
    }
    command += ` ${word}`
  }

  const known = capture(helps.get(command) ?? "", /(?:^ {2}|, )(--?[a-z][a-z-]*)/gm)
  return capture(words.join(" "), /(?:^| )(--?[a-z][a-z-]*)/g).filter((flag) => !known.includes(flag))
}

/** The paths of a JSON Schema's fields, such as `limits.memoryMb`. */
const fieldsOf = (schema: unknown): ReadonlyArray<string> =>
  Object.entries(typeof schema === "object" ? schema ?? {} : {}).flatMap(([keyword, value]) =>
    keyword !== "properties" ? fieldsOf(value) : Object.entries(value as object)
      .flatMap(([name, field]) => [name, ...fieldsOf(field).map((inner) => `${name}.${inner}`)])
  )

describe("the upgrade notes", () => {
  it("name each command and flag of the previous manual that is gone", () => {
    const pages = Fs.globSync(`${previous}/docs/{getting-started,functions,operations,library}/*.md`)
    const lines = pages.flatMap((page) =>
      capture(read(page).replaceAll("\\\n", " "), /(?:^|`|\$\(|[|&] |sudo |install )(shoal [^`\n]*)/gm)
    )
    expect(lines.length).toBeGreaterThan(500)
    expect(unknownIn("shoal secret gone A")).toEqual(["shoal secret gone"])
    expect(unknownIn("shoal logs a -f --gone # --comment")).toEqual(["--gone"])
    expect(unannounced(lines.flatMap(unknownIn))).toEqual([])

    const flags = removed((folder) => capture(read(`${folder}/docs/reference/cli.md`), /(--[a-z][a-z-]*)/g))
    const settings = read("docs/reference/configuration.md")
    expect(unannounced(flags).filter((flag) => !settings.includes(`\`${flag} `))).toEqual([])
  })

  it.each(["function", "project"])("name each field of the %s schema that is gone", (name) => {
    const fields = removed((folder) => fieldsOf(JSON.parse(read(`${folder}/docs/${name}.schema.json`))))
    expect(unannounced(fields.values().map((field) => field.replace(/^defaults\./, "")))).toEqual([])
  })

  it("name each documented export that is gone", () => {
    const exports = removed((folder) =>
      Fs.globSync(`${folder}/docs/api/*.md`).filter((page) => !page.endsWith("README.md"))
        .flatMap((page) => capture(read(page), /^## (\w+)$/gm).map((name) => `${Path.basename(page, ".md")}.${name}`))
    )
    expect(unannounced(exports)).toEqual([])
  })

  it("name each route that is gone", () => {
    const routes = removed((folder) =>
      Object.entries<object>(JSON.parse(read(`${folder}/docs/openapi.json`)).paths)
        .flatMap(([path, methods]) => Object.keys(methods).map((method) => `${method.toUpperCase()} ${path}`))
    )
    expect(unannounced(routes)).toEqual([])
  })
})
