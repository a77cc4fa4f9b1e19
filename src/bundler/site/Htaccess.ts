/** Tells whether Apache's `.htaccess` may keep visitors from a file. Any directive that is not known to be harmless
 * may. PURE. */
import { escape as escapeRegExp } from "effect/RegExp"
import * as SiteIndex from "../../contract/SiteIndex.ts"

const harmless =
  /^(?:<\/?(?:If\w*|Else\w*|Files\w*|Limit\w*|Require\w+)\b|(?:(?:Add|Remove|Expires|Filter|Index|Deflate|Brotli|Default|SetEnv|BrowserMatch|php_|mod_gzip)\w*|Options|Header|RequestHeader|ErrorDocument|Directory(?:Index|Slash)|FallbackResource|FileETag|ForceType|SetOutputFilter|ServerSignature|Check(?:Spelling|CaseOnly)|Rewrite(?:Engine|Base|Options|Cond)|Order|Satisfy)\s|Allow from all$|Require all granted$)/i
const fileSection = /<Files(Match|\s+~)?\s+"?(.*?)"?\s*>[^]*?<\/Files(?:Match)?>/gi
const methodSection = /<Limit(Except)?\s([^>]*)>[^]*?<\/Limit(?:Except)?>/gi

/** A condition on the URL or the protocol, which is the same for every visitor. */
const impersonal =
  /^(?:%\{(?:HTTPS|HTTP_HOST|SERVER_\w+|THE_REQUEST|REQUEST_\w+|SCRIPT_FILENAME|DOCUMENT_ROOT|ENV:(?:PROTO|REDIRECT_STATUS)|HTTP_ACCEPT|HTTP:(?:X-Forwarded-(?:Proto|SSL)|Accept[\w-]*))\}[^%\s]*)+ /i
/** A condition that singles out robots, probes or another site's links to an image. */
const nuisance =
  /^%\{(?:HTTP_REFERER\} |REQUEST_METHOD\} (?!.*GET)|REQUEST_METHOD\} !.*GET|(?:HTTP_USER_AGENT|QUERY_STRING)\} (?!!))/i
const missingFile = /^%\{(?:REQUEST|SCRIPT)_FILENAME\} !-f$/i
const origin = /^[^/]*:\/\/(?:%\{\w+\}(?=[%$/])|%\d|[^/%$])*/
/** A target that is another spelling of the requested URL. */
const samePath = /^(?:-|\/?(?:[$%]\d\/?|%\{REQUEST_(?:URI|FILENAME)\})+(?:\\?\.\w+)*\/?\??)$/

/** A pattern that JavaScript cannot read may match anything. */
const matches = (pattern: string, text: string): boolean => {
  try {
    return new RegExp(pattern.replace(/^!|\(\?i\)/g, ""), "i").test(text) !== pattern.startsWith("!")
  } catch {
    return true
  }
}

const fromGlob = (glob: string): string => `^${escapeRegExp(glob).replaceAll("\\*", ".*").replaceAll("\\?", ".")}$`

const wordsOf = (line: string): ReadonlyArray<string> =>
  Array.from(line.matchAll(/"([^"]*)"|\S+/g), ([word, quoted]) => quoted ?? word)

/** Whether a rule applies to a file, and sends its visitors anywhere but to that file. */
const diverts = (paths: ReadonlyArray<string>, applies: (url: string) => boolean, target = ""): boolean => {
  const destination = target === "" ? "" : target.replace(origin, "").replace(/^\/?/, "/")
  return paths.map((path) => SiteIndex.urlsOf(`/${path}`))
    .some((urls) => urls.some(applies) && !urls.includes(destination))
}

const rewritesAny = (line: string, conditions: ReadonlyArray<string>, paths: ReadonlyArray<string>): boolean => {
  const [, pattern = "", target = "", flags = ""] = wordsOf(line)
  if (conditions.some((each) => missingFile.test(each))) return false

  const isImpersonal = conditions.every((each) => impersonal.test(each) || nuisance.test(each))
  if (isImpersonal && conditions.some((each) => nuisance.test(each))) return false

  const refuses = /[[,](?:F|G|forbidden|gone|R(?:edirect)?=[45]\d\d)[,\]]/i.test(flags)
  const keepsPath = target === "-" || (isImpersonal && samePath.test(target.replace(origin, "")))
  if (keepsPath && !refuses) return false
  return diverts(paths, (url) => matches(pattern, url.slice(1)), refuses ? "" : target)
}

/** `Redirect` takes a path from the site's root, and `base` is the path of the file's directory. */
const redirectsAny = (line: string, base: string, paths: ReadonlyArray<string>): boolean => {
  const [name = "", ...rest] = wordsOf(line)
  const [source = "", target] = /^(?:\d{3}|permanent|temp|seeother|gone)$/i.test(rest[0] ?? "") ? rest.slice(1) : rest
  const pattern = /Match$/i.test(name) ? source : `^${escapeRegExp(source.replace(/\/$/, ""))}(?:/|$)`
  return diverts(paths.map((path) => base + path), (url) => matches(pattern, url), target)
}

/** `all` are relative to the file's directory. `base` is that directory in the site, empty or with a trailing slash. */
export const protectsAny = (source: string, all: ReadonlyArray<string>, base = ""): boolean => {
  // Rules against dotfiles make an exception for this directory.
  const paths = all.filter((path) => !path.startsWith(".well-known/"))
  const names = paths.map((path) => path.replace(/.*\//, ""))
  const text = source.replace(/\r\n?/g, "\n").replaceAll("\\\n", " ").replace(/^\s*#.*/gm, "")
    .replace(fileSection, (section, isRegExp: string | undefined, pattern: string) => {
      const expression = isRegExp === undefined ? fromGlob(pattern) : pattern
      return names.some((name) => matches(expression, name)) ? section : ""
    })
    .replace(methodSection, (section, except: string | undefined, methods: string) => {
      return /\bGET\b/i.test(methods) === (except === undefined) ? section : ""
    })
  const deniesByDefault = /^\s*Order\s+allow,\s*deny/im.test(text) && !/^\s*Allow\s+from\s+all\b/im.test(text)
  if (deniesByDefault) return paths.length > 0

  const conditions: Array<string> = []
  const restricts = (line: string): boolean => {
    if (/^RewriteCond /i.test(line)) conditions.push(wordsOf(line).slice(1).join(" "))
    if (/^RewriteRule /i.test(line)) return rewritesAny(line, conditions.splice(0), paths)
    return /^Redirect\w* /i.test(line) ? redirectsAny(line, base, paths) : line !== "" && !harmless.test(line)
  }
  return paths.length > 0 && text.split("\n").some((line) => restricts(line.trim().replace(/\s+/g, " ")))
}
