import { assert, describe, it } from "@effect/vitest"
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as CommandHelp from "../../src/build/docs/CommandHelp.ts"
import { render } from "../../src/build/docs/Generated.ts"
import * as LogAdvice from "../../src/build/docs/LogAdvice.ts"
import * as Metrics from "../../src/build/docs/Metrics.ts"
import { children, constants, pages, parseDirectory, read, root } from "../../src/build/docs/Repository.ts"
import * as Published from "../../src/build/Published.ts"
import { parse } from "../../src/build/Source.ts"
import * as Architecture from "../tools/Architecture.ts"
import * as LogMessages from "./LogMessages.ts"

const directories = Architecture.layout
const source = directories.filter((name) => !["build", "cli", "platform/dashboard", "testing"].includes(name))
  .flatMap((name) => parseDirectory(`src/${name}`))

const exists = (path: string): boolean => Fs.existsSync(Path.join(root, path))

const capture = (text: string, pattern: RegExp): ReadonlyArray<string> =>
  Array.from(text.matchAll(pattern), ([, match = ""]) => match)

/** Repeated headings are numbered, as on GitHub. */
const anchors = (page: string): ReadonlyArray<string> =>
  capture(read(page), /^#+ (.*)/gm).map((heading) => heading.toLowerCase().replace(/[^\w -]/g, "").replaceAll(" ", "-"))
    .map((anchor, at, all) => {
      const repeats = all.slice(0, at).filter((other) => other === anchor).length
      return repeats === 0 ? anchor : `${anchor}-${repeats}`
    })

const brokenLinks = (page: string, text: string): ReadonlyArray<string> =>
  capture(text, /\]\((?!https?:)([^)\s]+)\)/g).filter((link) => {
    const [path = "", anchor] = link.split("#")
    const target = path === "" ? page : Path.join(Path.dirname(page), path)
    return !exists(target) || (anchor !== undefined && !anchors(target).includes(anchor))
  })

/** The guide to the notes app names that app's files. */
const baseOf = (page: string): string => page === "docs/getting-started/whole-app.md" ? "examples/notes" : "."

const brokenReferences = (page: string, text: string): ReadonlyArray<string> => [
  ...brokenLinks(page, text),
  ...capture(text, /`((?:src|test|examples)\/[\w./-]+)`/g).filter((path) => !exists(`${baseOf(page)}/${path}`))
]

const unpackagedLinks = (page: string, text: string): ReadonlyArray<string> =>
  capture(text, /\]\((?!https?:)([^)#\s]+)/g).map((link) => Path.join(Path.dirname(page), link))
    .filter((target) => target === Published.readme || !Published.manual.includes(target.split("/")[0] ?? ""))

describe("the manual", () => {
  it("has no command that could run a registry's package named shoal", () => {
    const unsafe = /\b(?:(?:npx|bunx|dlx|npm exec|npm i(?:nstall)?)(?: -y| --yes| -g| -D| --global)*) shoal\b(?![-.])/
    assert.deepStrictEqual(pages.filter((page) => unsafe.test(read(page))), [])
  })

  it("has up-to-date generated sections", async () => {
    for (const page of pages) assert.strictEqual(read(page), await render(read(page)), `${page}: run \`npm run docs\``)
  })

  it("regenerates a stale section", async () => {
    const page = await render("<!-- generated: commands -->\nOUTDATED\n<!-- end -->")
    assert.include(page, "## shoal key generate")
    assert.notInclude(page, "OUTDATED")
  })

  it("refers only to files and headings that exist", () => {
    assert.deepStrictEqual(
      pages.flatMap((page) => brokenReferences(page, read(page)).map((link) => `${page}: ${link}`)),
      []
    )
    assert.deepStrictEqual(brokenReferences("README.md", "[a](no.md) [b](#no) [c](#shoal) `src/no`"), [
      "no.md",
      "#no",
      "src/no"
    ])
  })

  it("has links that also work in the package", () => {
    const texts = new Map(["CHANGELOG.md", ...pages].map((page) => [page, read(page)]))
    texts.set("README.md", Published.readmeText(root))
    for (const [page, text] of texts) {
      assert.deepStrictEqual(unpackagedLinks(page, text), [], `${page}: name these files instead of linking to them`)
      if (!page.startsWith("docs/")) assert.deepStrictEqual(brokenLinks(page, text), [], page)
    }
    assert.deepStrictEqual(unpackagedLinks("docs/README.md", "[a](../src/index.ts) [b](../examples)"), ["src/index.ts"])
  })

  it("links to every page from its index", () => {
    const linked = ["docs", "docs/api"].flatMap((folder) =>
      capture(read(`${folder}/README.md`), /\]\(([^)#]+)/g).map((path) => `${folder}/${path}`)
    )
    assert.sameMembers(pages.filter((page) => !linked.includes(page)), [
      "README.md",
      "docs/README.md",
      "docs/package.md"
    ])
  })

  it("shows every command and flag of the grouped help under a heading", async () => {
    const helps = (await CommandHelp.collect()).map(({ text }) => `${text}\n`).join("\n")
    const ungrouped = capture(helps, /^OTHER \w+\n((?: .*\n)+)/gm)
      .flatMap((section) => capture(section, /^ {2}([\w-]+)/gm))
    assert.sameMembers([...new Set(ungrouped)], ["--json", "--help"], "add these to src/cli/parser/HelpGroups.ts")
  })

  it("describes every source directory", () => {
    assert.sameMembers([...capture(read("docs/internals/architecture.md"), /^\| `src\/([\w/]+)`/gm)], directories)
  })

  it("lists every metric", () => {
    const names = source.flatMap((node) => constants(children(node, "arguments")[0])).filter((name) =>
      name.startsWith("shoal_")
    )
    assert.isNotEmpty(names)
    assert.deepStrictEqual(names.filter((name) => !Metrics.known.has(name)), [])
  })
})

describe("the log message reference", () => {
  const quoted = LogAdvice.prefixes
  const isUnexplained = (message: string): boolean => !quoted.some((prefix) => message.startsWith(prefix))

  it("explains every warning and error with a constant message", () => {
    assert.deepStrictEqual(
      LogMessages.find(source).filter(isUnexplained),
      [],
      "add these to src/build/docs/LogAdvice.ts"
    )
    const { nodes } = parse(`Effect.logWarning("low tide"); this.log("error", "no moon"); log("info", "calm")`)
    assert.deepStrictEqual(LogMessages.find(nodes).filter(isUnexplained), ["low tide", "no moon"])
  })

  it("quotes only messages that exist", () => {
    const texts = source.flatMap((node) =>
      node.type === "TemplateElement" ? [JSON.stringify(node["value"])] : constants(node)
    )
    assert.deepStrictEqual(quoted.filter((prefix) => !texts.some((text) => text.includes(prefix))), [])
  })
})
