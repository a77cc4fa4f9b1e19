/** Detects files and packages that a function's own code refers to only by a string.
 *
 * Examples are `readFileSync("./data.json")`, `express.static("public")`, `app.set("view engine", "ejs")` and pino
 * transports. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import type { Plugin } from "rolldown"
import { sources } from "./Entry.ts"
import * as ModulePaths from "./ModulePaths.ts"
import * as PathAnalysis from "./PathAnalysis.ts"
import * as Syntax from "./Syntax.ts"

/** Generates code that patches `node:fs` to look in the function's assets first for any path under the working
 * directory. The patch also applies to files that packages read. */
const runtimeCode = (folders: ReadonlyArray<string>): string =>
  `import fs from "node:fs"
import { syncBuiltinESMExports } from "node:module"
import { isAbsolute, join, relative } from "node:path"
import { file } from "shoal:place"
const folders = ${JSON.stringify(folders)}.map(file)
const { existsSync } = fs
const find = (path) => {
  const below = typeof path === "string" ? relative("", path) : ""
  if (below === "" || below.startsWith("..") || isAbsolute(below)) return path
  return folders.map((folder) => join(folder, below)).find((own) => existsSync(own)) ?? path
}
for (const owner of [fs, fs.promises]) {
  for (const name of ["access", "createReadStream", "exists", "lstat", "opendir", "readFile", "readdir", "realpath", "stat"]) {
    for (const key of [name, name + "Sync"]) {
      const plain = owner[key]
      if (plain === undefined) continue
      const changed = (path, ...rest) => plain.call(owner, find(path), ...rest)
      owner[key] = Object.defineProperties(changed, Object.getOwnPropertyDescriptors(plain))
    }
  }
}
syncBuiltinESMExports()
`

/** Functions and options whose string argument names a directory, even without a slash. */
const takesDirectory = /^(?:static|serveStatic|join|resolve|configure|(?:read|open)dir(?:Sync)?|root|views|directory)$/

/** Returns the function or option that receives a string, and the argument's position. */
const findReceiver = (node: Syntax.Node, parent: Syntax.Node | undefined): readonly [name: string, index: number] => {
  if (parent?.type === "Property" && parent["value"] === node) return [Syntax.nameOf(parent["key"]) ?? "", 0]
  const given = parent?.["arguments"]
  return parent === undefined || !Array.isArray(given)
    ? ["", -1]
    : [PathAnalysis.calledName(parent) ?? "", given.indexOf(node)]
}

const isSpecifier = (name: string, parent: Syntax.Node | undefined): boolean =>
  /^(?:require|URL)$/.test(name) || /^(?:Import|Export)/.test(parent?.type ?? "")

interface References {
  readonly paths: ReadonlySet<string>
  readonly packages: ReadonlySet<string>
}

export const find = (program: Syntax.Node): References => {
  const paths = new Set<string>()
  const packages = new Set<string>()
  Syntax.walk(program, (node, around) => {
    const text = Syntax.text(node)
    if (text === undefined || !/^[^/\\\n][^\n]{0,200}$/.test(text)) return
    const parent = around.at(-1)
    const [receiver, index] = findReceiver(node, parent)
    if (isSpecifier(receiver, parent)) {
      if (/^dotenv(?:\/config)?$/.test(text)) paths.add(".env")
      return
    }
    const [first] = Array.isArray(parent?.["arguments"]) ? parent["arguments"] : []
    const setting = receiver === "set" && index === 1 ? Syntax.text(first) : undefined
    if (receiver === "target" || setting === "view engine") packages.add(text)
    if (receiver === "render" && index === 0 && /\.\w+$/.test(text)) packages.add(Path.extname(text).slice(1))
    if (/^(?:join|resolve)$/.test(receiver) && index > 0) return
    // A path may be stored in a variable before it is used, so accept any string that looks like a path.
    const isPath = /[\\/]|\.\w+$/.test(text)
    if (isPath || setting === "views" || (takesDirectory.test(receiver) && index === 0)) paths.add(Path.normalize(text))
  })
  return { paths, packages }
}

export interface Options {
  readonly entryFolder: string
  /** The root of the enclosing package or repository. */
  readonly project: string
  readonly reads: (path: string, by: string) => void
  readonly needs: (name: string, by: string) => void
}

const runtime = "shoal:named"

export const plugin = ({ entryFolder, needs, project, reads }: Options): Plugin => ({
  name: "shoal-named",
  resolveId: { filter: { id: /^shoal:named$/ }, handler: (id) => ({ id: `\0${id}`, moduleSideEffects: true }) },
  load: {
    filter: { id: /^\0shoal:named$/ },
    handler: () => ({
      code: runtimeCode([...new Set([".", ModulePaths.toDeployedPath(entryFolder, project) || "."])]),
      moduleType: "js"
    })
  },
  transform: {
    filter: { id: { include: /\.[mc]?[jt]sx?$/, exclude: /^\0|[\\/]node_modules[\\/]/ } },
    handler: (source, id) => {
      const program = Syntax.parse(source, id)
      if (program === undefined) return null
      const { packages, paths } = find(program)
      for (const name of packages) needs(name, id)
      const isFile = (path: string): boolean =>
        !sources.includes(Path.extname(path)) && Fs.existsSync(path) && !`${id}${Path.sep}`.startsWith(path + Path.sep)
      const files = [...new Set([entryFolder, project, Path.dirname(id)])].flatMap((folder) => [
        ...[...paths].map((path) => Path.join(folder, path).replace(/[\\/]$/, "")),
        ...(/\bcwd\(\)/.test(source) ? PathAnalysis.find(program, id, folder).map(({ path }) => path) : [])
      ]).filter(isFile)
      if (files.length === 0) return null
      for (const file of files) reads(file, id)
      const start = source.startsWith("#!") ? source.indexOf("\n") + 1 : source.startsWith("\ufeff") ? 1 : 0
      const text = ModulePaths.isModule(program) ? `import "${runtime}";` : `require("${runtime}");`
      return { code: Syntax.edit(source, [{ start, end: start, text }]), map: null }
    }
  }
})
