/** Separates the server code in a site's directory from its public files.
 *
 * A file is withheld only on evidence: its location, its text, or server code that depends on it. The absence of a
 * reference is not evidence, because browsers load chunks, workers and search indexes by computed names.
 *
 * These rules are frozen, because any change to them alters existing sites. `public` and `private` correct them. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as Publication from "../../contract/Publication.ts"
import * as TextFile from "../../os/text/TextFile.ts"
import type { Bundled, Options } from "../Bundled.ts"
import * as ConfigText from "../ConfigText.ts"
import { fileError, listPaths } from "../Diagnostic.ts"
import * as FileTree from "../FileTree.ts"
import * as Frameworks from "../Frameworks.ts"
import * as Neighbors from "../Neighbors.ts"
import type { Decision } from "./Decisions.ts"
import * as Decisions from "./Decisions.ts"
import type { PublicTree } from "./PublicTree.ts"
import * as ServerReferences from "./ServerReferences.ts"
import * as ServerSource from "./ServerSource.ts"
import * as SiteReferences from "./SiteReferences.ts"

/** Paths that hosting platforms reserve for server code. */
const reserved =
  /^(?:(?:netlify|supabase)\/(?:edge-)?functions\/|_worker\.js(?:\/|$)|functions\/(?:.*\/)?_middleware\.[jt]s$)/
const { functionDirectory } = SiteReferences
const middleware =
  /^(?:middleware\.m?[jt]s$|functions\/(?:.*\/)?_middleware\.|netlify\/edge-functions\/|_worker\.js(?:\/index\.js)?$)/
const otherLanguage = /\.(?:py|go|rb|php)$/
const mainFile = /(?:^|\/)(?:app|application|main|server|index|wsgi|asgi|manage)\.\w+$/
const settings =
  /(?:^|[/._-])(?:config|settings|secrets?|credentials|database|wrangler)\b.*\.(?:jsonc?|ya?ml|toml)$|\.(?:ini|cfg|conf|db3?|s3db|sqlite3?)$/
/** Files that browsers, crawlers and style sheets load without a reference in a page. */
const webAsset =
  /\.(?:html?|css|png|jpe?g|gif|svg|webp|avif|ico|woff2?|[ot]tf|eot|mp[34]|webm|ogg|wav|webmanifest)$|^\.well-known\/|^(?:_redirects|_headers|(?:robots|ads|humans|llms)\.txt|(?:sitemap.*|feed|rss|atom)\.xml)$/i
const sampleDirectory = /(?:^|\/)(?:examples?|samples?|snippets?)\//i
const activePhp =
  /\$_[A-Z]{3}|\b(?:header|require|include|readfile|fopen|file_|getenv|curl_|PDO|mysql|pg_|sqlite)|pass|secret|token|key/i
