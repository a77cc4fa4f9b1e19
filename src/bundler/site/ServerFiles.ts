/** Recognizes the server code in a published directory, by its location and its text. */
import * as Path from "node:path/posix"
import * as ConfigText from "../ConfigText.ts"
import * as ServerSource from "./ServerSource.ts"
import { type Files, isWebAsset } from "./SiteLinks.ts"

/** Paths that hosting platforms reserve for server code. */
const reserved =
  /^(?:(?:netlify|supabase)\/(?:edge-)?functions\/|_worker\.js(?:\/|$)|functions\/(?:.*\/)?_middleware\.[jt]s$)/
/** Directories that hold functions in some sites, and browser scripts or documentation in others. */
const functionDirectory = /^(?:api|functions)\//

/** Pages and programs that only a server runs, whatever they contain. */
const serverPage = /\.(?:as[phmc]x|asp|asax|cshtml|vbhtml|jsp[xf]?|cf[mc]|f?cgi|psgi|wsgi)$|(?:^|\/)cgi-bin\/./i
/** The suffixes that editors and backups add to a file's name. */
const copySuffix = /(?<=\.\w+)(?:[._-](?:bak|backup|old|orig|save|swp|tmp|copy|dist|\d+)|~)+$/i

/** A `suspect` is browser code after all if a page runs it. */
export type Kind = "server" | "suspect"

/** A copy is judged by the name of its original. */
const classify = (files: Files, file: string, isBuilt: boolean): Kind | undefined => {
  const path = file.replace(copySuffix, "")
  if (serverPage.test(path) && !isWebAsset(path)) return "server"
  if (reserved.test(path)) return "server"
  if (/\.(?:php\d?|phtml|inc)(?:[^a-z/][^/]*)?$/i.test(path) && !isWebAsset(path) && !ServerSource.isScript(path)) {
    return /<\?(?:php|=|\s)/i.test(files.read(file)) ? "server" : undefined
  }
  if (/\.p[lm]$/.test(path)) {
    return /^\s*use (?:CGI|DBI|Mojo|Dancer|Plack)/m.test(files.read(file))
      ? "server"
      : undefined
  }
  if (/\.(?:py|go|rb)$/.test(path)) {
    const text = files.read(file)
    const isHandler = /^(?:def (?:lambda_)?handler\(|Handler =)/m.test(text)
    return isHandler || ServerSource.resemblesServer(text) ? "server" : undefined
  }
  if (!ServerSource.isScript(path)) return undefined

  const text = files.read(file)
  const isTop = !isBuilt && !path.includes("/")
  if (ServerSource.isServerScript(text, path)) return isTop && ServerSource.startsServer(text) ? "server" : "suspect"
  if (isBuilt) return undefined
  if (functionDirectory.test(path)) {
    const isDeclared = path.startsWith("api/") && files.paths.has("vercel.json") && ServerSource.hasExports(text, path)
    return isDeclared || ServerSource.mentionsRequests(text, path) ? "suspect" : undefined
  }
  return /^middleware\.m?[jt]s$/.test(path) || (isTop && ServerSource.resemblesServer(text)) ? "suspect" : undefined
}

/** Lists the directories of functions that `netlify.toml` declares, each with a trailing slash. */
const declaredDirectories = ({ paths, read }: Files): ReadonlyArray<string> => {
  const text = paths.has("netlify.toml") ? read("netlify.toml") : ""
  return ConfigText.find("netlify.toml", text, ["functions", "edge_functions", "directory"])
    .map((value) => Path.join(".", value, "/"))
}

/** Lists the entry points that Wrangler's files declare. By its text alone, a Worker may be a service worker. */
const declaredWorkers = ({ paths, read }: Files): ReadonlyArray<string> =>
  [...paths].filter((path) => /(?:^|\/)wrangler\.(?:[\w-]+\.)?(?:toml|jsonc?)$/.test(path))
    .flatMap((file) => ConfigText.find(file, read(file), ["main"]).map((value) => Path.join(file, "..", value)))

/** `isBuilt` tells that the directory holds no sources, so that a script's location is no evidence. */
export const find = (files: Files, isBuilt: boolean): ReadonlyMap<string, Kind> => {
  const kinds = new Map<string, Kind>()
  for (const path of files.paths) {
    const kind = classify(files, path, isBuilt)
    if (kind !== undefined) kinds.set(path, kind)
  }

  const declared = declaredDirectories(files)
  const workers = declaredWorkers(files)
  const routed = new Set(kinds.keys().map((path) => functionDirectory.exec(path)?.[0] ?? "").filter(Boolean))
  const isFunction = (path: string): boolean =>
    workers.includes(path) || declared.some((directory) => path.startsWith(directory)) ||
    (routed.has(path.replace(/(?<=\/).*/, "")) && ServerSource.isScript(path) &&
      ServerSource.hasExports(files.read(path), path))
  for (const path of files.paths) if (!kinds.has(path) && isFunction(path)) kinds.set(path, "suspect")
  return kinds
}
