/** Finds the files that a site's pages refer to, directly or through their scripts. A reference counts only if it
 * resolves to the file's path. */
import { escape as escapeRegExp } from "effect/RegExp"
import * as Path from "node:path/posix"
import * as Querystring from "node:querystring"
import * as Entry from "../Entry.ts"
import * as ServerSource from "./ServerSource.ts"

/** A site's files, by their slash-separated paths from its root. */
export interface Files {
  readonly paths: ReadonlySet<string>
  readonly read: (path: string) => string
  readonly domains: ReadonlyArray<string>
}

export interface References {
  /** The files that are loaded as code. */
  readonly executed: ReadonlySet<string>
  /** The files that any attribute or string names, such as a link or the argument of a script loader. */
  readonly named: ReadonlySet<string>
  /** The files that a template such as `${base}config.json` may stand for. */
  readonly guessed: ReadonlySet<string>
  /** The files that a page offers as text: by a link with `download`, or by Docsify's `:include` and `:ignore`. */
  readonly offered: ReadonlySet<string>
  /** Whether a computed URL, such as `./pages/${name}.js`, may refer to a file. */
  readonly mayCompute: (path: string) => boolean
  /** Whether such a URL may load a file as a script. */
  readonly mayExecute: (path: string) => boolean
}

/** Directories that hold functions in some sites, and browser scripts or documentation in others. */
export const functionDirectory = /^(?:api|functions)\//