const handlerVocabulary = /\b(?:req|request|env|statusCode|(?:function|const) (?:GET|POST|PUT|PATCH|DELETE))\b/
const servingVocabulary = /\b(?:req|request|handler|listen|Response|statusCode)\b/
const computedImport = /\bimport\((?!\s*["'][^"'\n]{1,500}["']\s*[,)])|\bimportShim\(/
const comment = /(?<=^|[\s;])\/\/.*|^[ \t]*\/\*[^]{0,10000}?\*\//gm
const copySuffix = /(?:\.(?:map|gz|br|zst|bak|old|orig)|-wal|-shm|-journal|~)+$/

/** How strong the evidence is. A `server` is never published. Neither is `php`, unless a page offers
 * it as a sample. A `function` is published if a page executes it, because
 * other references to its URL are calls. A `suspect` is published if a page names it, as it does a download. A
 * `lookalike` may well be a browser module, so a computed import publishes it too. */
type Kind = "server" | "php" | "function" | "suspect" | "lookalike"

const classify = ({ paths, read }: SiteReferences.Files, path: string, isBuilt: boolean): Kind | undefined => {
  if (reserved.test(path)) return "server"
  if (/\.(?:php\d?|phtml|inc)$/i.test(path)) return /<\?(?:php|=|\s)/i.test(read(path)) ? "php" : undefined
  const isTop = !isBuilt && !path.includes("/")
  const isRouted = functionDirectory.test(path)
  if (otherLanguage.test(path)) {
    const text = read(path)
    if (!ServerSource.resemblesServer(text) && !/^(?:def (?:lambda_)?handler\(|Handler =)/m.test(text)) return undefined
    return isTop ? "server" : isRouted ? "function" : "suspect"
  }
  if (!ServerSource.isScript(path)) return undefined
  const text = read(path)
  if (ServerSource.isServerScript(text, path)) {
    return isTop && ServerSource.startsServer(text) ? "server" : isRouted ? "function" : "suspect"
  }
  if (isBuilt) return undefined
  if (isRouted) {
    const isDeclared = path.startsWith("api/") && paths.has("vercel.json") && ServerSource.hasExports(text, path)
    return isDeclared || ServerSource.mentionsRequests(text, path) ? "lookalike" : undefined
  }
  return middleware.test(path) || (isTop && ServerSource.resemblesServer(text)) ? "suspect" : undefined
}

/** Whether `path` belongs to the same program as `server`, even though no import says so. */
const accompanies = ({ read }: SiteReferences.Files, server: string, path: string): boolean => {
  const home = functionDirectory.exec(server)?.[0] ?? server.replace(/(?:\bsrc\/)?[^/]*$/, "")
  if (path.startsWith("wrangler.") && settings.test(path)) return true
  // Supabase keeps its settings, migrations and seed data beside its functions.
  if (server.startsWith("supabase/functions/") && path.startsWith("supabase/")) return true
  if (!path.startsWith(home)) return false
  if (settings.test(path)) return /^(?:(?:config|instance|src|data|db)\/)?[^/]*$/.test(path.slice(home.length))
  const isRouted = functionDirectory.test(server)
  if (ServerSource.isScript(server)) {
    return isRouted && ServerSource.isScript(path) && ServerSource.hasExports(read(path), path)
  }
  return otherLanguage.test(server) && (isRouted || mainFile.test(server)) &&
    Path.extname(path).replace(".pyc", ".py") === Path.extname(server)
}

/** Lists the directories of functions that `netlify.toml` declares, each with a trailing slash. */
const declaredDirectories = ({ paths, read }: SiteReferences.Files): ReadonlyArray<string> => {
  const text = paths.has("netlify.toml") ? read("netlify.toml") : ""
  return ConfigText.find("netlify.toml", text, ["functions", "edge_functions", "directory"])
    .map((value) => Path.posix.join(".", value, "/"))
}

/** Lists the entry points that Wrangler's files declare. By its text alone, a Worker may be a service worker. */
const declaredWorkers = ({ paths, read }: SiteReferences.Files): ReadonlyArray<string> =>
  [...paths].filter((path) => /(?:^|\/)wrangler\.(?:[\w-]+\.)?(?:toml|jsonc?)$/.test(path))
    .flatMap((file) => ConfigText.find(file, read(file), ["main"]).map((value) => Path.posix.join(file, "..", value)))
    .filter((path) => paths.has(path))

/** Finds the scripts that answer no requests, such as a build or a link check. A handler's modules are not tools. */
const toolsAmong = (
  files: SiteReferences.Files,
  kinds: ReadonlyMap<string, Kind>,
  { mayServe, withheld }: { readonly withheld: ReadonlySet<string>; readonly mayServe: (code: string) => boolean }
): ReadonlySet<string> => {
  const tools = new Set(
    kinds.keys().filter((path) =>
      ServerSource.isScript(path) && kinds.get(path) === "suspect" && !mayServe(files.read(path).replace(comment, ""))
    )
  )
  const serving = withheld.difference(tools)
  for (const script of serving.values().filter(ServerSource.isScript)) {
    for (const path of SiteReferences.importsOf(files, script)) serving.add(path)
  }
  return tools.difference(serving)
}

/** Lists the files that a withheld program uses. A tool works on the pages' own content, so only its imports and
 * settings count. */
const usesOf = (files: SiteReferences.Files, program: string, isTool: boolean): ReadonlyArray<string> => [
  ...ServerSource.isScript(program) ? SiteReferences.importsOf(files, program) : [],
  ...ServerReferences.find(files, program).filter((path) => !webAsset.test(path) && (!isTool || settings.test(path)))
]

/** Returns a test for the files that are handlers, or wrap one. A browser module may have a handler's vocabulary, so
 * that is evidence only on a site that imports nothing by a computed specifier. */
const handlerTest = (files: SiteReferences.Files, kinds: ReadonlyMap<string, Kind>): (path: string) => boolean => {
  const codeOf = (path: string): string => files.read(path).replace(comment, "")
  let hasComputedImport: boolean | undefined
  return (path) => {
    const kind = kinds.get(path)
    if (kind !== "suspect" && kind !== "lookalike") return kind !== undefined
    const modules = [path, ...SiteReferences.importsOf(files, path)].filter((each) => kinds.has(each))
    if (modules.some((each) => ServerSource.answersRequests(codeOf(each)))) return true
    if (kind === "suspect" || !handlerVocabulary.test(codeOf(path))) return false
    hasComputedImport ??= files.paths.values().some((each) =>
      /\.(?:html?|m?js)$/i.test(each) && !kinds.has(each) && computedImport.test(codeOf(each))
    )
    return !hasComputedImport
  }
}

/** The files of a published directory, by their paths in it. */
interface Content extends Pick<PublicTree, "unlisted"> {
  readonly paths: ReadonlyArray<string>
  /** Whether the directory holds no sources. */
  readonly isBuilt: boolean
  /** The modules of the declared handlers. */
  readonly code?: ReadonlyArray<string>
}

const classifyAll = (files: SiteReferences.Files, isBuilt: boolean): ReadonlyMap<string, Kind> => {
  const { paths } = files
  const kinds = new Map<string, Kind>()
  for (const path of paths) {
    const kind = classify(files, path, isBuilt)
    if (kind !== undefined) kinds.set(path, kind)
  }
  for (const directory of declaredDirectories(files)) {
    for (const path of paths) if (path.startsWith(directory)) kinds.set(path, "function")
  }
  for (const path of declaredWorkers(files)) if (kinds.get(path) !== "server") kinds.set(path, "function")
  return kinds
}

/** Lists the server code among a site's files, with the modules, settings and data that only it uses. */
const find = (files: SiteReferences.Files, { code = [], isBuilt, paths: listed }: Content): ReadonlyArray<Decision> => {
  const kinds = classifyAll(files, isBuilt)
  if (kinds.size + code.length === 0) return []

  const { executed, guessed, mayCompute, mayExecute, named, offered } = SiteReferences.find(
    { ...files, paths: new Set(listed) },
    { isServer: (path) => kinds.has(path), isHandler: handlerTest(files, kinds) }
  )
  // A link to a PHP script usually downloads its output, so only an evident sample counts as text.
  const samples = new Set(
    offered.values().filter((path) =>
      kinds.get(path) === "php" && sampleDirectory.test(path) && !activePhp.test(files.read(path))
    )
  )
  const evidence = {
    php: samples,
    function: executed,
    lookalike: executed,
    suspect: named.union(guessed).union(offered)
  }
  const servers = [...kinds]
    .filter(([path, kind]) => kind === "server" || !evidence[kind].has(path))
    .filter(([path, kind]) => kind !== "lookalike" || !mayCompute(path))
    .map(([path]) => path)
  const decisions = new Map<string, Decision>(kinds.keys().map((path) => [path, { path, rule: "sample" }]))
  const found = new Set<string>()
  const decide = (decision: Decision): void => {
    if (found.has(decision.path)) return
    decisions.set(decision.path, decision)
    if (Decisions.withholds(decision)) found.add(decision.path)
  }
  for (const path of servers) decide({ path, rule: "server" })
  for (const path of code) if (files.paths.has(path)) decide({ path, rule: "imported" })

  const isLoaded = (path: string): boolean =>
    named.has(path) || (mayExecute(path) && !kinds.has(path)) || /\.(?:html?|css)$/.test(path)
  // Any other computed URL is weak evidence. It outweighs a file's location, but not its use by withheld code.
  const mayBeLoaded = (path: string): boolean =>
    (guessed.has(path) || mayCompute(path)) && !servers.some((each) => files.read(each).includes(Path.basename(path)))
  for (const path of files.paths.values().filter((each) => !kinds.has(each) && !isLoaded(each))) {
    const because = servers.find((server) => accompanies(files, server, path))
    if (because !== undefined && !mayBeLoaded(path)) decide({ path, rule: "companion", because })
  }

  const tools = toolsAmong(files, kinds, { withheld: found, mayServe: (text) => servingVocabulary.test(text) })
  // An HTTP client has that vocabulary too, so it does not outweigh a computed URL.
  const possibleTools = toolsAmong(files, kinds, { withheld: found, mayServe: ServerSource.answersRequests })
  const mayBeContent = (path: string): boolean =>
    (guessed.has(path) || mayCompute(path)) && !ServerSource.isScript(path) && !settings.test(path) &&
    !SiteReferences.confidential.test(path)
  for (const program of found) {
    if (!ServerSource.isScript(program) && kinds.get(program) !== "php" && !otherLanguage.test(program)) continue
    for (const path of usesOf(files, program, tools.has(program))) {
      const isPublic = isLoaded(path) || (possibleTools.has(program) && mayBeContent(path))
      decide({ path, rule: isPublic ? "loaded" : "used", because: program })
    }
  }

  for (const path of listed) {
    const because = path.replace(copySuffix, "")
    if (found.has(because)) decide({ path, rule: "copy", because })
  }
  return listed.toSorted().flatMap((path) => decisions.get(path) ?? [])
}

/** Lists the middleware that a project keeps next to its site's directory. */
const middlewareBeside = ({ output, project }: Frameworks.Site): ReadonlyArray<string> => {
  const cwd = output === project && Path.basename(output) === "public" ? Path.dirname(output) : project
  const globs = ["middleware.{js,mjs,ts}", "functions/**/_middleware.{js,ts}", "netlify/edge-functions/*"]
  return cwd === output
    ? []
    : Fs.globSync(globs, { cwd, exclude: ["**/node_modules"] }).map((path) => Path.join(cwd, path))
}

const filesIn = (output: string, paths: ReadonlyArray<string>, { domains = [] }: Options): SiteReferences.Files => ({
  domains,
  paths: new Set(paths),
  read: (path) => TextFile.decodeLossy(FileTree.read(Path.join(output, path)))
})

/** Adds the files of a framework's server, which stay private whatever refers to them. */
export const withServerBuild = (
  output: string,
  paths: ReadonlyArray<string>,
  inferred: ReadonlyArray<Decision>
): ReadonlyArray<Decision> => {
  const built = new Set(Frameworks.serverFilesIn(output, paths))
  return [
    ...inferred.filter(({ path }) => !built.has(path)),
    ...built.values().map((path): Decision => ({ path, rule: "server" }))
  ]
}

/** Finds the server code in a published directory, including the modules that only the project's other functions use. */
export const findIn = (output: string, content: Content, options: Options): ReadonlyArray<Decision> => {
  const others = new Set(Neighbors.below(output, options.directory ?? output, options.neighbors))
  const isOthers = (path: string): boolean =>
    Publication.ancestorsOf(path).some((each) => others.has(Path.join(output, each)))
  const code = [...content.code ?? [], ...content.unlisted.filter(ServerSource.isScript).filter(isOthers)]
  const inferred = find(filesIn(output, [...content.paths, ...content.unlisted], options), { ...content, code })
  return withServerBuild(output, content.paths, inferred)
}

const attribute = /<\w[^<>]{0,500}?\s(?:src|href)=\\?["']?\.?\/?([^\s"'\\?#>]+)/g

/** Lists the files that the HTML in a Worker's modules refers to, and the modules that its scripts import. */
const findRendered = (files: SiteReferences.Files, modules: ReadonlySet<string>): ReadonlySet<string> => {
  const references = [...modules].filter(ServerSource.isScript)
    .flatMap((module) => Array.from(files.read(module).matchAll(attribute), ([tag, path = ""]) => ({ tag, path })))
    .filter(({ path }) => files.paths.has(path))

  const scripts = new Set(references.filter(({ tag }) => tag.startsWith("<script")).map(({ path }) => path))
  for (const script of scripts.values().filter(ServerSource.isScript)) {
    for (const path of SiteReferences.importsOf(files, script)) scripts.add(path)
  }
  return new Set([...references.map(({ path }) => path), ...scripts])
}

/** Like `findIn`, for a Worker on workerd. It cannot open files, so its bundle shows exactly which ones it uses. */
export const findBundled = (
  output: string,
  { code, paths }: Required<Pick<Content, "code" | "paths">>,
  options: Options
): ReadonlyArray<Decision> => {
  const files = filesIn(output, paths, options)
  // Wrangler does not list the modules of a `_worker.js`.
  const reached = new Set(
    ["_worker.js", "_worker.js/index.js"].filter((path) => FileTree.isFile(Path.join(output, path)))
  )
  for (const script of reached.values().filter(ServerSource.isScript)) {
    for (const path of SiteReferences.importsOf(files, script)) reached.add(path)
  }
  const bundled = new Set([...code, ...reached].filter((path) => files.paths.has(path) && !webAsset.test(path)))
  if (bundled.size === 0) return []

  const isServer = (path: string): boolean => bundled.has(path)
  const { guessed, mayCompute, named } = SiteReferences.find(files, { isServer, isHandler: () => false })
  const rendered = findRendered(files, bundled.union(reached))
  const isLoaded = (path: string): boolean =>
    named.has(path) || guessed.has(path) || rendered.has(path) ||
    (mayCompute(path) && !SiteReferences.confidential.test(path))
  return [...bundled].sort().map((path) => ({ path, rule: isLoaded(path) ? "sample" : "imported" }))
}

/** Matches code that turns a visitor away, but not code that only sends credentials upstream. */
const refusal =
  /\bstatus["']?\s*:(?:[^,;}\n]{0,100}[?:])?\s*40[13]\b|(?:\(|(?<!\b\d{3}),)\s*40[13]\s*[,)]|(?<![=!<>])=\s*40[13]\b|[=!]==?\s*[\w.]*password|www-authenticate|\b(?:basic|bearer)Auth\b|type=\\?["']?password|redirect\([^;\n]{0,100}(?:log|sign)-?in/i

/** Describes the problem if the site has a `_worker.js` that seems to turn visitors away. */
const findAccessCheck = (output: string, withheld: ReadonlyArray<string>): string | undefined => {
  const files = filesIn(output, withheld, {})
  const modules = new Set(withheld.filter((path) => path.startsWith("_worker.js")))
  for (const script of modules.values().filter(ServerSource.isScript)) {
    for (const path of SiteReferences.importsOf(files, script)) modules.add(path)
  }

  const guard = [...modules].map((path) => Path.join(output, path))
    .find((file) => refusal.test(FileTree.read(file).toString()))
  if (guard === undefined) return undefined
  return fileError(
    guard,
    "checks access, but a static site does not run it, so every page would be public. To run it, use " +
      `\`shoal init --force\`. To publish the site without it, add "private": ["_worker.js"] to function.json`
  ).message
}

interface Separation extends Pick<Bundled, "accessProblem"> {
  readonly decisions: ReadonlyArray<Decision>
  /** Warnings, as complete sentences. */
  readonly notices: ReadonlyArray<string>
}

/** Chooses which of a site's files to withhold. */
export const separate = (
  site: Frameworks.Site,
  { isNamed, omitted, tree, unlisted }: PublicTree,
  { domains, files: listed = [], neighbors, runtime }: Options
): Separation => {
  const locate = (path: string): string => Path.join(site.output, path)
  const isListed = (path: string): boolean =>
    listed.some((each) => !FileTree.isInside(each, site.output) && FileTree.isInside(each, locate(path)))
  const paths = tree.list(site.output).map(({ path }) => path)
  const decisions = findIn(site.output, { paths, unlisted, isBuilt: site.output !== site.project }, {
    domains,
    neighbors
  })
    .filter(({ path }) => !isListed(path) && !isNamed(path))
  const found = decisions.filter(Decisions.withholds).map(({ path }) => path)
  const isDismissed = omitted.some(({ path, rule }) => rule === "private" && /^_worker\.js(?:\/index\.js)?$/.test(path))
  const accessProblem = runtime === "static" || isDismissed
    ? undefined
    : findAccessCheck(site.output, [...found, ...unlisted])

  const guards = [
    ...[...found, ...unlisted].filter((path) => middleware.test(path)).map(locate),
    ...middlewareBeside(site)
  ]
  const notices = guards.length === 0 ? [] : [
    `a static site does not run middleware, so any access check in ${listPaths(guards)} is not applied and ` +
    `every page is public. To protect the pages, serve them from an app that makes the check`
  ]
  if (accessProblem !== undefined) notices.push(accessProblem)
  if (found.length === 0) return { accessProblem, decisions, notices }
  const names = listPaths(found.map(locate), Publication.maxListed)
  if (runtime === "static") {
    notices.push(
      `the static runtime was requested, so anyone can download what looks like server code: ${names}. ` +
        `To leave a file out, add "files": ["!PATH"] to function.json`
    )
    return { decisions: [], notices }
  }
  const subject = found.length === 1 ? "is the source of a server, so it was" : "belong to a server, so they were"
  const handlers = found.some(ServerSource.isScript)
    ? "To run the handlers beside the site, declare their routes in function.json, as `shoal init` does. "
    : ""
  notices.push(
    `${names} ${subject} not published and will not run. ${handlers}` +
      `To run a server, ${Frameworks.suggestCommand(site.output)}. ` +
      `To publish a file, list it under "files" in function.json`
  )
  return { accessProblem, decisions, notices }
}
