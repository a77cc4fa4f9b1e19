/** Checks that an installation holds exactly the files that its entry points lead to.
 *
 * A file that is needed must be there. A file that is there must also be needed, which proves that leaving out any one
 * file fails the check. */
import * as Assert from "node:assert/strict"
import * as Fs from "node:fs"
import * as Path from "node:path"
import { parseAst } from "rolldown/parseAst"
import { Visitor } from "rolldown/utils"
import * as Chunks from "../../../src/build/Chunks.ts"
import * as Published from "../../../src/build/Published.ts"

/** Maps each file of a package to the files that it loads or links to. */
export type Files = ReadonlyMap<string, ReadonlyArray<string>>

/** The files that no other file names. */
const roots = [
  "package.json",
  // Sandboxes mount it, and `machine add` uploads it.
  "dist/package.json",
  // The launcher chooses between several paths.
  "dist/cli/main.js",
  // `Frames` loads it.
  "dist/peers/Peers.js",
  "dist/THIRD-PARTY-LICENSES.md",
  "README.md",
  ...["LICENSE", ...Published.jsonSchemas].flatMap((name) => [name, `dist/${name}`])
]

/** Examples are read rather than loaded, and the manual links to their directory. */
const isExample = (name: string): boolean => name.startsWith("examples/")

const list = (folder: string): ReadonlyArray<string> =>
  Fs.globSync("**", { cwd: folder, exclude: ["node_modules"] }).filter((name) =>
    Fs.statSync(`${folder}/${name}`).isFile()
  )

/** Lists the targets of static imports, dynamic imports and `new URL("./file.js", import.meta.url)`. */
const specifiersOf = (code: string): ReadonlyArray<string> => {
  const found: Array<string> = []
  const add = (node: { start: number; end: number } | null | undefined): void => {
    const literal = node && /^["'`]([^"'`$]+)["'`]$/.exec(code.slice(node.start, node.end))?.[1]
    if (literal) found.push(literal)
  }
  new Visitor({
    ImportDeclaration: ({ source }) => add(source),
    ImportExpression: ({ source }) => add(source),
    ExportAllDeclaration: ({ source }) => add(source),
    ExportNamedDeclaration: ({ source }) => add(source),
    NewExpression: ({ arguments: [path, base] }) => {
      if (base !== undefined && code.slice(base.start, base.end) === "import.meta.url") add(path)
    }
  }).visit(parseAst(code))
  return found
}

const referencesOf = (name: string, text: string): ReadonlyArray<string> => {
  const beside = (path: string) => Path.join(Path.dirname(name), path)
  if (Path.basename(name) === "package.json") {
    return Array.from(text.matchAll(/"(\.\/[^"]+\.(?:js|d\.ts))"/g), ([, path = ""]) => beside(path))
  }
  if (name.endsWith(".map")) {
    const { sources }: { sources: ReadonlyArray<string> } = JSON.parse(text)
    return sources.map(beside).filter((file) => file.startsWith("dist/src/"))
  }

  const map = /^\/\/# sourceMappingURL=(.+\.map)$/m.exec(text)?.slice(1).map(beside) ?? []
  if (name.endsWith(".d.ts")) {
    const imports = text.replace(/\/\*\*[^]*?\*\//g, "").matchAll(/(?:from |import[( ])"(\.[^"]+)\.js"/g)
    return [...imports.map(([, path]) => beside(`${path}.d.ts`)), ...map]
  }
  if (name.endsWith(".md") && !name.startsWith("dist/")) {
    const prose = text.replace(/^```[^]*?^```/gm, "")
    return Array.from(prose.matchAll(/\]\((?!https?:)([^)#\s]+)/g), ([, path = ""]) => beside(path))
  }
  if (!name.endsWith(".js") || isExample(name)) return []
  return specifiersOf(text).flatMap((specifier) =>
    /^(effect|@effect\/platform-node)(\/|$)/.test(specifier)
      ? `dist/vendor/${specifier}.js`
      : /^\.\.?\/.*[^/]$/.test(specifier)
      ? beside(specifier)
      : []
  ).concat(map)
}

export const read = (folder: string): Files =>
  new Map(list(folder).map((name) => [name, referencesOf(name, Fs.readFileSync(`${folder}/${name}`, "utf8"))]))

const compare = (files: Files) => {
  const importsOf = (name: string) => files.get(name) ?? []
  const isVendored = (name: string) => name.startsWith("dist/vendor/")
  // Only the command uses the vendored copy of Effect. The library imports the user's.
  const needed = Chunks.reached(["dist/cli/main.js"], importsOf)
    .union(Chunks.reached(roots, (name) => importsOf(name).filter((each) => !isVendored(each))))
  const present = new Set(files.keys())
  const isDirectory = (name: string) => present.keys().some((file) => file.startsWith(`${name}/`))
  return {
    missing: [...needed.difference(present)].filter((name) => !isDirectory(name)),
    unused: [...present.difference(needed)].filter((name) => !isExample(name))
  }
}

export const check = (files: Files): void => Assert.deepEqual(compare(files), { missing: [], unused: [] })

/** The negative controls. Each pattern matches the files to leave out, one at a time. */
export const controls = {
  "the manifest": /^dist\/package\.json$/,
  "a lazily loaded chunk": /^dist\/(chunks|gateway)\/chunk-/,
  "an executor entry point": /^dist\/executor\/.*Main\.js$/,
  "a page of the manual": /^(docs\/library\/|CHANGELOG)/,
  "a linked example": /^examples\/layers\/sessions\.ts$/,
  "a source file or a map": /^dist\/(src\/testing\/|testing\/.*\.map$)/,
  "any other file": /^(?!docs\/|examples\/|.*\.map$|dist\/(chunks|src|executor\/.*Main\.js$))/
}

export const checkWithout = (files: Files, pattern: RegExp): void => {
  const names = [...files.keys()].filter((name) => pattern.test(name))
  Assert.notEqual(names.length, 0)
  for (const name of names) {
    const rest = new Map(files)
    rest.delete(name)
    Assert.deepEqual(compare(rest).missing, [name])
  }
}

/** Lists the files that differ between two installations. */
export const differences = (one: string, other: string): ReadonlyArray<string> =>
  [...new Set([...list(one), ...list(other)])].filter((name) => {
    const [a, b] = [`${one}/${name}`, `${other}/${name}`]
    return !Fs.existsSync(a) || !Fs.existsSync(b) || !Fs.readFileSync(a).equals(Fs.readFileSync(b))
  })