const reference = /["'`]([^"'`<>\n$]{1,500})(?=(\$\{|["']\s*\+)|["'`])|(?<=\b(?:src|href)=)([^\s"'`<>]{1,500})/gi
const importing = /\b(?:from|import)[\s(]*$/
const executing = /(?:\bsrc\s*=|(?:Worker|importScripts|register|addModule)\((?:new URL\()?)\s*$/i
/** A quoted URL with placeholders, once its concatenations have been turned into them. */
const template = /["'`]((?=[^"'`\n]{0,500}\$\{)(?:[\w./@%~-]|\$\{[^}\n]{1,100}\}){1,500})(?=[?#"'`])/g
const concatenation = /["']\s{0,20}\+\s{0,20}[\w$.]{1,100}\s{0,20}\+\s{0,20}["']/g
/** A template is weak evidence, so it never stands for such a file. */
export const confidential = /secret|credential|passw|private|token|api.?key|service.?account/i
const placeholder = /\$\{[^}]*\}/
/** An installation command, with the host and the path that it downloads. */
const installer =
  /\b(?:curl|wget|irm|iwr)\b[^|\n]{0,100}?https?:\/\/([\w.-]{1,255})(?::\d+)?(\/[\w./-]{1,500})[^|\n]{0,100}\|/g
const download =
  /<a\s(?=[^<>]{0,1000}(?<=[\s"'])download[\s=>]|download\b)[^<>]{0,1000}?\bhref=["']?([^\s"'<>]{1,500})/gi
const inclusion = /\]\(([^\s()]{1,500})\s+["']:(?:include|ignore)\b/g
const importMap = /<script\s[^<>]{0,200}\btype=["']?importmap\b[^<>]{0,200}>([^<]*)/gi
const mapping = /"([^"\n]{1,500})"\s*:\s*"((?:\.{0,2}\/)(?!\/)[^"\n]{0,500})"/g
const origin = String.raw`(?:(?:window|self|document)\.)?location\.origin`
const wholePath = String.raw`/[^\s"'\x60$?#]{1,500}\.\w+[?#"'\x60]`
/** The page's own origin before a whole path, which is the same URL without it. */
const ownOrigin = new RegExp(
  String.raw`(?<![\w$.])${origin}\s*\+\s*(?=["'\x60]${wholePath})|(?<=\x60)\$\{${origin}\}(?=${wholePath})`,
  "g"
)
const comment = /<!--[^]{0,10000}?-->|^[ \t]*\/\/.*/gm

const resolve = (directory: string, url: string): string =>
  Path.join("/", url.startsWith("/") ? "" : directory, Querystring.unescape(url.trim().replace(/[?#].*/, ""))).slice(1)

/** Returns the path for a URL without its scheme, if it is on one of the site's domains. A wildcard does not count,
 * because other functions may serve some of its hosts. */
const ownPathOf = ({ domains }: Files, url: string): string | undefined => {
  const domain = domains.find((each) => url.startsWith(`${each}/`))
  return domain === undefined ? undefined : resolve("", url.slice(domain.length))
}

/** Lists the site's files that a script imports. */
export const importsOf = ({ paths, read }: Files, script: string): ReadonlyArray<string> =>
  ServerSource.specifiersIn(read(script)).filter((name) => name.startsWith("."))
    .map((name) => resolve(Path.dirname(script), name))
    .flatMap((path) => [...Entry.candidatePaths(path), `${path}.json`].find((each) => paths.has(each)) ?? [])

/** Lists the files that a template evidently stands for. A leading placeholder is a base URL, and any other is part of
 * a name. It must spell out the start of the file's name, because `${name}.json` could be any file. */
const matchesOf = ({ paths }: Files, directories: ReadonlyArray<string>, text: string): ReadonlyArray<string> => {
  const url = text.replace(/^\$\{[^}]*\}\/?/, "")
  const name = url.replace(new RegExp(placeholder, "g"), "*").split("/").at(-1) ?? ""
  if (!/^\w.*\.\w+$/.test(name) || url.split(placeholder).length > 3) return []
  return [...new Set(url === text ? directories : [...directories, ""])].flatMap((directory) => {
    const parts = resolve(directory, url.split(placeholder).join("\0")).split("\0")
    if (parts.length === 1) return parts.filter((path) => paths.has(path))
    const pattern = new RegExp(`^${parts.map((part) => escapeRegExp(part)).join("[^/]*")}$`)
    return [...paths].filter((path) => pattern.test(path))
  }).filter((path) => !confidential.test(path))
}

/** Lists a page's import maps as pairs of a specifier and a path. Both end with a slash if they map a directory. */
const mappingsIn = (text: string, base: string): ReadonlyArray<readonly [string, string]> =>
  Array.from(text.matchAll(importMap), ([, json = ""]) => json)
    .flatMap((json) =>
      Array.from(json.matchAll(mapping), ([, name = "", url = ""]) => [name, resolve(base, url)] as const)
    )

const applyMapping = ([name, path]: readonly [string, string], url: string): ReadonlyArray<string> =>
  name.endsWith("/") && url.startsWith(name) ? [resolve(path, url.slice(name.length))] : url === name ? [path] : []

const linksIn = (text: string, link: RegExp, directories: ReadonlyArray<string>): ReadonlyArray<string> =>
  Array.from(text.matchAll(link), ([, url = ""]) => url).filter((url) => !url.includes("?"))
    .flatMap((url) => directories.map((from) => resolve(from, url)))

const inclusionsIn = ({ paths, read }: Files, isLoaded: (page: string) => boolean): ReadonlyArray<string> =>
  [...paths].filter((page) => /\.md$/i.test(page) && isLoaded(page))
    .flatMap((page) => linksIn(read(page), inclusion, [Path.dirname(page), ""]))

const startsWithAny = (path: string, prefixes: ReadonlySet<string>): boolean =>
  prefixes.values().some((prefix) => path.startsWith(prefix))

/** Follows the references of every page. `isServer` tells which scripts to follow only if they are executed, and
 * `isHandler` which ones an import map does not execute just by listing them. */
export const find = (
  files: Files,
  { isHandler, isServer }: Readonly<Record<"isHandler" | "isServer", (path: string) => boolean>>
): References => {
  const executed = new Set<string>()
  const named = new Set<string>()
  const guessed = new Set<string>()
  const offered = new Set<string>()
  const prefixes = { all: new Set<string>(), executed: new Set<string>() }
  const pages = [...files.paths].filter((path) => /\.html?$/i.test(path))
  // Maps each file to the directory of the first page that leads to it. The map grows as it is read.
  const queue = new Map(pages.map((page) => [page, Path.dirname(page)]))
  const mappings = new Map<string, readonly [specifier: string, path: string]>()
  const templates = new Set<string>()
  for (const [file, directory] of queue) {
    const isScript = ServerSource.isScript(file)
    const text = files.read(file).replace(comment, "").replace(ownOrigin, "")
    const declared = isScript ? undefined : /<base\s+href=["']?([^"'\s>:]*\/)/i.exec(text)?.[1]
    const base = declared === undefined ? directory : resolve(directory, declared)
    const own = isScript ? Path.dirname(file) : base
    const add = (path: string | undefined, isExecuted: boolean, evidence = named): void => {
      if (path === undefined || !files.paths.has(path)) return
      evidence.add(path)
      if (isExecuted) executed.add(path)
      if (ServerSource.isScript(path) && !queue.has(path) && (isExecuted || !isServer(path))) queue.set(path, base)
    }
    if (!isScript) {
      for (const [name, path] of mappingsIn(text, base)) {
        const key = `${name}\0${path}`
        if (mappings.has(key)) continue
        mappings.set(key, [name, path])
        // A page may import it by a computed specifier, so only evidence of a handler outweighs the map.
        if (!isHandler(path)) add(path, true)
      }
      for (const [, host = "", url = ""] of text.matchAll(installer)) {
        add(ownPathOf(files, host.toLowerCase() + url), false)
      }
      for (const path of linksIn(text, download, [base])) offered.add(path)
    }
    const code = isScript ? text : text.replace(importMap, "")
    for (const { 1: quoted, 2: computed, 3: bare = "", index } of code.matchAll(reference)) {
      const url = quoted ?? bare
      const before = code.slice(Math.max(0, index - 40), index)
      const isImport = importing.test(before)
      const mapped = isImport ? [...mappings.values()].flatMap((each) => applyMapping(each, url)) : []
      if (mapped.length === 0 && (!/[./]/.test(url) || /^(?:\w+:|\/\/)/.test(url))) continue
      const isExecuted = isImport || executing.test(before)
      for (const path of mapped) add(path, true)
      const targets = [...mapped, ...(isImport ? [own] : [own, base]).map((from) => resolve(from, url))]
      for (const target of computed === undefined ? [] : targets.filter((each) => each.includes("/"))) {
        if (isExecuted) prefixes.executed.add(target)
        if (isExecuted || !functionDirectory.test(target)) prefixes.all.add(target)
      }
      add(targets.find((target) => files.paths.has(target)), isExecuted, /\+\s*$/.test(before) ? guessed : named)
    }
    for (const [, url = ""] of text.replace(concatenation, "$${_}").matchAll(template)) {
      // Pages often repeat a script, and each template costs a pass over all paths.
      const key = [own, base, url].join("\0")
      if (!templates.has(key)) {
        for (const path of matchesOf(files, [own, base], url)) add(path, false, guessed)
      }
      templates.add(key)
    }
  }

  const mayCompute = (path: string): boolean => startsWithAny(path, prefixes.all)
  // Docsify loads any Markdown file that a visitor asks for.
  const hasDocsify = queue.keys().some((file) => files.read(file).includes("docsify"))
  const included = inclusionsIn(files, (page) => hasDocsify || named.has(page) || guessed.has(page) || mayCompute(page))
  return {
    executed,
    guessed,
    offered: offered.union(new Set(inclusionsIn(files, () => true))),
    named: new Set([...named, ...offered, ...included]),
    mayCompute,
    mayExecute: (path) => /\.m?js$/.test(path) && !confidential.test(path) && startsWithAny(path, prefixes.executed)
  }
}
