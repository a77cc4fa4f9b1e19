/** Finds the files that a site's pages refer to, directly or through their scripts. A reference counts only if it
 * resolves to the file's path. */
import * as Path from "node:path/posix"
import * as Querystring from "node:querystring"
import * as Entry from "./Entry.ts"
import * as ServerSource from "./ServerSource.ts"

/** A site's files, by their slash-separated paths from its root. */
export interface Files {
  readonly paths: ReadonlySet<string>
  readonly read: (path: string) => string
}

export interface References {
  /** The files that are loaded as code. */
  readonly executed: ReadonlySet<string>
  /** The files that any attribute or string names, such as a link or the argument of a script loader. */
  readonly named: ReadonlySet<string>
  /** Whether a computed URL, such as `./pages/${name}.js`, may refer to a file. */
  readonly mayCompute: (path: string) => boolean
}

/** Directories that hold functions in some sites, and browser scripts or documentation in others. */
export const functionDirectory = /^(?:api|functions)\//

const reference = /["'`]([^"'`<>\n$]{1,500})(?=(\$\{|["']\s*\+)|["'`])|(?<=\b(?:src|href)=)([^\s"'`<>]{1,500})/gi
const importing = /\b(?:from|import)[\s(]*$/
const executing = /(?:\bsrc\s*=|(?:Worker|importScripts|register|addModule)\((?:new URL\()?)\s*$/i
const comment = /<!--[^]{0,10000}?-->|^[ \t]*\/\/.*/gm

const resolve = (directory: string, url: string): string =>
  Path.join("/", url.startsWith("/") ? "" : directory, Querystring.unescape(url.trim().replace(/[?#].*/, ""))).slice(1)

/** Lists the site's files that a script imports. */
export const importsOf = ({ paths, read }: Files, script: string): ReadonlyArray<string> =>
  ServerSource.specifiersIn(read(script)).filter((name) => name.startsWith("."))
    .map((name) => resolve(Path.dirname(script), name))
    .flatMap((path) => [...Entry.candidatePaths(path), `${path}.json`].find((each) => paths.has(each)) ?? [])

/** Follows the references of every page. `isServer` tells which scripts to follow only if they are executed. */
export const find = (files: Files, isServer: (path: string) => boolean): References => {
  const [executed, named, prefixes] = [new Set<string>(), new Set<string>(), new Set<string>()]
  const pages = [...files.paths].filter((path) => /\.html?$/i.test(path))
  // Maps each file to the directory of the first page that leads to it. The map grows as it is read.
  const queue = new Map(pages.map((page) => [page, Path.dirname(page)]))
  for (const [file, directory] of queue) {
    const isScript = ServerSource.isScript(file)
    const text = files.read(file).replace(comment, "")
    const declared = isScript ? undefined : /<base\s+href=["']?([^"'\s>:]*\/)/i.exec(text)?.[1]
    const base = declared === undefined ? directory : resolve(directory, declared)
    const own = isScript ? Path.dirname(file) : base
    for (const { 1: quoted, 2: computed, 3: bare = "", index } of text.matchAll(reference)) {
      const url = quoted ?? bare
      if (!/[./]/.test(url) || /^(?:\w+:|\/\/)/.test(url)) continue
      const before = text.slice(Math.max(0, index - 40), index)
      const isImport = importing.test(before)
      const isExecuted = isImport || executing.test(before)
      const targets = (isImport ? [own] : [own, base]).map((from) => resolve(from, url))
      for (const target of computed === undefined ? [] : targets) {
        if (target.includes("/") && (isExecuted || !functionDirectory.test(target))) prefixes.add(target)
      }
      const path = targets.find((target) => files.paths.has(target))
      if (path === undefined) continue
      named.add(path)
      if (isExecuted) executed.add(path)
      if (ServerSource.isScript(path) && !queue.has(path) && (isExecuted || !isServer(path))) queue.set(path, base)
    }
  }
  return { executed, named, mayCompute: (path) => prefixes.values().some((prefix) => path.startsWith(prefix)) }
}
