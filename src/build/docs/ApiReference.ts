/** Generates the API reference from the package's declarations and their comments: an index, and a page for each
 * exported module. TypeDoc, API Extractor and `@effect/docgen` do not support TypeScript 7. */
import * as Arr from "effect/Array"
import * as Order from "effect/Order"
import * as Fs from "node:fs"
import { tmpdir } from "node:os"
import * as Path from "node:path"
import * as Declarations from "../Declarations.ts"
import * as Entries from "../Entries.ts"
import * as Published from "../Published.ts"
import { parse } from "../Source.ts"
import * as ApiExamples from "./ApiExamples.ts"
import { Printer } from "./Printer.ts"
import { read } from "./Repository.ts"
import { type Export, type Files, keyOf, type Place, Surface } from "./Surface.ts"

export const directory = "docs/api"

export interface Module {
  readonly name: string
  /** The entry point that exports it, such as `shoal/testing`. */
  readonly entry: string
  readonly file: string
  readonly topic: string
  readonly summary: string
  /** The comment that the file opens with. */
  readonly header: string
}

/** Longer signatures are inferred from schemas. They are easier to read in an editor. */
const maxInferredLines = 16
/** The limit for those that document their fields. */
const maxLines = 80

/** Reads an entry point, in which a `//` comment starts a topic and each export has a summary. */
const modulesOf = (index: string): ReadonlyArray<Module> => {
  const entry = Path.posix.join("shoal", Published.subpath(index))
  const text = read(index)
  return Array.from(
    text.matchAll(/^export \* as (\w+) from "(.+)"$/gm),
    ({ 1: name = "", 2: path = "", index: at }) => {
      const before = text.slice(0, at)
      const topic = before.match(/(?<=^\/\/ ).+/gm)?.at(-1)
      const summary = /\/\*\* (.+) \*\/\n$/.exec(before)?.[1]
      if (topic === undefined || summary === undefined) throw new Error(`${index}: give ${name} a topic and a summary`)
      const file = Path.posix.join(Path.posix.dirname(index), path)
      return { name, entry, file, topic, summary, header: parse(read(file)).header }
    }
  )
}

const block = (code: string): string => `\`\`\`ts\n${code}\n\`\`\``

const unwrap = (comment: string): string => comment.replace(/^\/?\*+|\*\/$/g, "").replace(/^ *\* ?/gm, "").trim()

/** Renders a comment's text, without the markers for contributors. */
const prose = (text: string): string =>
  text.replace(/\s*(?:PURE\.|Invariants:[^]*?(?=\n\n|$))/g, "")
    .replace(/\n?@deprecated/, "\n\n**Deprecated.**")
    .replace(/(?<!\n)\n(?![\n-])/g, " ").trim()

