/** Finds the paths that a site's pages spell out, directly or through their scripts and styles. Browsers also load files by
 * computed names, so a missing link never shows that a file is private. */
import * as Path from "node:path/posix"
import * as Querystring from "node:querystring"
import * as ServerSource from "./ServerSource.ts"

/** A site's files, by their slash-separated paths from its root. */
export interface Files {
  readonly paths: ReadonlySet<string>
  readonly read: (path: string) => string
}

/** The paths need not exist. */
export interface Links {
  /** The paths in any attribute or string. */
  readonly named: ReadonlySet<string>
  /** The paths that are loaded as code. */
  readonly executed: ReadonlySet<string>
  /** The directories at which a computed URL starts, as in `./locales/${language}.js`. */
  readonly directories: ReadonlySet<string>
}

/** Matches pages, styles, media, fonts and the files that crawlers load. */
const webAsset =
  /\.(?:html?|css|png|jpe?g|gif|svg|webp|avif|ico|woff2?|[ot]tf|eot|mp[34]|webm|ogg|wav|webmanifest)$|^\.well-known\/|^(?:_redirects|_headers|(?:robots|ads|humans|llms)\.txt|(?:sitemap.*|feed|rss|atom)\.xml)$/i

export const isWebAsset = (path: string): boolean => webAsset.test(path)

const reference = /["'`]([^"'`<>\n$]{1,500})(?=(\$\{|["']\s*\+)|["'`])|(?<=\b(?:src|href)=)([^\s"'`<>]{1,500})/gi
const importing = /\b(?:from|import)[\s(]*$/
const executing = /(?:\bsrc\s*=|(?:Worker|importScripts|register|addModule)\((?:new URL\()?)\s*$/i
const comment = /<!--[^]{0,10000}?-->|^[ \t]*\/\/.*/gm
const styleUrl = /(?:\burl\(\s*["']?|@import\s*["'])(?!\w+:|\/\/|#)([^"'()\n]{1,500})/gi
const scriptTag = /<script\s[^<>]{0,500}>/gi

const isStyle = (path: string): boolean => /\.css$/i.test(path)

const resolve = (directory: string, url: string): string =>
  Path.join("/", url.startsWith("/") ? "" : directory, Querystring.unescape(url.trim().replace(/[?#].*/, ""))).slice(1)

export interface Options {
  /** Whether a script is followed only if a page runs it, because any other link to it is a call. */
  readonly isServer?: (path: string) => boolean
  /** The source of handlers, whose pages may load scripts too. */
  readonly rendered?: ReadonlyArray<string>
}

export const find = ({ paths, read }: Files, { isServer = () => false, rendered = [] }: Options = {}): Links => {
  const links = { named: new Set<string>(), executed: new Set<string>(), directories: new Set<string>() }
  // Maps each file to the directory of the first page that leads to it. The map grows as it is read.
  const queue = new Map(
    paths.values().filter((path) => /\.html?$/i.test(path)).map((page) => [page, Path.dirname(page)])
  )

  const add = (path: string, base: string, isExecuted: boolean): void => {
    links.named.add(path)
    if (isExecuted) links.executed.add(path)
    const isFollowed = paths.has(path) &&
      (isStyle(path) || (ServerSource.isScript(path) && (isExecuted || !isServer(path))))
    if (isFollowed && !queue.has(path)) queue.set(path, base)
  }
  const scan = (text: string, own: string, base: string): void => {
    for (const { 1: quoted, 2: computed, 3: bare = "", index } of text.matchAll(reference)) {
      const url = quoted ?? bare
      const before = text.slice(Math.max(0, index - 40), index)
      // After a plus sign, the path may be on another host.
      if (!/[./]/.test(url) || /^(?:\w+:|\/\/)/.test(url) || /\+\s*$/.test(before)) continue

      const isImport = importing.test(before)
      const targets = (isImport ? [own] : [base, own]).map((from) => resolve(from, url))
      const found = targets.find((path) => paths.has(path))
      for (const path of found === undefined ? targets : [found]) {
        add(path, base, isImport || executing.test(before))
        if (computed !== undefined) links.directories.add(path.replace(/\/?[^/]*$/, ""))
      }
    }
  }

  for (const text of rendered) scan(text.match(scriptTag)?.join("\n").replaceAll("\\", "") ?? "", "", "")
  for (const [file, directory] of queue) {
    const text = read(file).replace(comment, "")
    const declared = /<base\s+href=["']?([^"'\s>:]*\/)/i.exec(text)?.[1]
    const base = declared === undefined ? directory : resolve(directory, declared)
    if (!ServerSource.isScript(file)) {
      const from = isStyle(file) ? Path.dirname(file) : base
      for (const [, url = ""] of text.matchAll(styleUrl)) add(resolve(from, url), base, false)
    }
    if (!isStyle(file)) scan(text, ServerSource.isScript(file) ? Path.dirname(file) : base, base)
  }
  return links
}