const internalMember = /^( *)\/\*\*(?:(?!\*\/)[^])*@internal(?:(?!\*\/)[^])*\*\/\n.*(?:\n\1[ }\])>].*)*\n/gm
const privateMember = /^(?: *\/\*\*(?:(?!\*\/)[^])*\*\/\n)? *(?:private |#private).*\n/gm

/** The start of a constant, or of a class that is derived from schemas. */
const inferredHead = /^(?:const \w+:(?: [\w.]+)?|class \w+ extends (?:Schema|HttpApi)[\w.]*)/

const signature = (code: string): string => {
  const shown = code.replace(/,\s*\/\*\* @internal \*\/\s*\w+\?: [\w.]+(?=\))/g, "")
    .replace(internalMember, "").replace(privateMember, "")
    .replace(/^declare /, "").replace(/import\("[^"]*?(\w+)(?:\.[jt]s)?"\)/g, "$1").replace(/;$/gm, "")
    .replace(/^(?: {4})+/gm, (indent) => indent.slice(indent.length / 2))
  const lines = shown.split("\n")
  const head = inferredHead.exec(shown)?.[0]
  const isLong = lines.length > (shown.includes("/**") ? maxLines : maxInferredLines)
  return head !== undefined && isLong ? `${head} /* … */` : shown
}

/** Where a declaration is documented. */
interface Home {
  readonly module: Module
  readonly name: string
}

interface Reference {
  readonly surface: Surface
  readonly homeOf: (place: Place, from: Module) => Home | undefined
}

interface Section {
  readonly found: Export
  readonly code: string
  /** The other exports that the code names. */
  readonly uses: ReadonlyArray<Home>
}

const declarationFile = (source: string): string => `${Published.outputName(source)}.d.ts`

const labelOf = ({ module, name }: Home, from: Module): string => module === from ? name : `${module.name}.${name}`

/** Prefers the current page, then the module that declares it, then any that exports it or an alias. */
const homeFinder = (modules: ReadonlyArray<Module>, surface: Surface): Reference["homeOf"] => {
  const all = modules.flatMap((module) => surface.list(declarationFile(module.file)).map((_) => ({ ..._, module })))
  const byPlace = Map.groupBy(all, ({ place }) => keyOf(place))
  const byName = new Map(all.map((home) => [`${home.module.name}.${home.name}`, home]))
  return (place, from) => {
    const homes = byPlace.get(keyOf(place)) ?? []
    return homes.find(({ module }) => module === from) ??
      homes.find(({ module }) => declarationFile(module.file) === place.file) ??
      byName.get(surface.publicName(place) ?? "")
  }
}

const toSection = (found: Export, module: Module, { homeOf, surface }: Reference): Section => {
  const homes = new Map<string, Home | undefined>()
  const printer = new Printer(surface, (place) => {
    const home = homeOf(place, module)
    const label = home === undefined ? `${Path.basename(place.file, ".d.ts")}.${place.name}` : labelOf(home, module)
    homes.set(label, home)
    return label
  })
  const rename = (code: string): string => code.replace(` ${found.place.name}`, ` ${found.name}`)
  const code = found.declarations.map(({ node }) => rename(signature(printer.print(node, found.place)))).join("\n")
  const shown = new Set(code.replace(/\/\*[^]*?\*\/|\.(?:Type|Encoded)\b/g, "").match(/\w+(?:\.\w+)?/g))
  const uses = Array.from(homes).filter(([label]) => shown.has(label) && label !== found.name).map(([label, home]) => {
    if (home !== undefined) return home
    throw new Error(`${module.name}.${found.name} refers to ${label}, which no page documents. Export it`)
  })
  return { found, code, uses }
}

/** Orders a page: layers, services, other values, types and errors. */
const rankOf = ({ code, found }: Section, module: Module): number => {
  if (found.name.startsWith("layer")) return 0
  if (/^class \w+ extends Error\b/.test(code)) return 4
  if (/^class \w+ extends Context\./.test(code) || [module.name, "Service"].includes(found.name)) return 1
  return /^[a-z]/.test(found.name) ? 2 : 3
}

const section = ({ code, found }: Section, links: ReadonlyArray<string>, imports: ApiExamples.Imports): string => {
  const comments = found.declarations.map(({ comment }) => unwrap(comment).split(/\s*@example\s*/))
  return [
    `## ${found.name}`,
    ...new Set(comments.map(([text = ""]) => prose(text))),
    code === "" ? "" : block(code),
    links.length === 0 ? "" : `See ${links.join(", ")}.`,
    ...comments.flatMap(([, ...examples]) => examples)
      .map((example) => `Example:\n\n${block(ApiExamples.complete(example, imports))}`)
  ].filter((part) => part !== "").join("\n\n")
}

const notice = "<!-- Generated by `npm run docs` from the comments in the source. -->"

type Pages = ReadonlyMap<Module, ReadonlyArray<Section>>

const link = (home: Home, from: Module, pages: Pages): string => {
  const { module, name } = home
  // Headings that differ only in case get numbered anchors.
  const repeats = [module.name, ...pages.get(module)?.map(({ found }) => found.name) ?? []]
    .filter((heading) => heading.toLowerCase() === name.toLowerCase()).lastIndexOf(name)
  const anchor = name.toLowerCase() + (repeats > 0 ? `-${repeats}` : "")
  return `[${labelOf(home, from)}](${module === from ? "" : `${module.name}.md`}#${anchor})`
}

/** Cites one of the invariants that are documented for contributors. */
const citation = / \([A-Z]\d+\)/g

const page = (module: Module, pages: Pages, imports: ApiExamples.Imports): string => {
  const { entry, header, name } = module
  return [
    notice,
    `# ${name}`,
    prose(unwrap(header)),
    `Import it with \`import { ${name} } from "${entry}"\`, or alone from \`${entry}/${name}\`.`,
    ...pages.get(module)?.map((one) => section(one, one.uses.map((home) => link(home, module, pages)), imports)) ?? []
  ].join("\n\n").replace(citation, "") + "\n"
}

const isAdvanced = ({ topic }: Module): boolean => topic.startsWith("Advanced")

/** Lists the modules by topic, with the ones that few programs need last. */
const index = (modules: ReadonlyArray<Module>): string =>
  [
    notice,
    "# API reference",
    "To learn the library, start with the [tutorial](../library/tutorial.md).",
    ...Array.from(
      Map.groupBy(Arr.sortWith(modules, isAdvanced, Order.Boolean), ({ topic }) => topic),
      ([topic, members]) =>
        [
          `## ${topic}\n`,
          "| Module | Package | Description |\n|---|---|---|",
          ...members.map(({ entry, name, summary }) => `| [${name}](${name}.md) | \`${entry}\` | ${summary} |`)
        ].join("\n")
    )
  ].join("\n\n") + "\n"

/** Returns the pages by path. `declarations` has the layout of the built package. */
export const render = (
  declarations: Files,
  modules: ReadonlyArray<Module> = Entries.library.flatMap(modulesOf)
): ReadonlyMap<string, string> => {
  const surface = new Surface(declarations, Object.fromEntries(modules.map((_) => [_.name, declarationFile(_.file)])))
  const imports = new Map(modules.map(({ entry, name }) => [name, entry]))
  const reference = { surface, homeOf: homeFinder(modules, surface) }
  const pages: Pages = new Map(modules.map((module) => {
    const sections = surface.list(declarationFile(module.file)).map((found) => toSection(found, module, reference))
    return [module, sections.toSorted((a, b) => rankOf(a, module) - rankOf(b, module))]
  }))
  return new Map([
    [`${directory}/README.md`, index(modules)],
    ...modules.map((module) => [`${directory}/${module.name}.md`, page(module, pages, imports)] as const)
  ])
}

/** Compiles the declarations and renders them. */
export const generate = (): ReadonlyMap<string, string> => {
  const folder = Fs.mkdtempSync(Path.join(tmpdir(), "shoal-api-"))
  try {
    return render(
      new Map(Declarations.compileIfChanged(folder).map((file) => [Path.relative(folder, file), read(file)]))
    )
  } finally {
    Fs.rmSync(folder, { recursive: true })
  }
}
