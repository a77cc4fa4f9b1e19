/** Decides whether a directory that holds server code or a database can be published.
 *
 * Nothing shows which data a program keeps private, so no file is published or withheld on a guess. If any is in doubt,
 * the deploy stops, and the user lists the public files. */
import * as Path from "node:path"
import * as Publication from "../../contract/Publication.ts"
import { abridge } from "../../os/text/Phrase.ts"
import * as Code from "../Code.ts"
import { fileError, listPaths } from "../Diagnostic.ts"
import * as FileTree from "../FileTree.ts"
import * as Frameworks from "../Frameworks.ts"
import type { Decision } from "./Decisions.ts"
import * as PublicList from "./PublicList.ts"
import * as PublicTree from "./PublicTree.ts"
import * as ServerFiles from "./ServerFiles.ts"
import * as ServerSource from "./ServerSource.ts"
import * as SiteLinks from "./SiteLinks.ts"

/** All paths are relative to the published directory. */
export interface Content {
  /** The files that would be published. */
  readonly paths: ReadonlyArray<string>
  /** Whether the directory holds no sources. */
  readonly isBuilt: boolean
  /** The function's handlers. They are never public. */
  readonly handlers?: ReadonlyArray<string>
  /** The files that those import. */
  readonly imports?: ReadonlyArray<string>
}

export interface Review {
  /** The files that are known to be part of a server. */
  readonly withheld: ReadonlyArray<Decision>
  /** Set if the user has to list the public files. */
  readonly doubt?: PublicList.PublicList & { readonly servers: ReadonlyArray<string> }
}

const settings =
  /(?:^|[/._-])(?:config|settings|secrets?|credentials|database|wrangler)\b.*\.(?:jsonc?|ya?ml|toml)$|\.(?:ini|cfg|conf)$/
const database = /\.(?:db3?|s3db|sqlite3?)$/
const copySuffix = /(?:\.(?:map|gz|br|zst|bak|old|orig)|-wal|-shm|-journal|~)+$/
const word = /[\p{L}\p{N}_.-]+/gu

const originalOf = (path: string): string => path.replace(copySuffix, "")

/** Windows leaves `Thumbs.db` in directories of images. */
const isDatabase = (path: string): boolean => database.test(originalOf(path)) && Path.basename(path) !== "Thumbs.db"

/** Lists the scripts among `paths`, and the files that they import. */
const importsOf = (output: string, paths: ReadonlyArray<string>): ReadonlyArray<string> =>
  Code.reachedFrom(paths.filter(ServerSource.isScript).map((path) => Path.join(output, path)))
    .flatMap(({ data, file }) => [file, ...data]).map((file) => FileTree.relativeTo(output, file))

/** Lists the files that `servers` may use: their imports, the data that they name, and the settings beside them. */
const findUsed = (output: string, files: SiteLinks.Files, servers: ReadonlyArray<string>): ReadonlyArray<string> => {
  const imported = importsOf(output, servers)
  const programs = [
    ...new Set([...servers, ...imported.filter((path) => ServerSource.isScript(path) && files.paths.has(path))])
  ]
  const words = new Set(programs.flatMap((path) => files.read(path).match(word) ?? []))
  const homes = new Set([".", ...servers.map((path) => Path.dirname(path))])
  const isData = (path: string): boolean =>
    (!ServerSource.isScript(path) && words.has(path.match(word)?.at(-1) ?? "")) || database.test(path) ||
    (settings.test(path) && homes.has(Path.dirname(path)))
  return [...imported, ...files.paths.values().filter(isData)].filter((path) => !SiteLinks.isWebAsset(path))
}

export const review = (candidates: PublicTree.PublicTree, content: Content): Review => {
  const { base, hasList, isNamed, output, unlisted } = candidates
  const { handlers = [], isBuilt } = content
  const imports = [
    ...content.imports ?? [],
    ...importsOf(output, candidates.neighbors).filter((path) => !SiteLinks.isWebAsset(path))
  ]
  const built = new Set(Frameworks.serverFilesIn(output, content.paths).filter((path) => !isNamed(path)))
  const paths = content.paths.filter((path) => !built.has(path))
  const decisions = [...built].map((path): Decision => ({ path, rule: "server" }))

  const files = PublicTree.filesOf(output, [...paths, ...unlisted])
  const own = new Set([...handlers, ...imports.filter((path) => !isNamed(path))]).intersection(files.paths)
  const kinds = ServerFiles.find(files, isBuilt)
  const suspects = [...new Set([...own, ...kinds.keys().filter((path) => !isNamed(path))])]
  const databases = paths.filter((path) => isDatabase(path) && !isNamed(path))
  if (suspects.length === 0 && databases.length === 0) return { withheld: decisions }

  const links = SiteLinks.find(
    { ...files, paths: new Set(paths) },
    {
      isServer: (path) => kinds.has(path) || own.has(path),
      rendered: suspects.filter(ServerSource.isScript).map(files.read)
    }
  )
  const isLoaded = (path: string): boolean =>
    kinds.get(path) !== "server" && !handlers.includes(path) &&
    (ServerSource.isScript(path) || kinds.has(path) ? links.executed : links.named).has(path)
  const servers = suspects.filter((path) => own.has(path) || !isLoaded(path))
  const stray = databases.filter((path) => !isLoaded(path))
  if (servers.length === 0 && stray.length === 0) return { withheld: decisions }

  const isKnown = (path: string): boolean => own.has(path) && !isLoaded(path)
  for (const path of paths) {
    if (isKnown(path)) decisions.push({ path, rule: handlers.includes(path) ? "server" : "imported" })
    else if (isKnown(originalOf(path)) && !isNamed(path)) {
      decisions.push({ path, rule: "copy", because: originalOf(path) })
    }
  }
  const withheld = new Set(decisions.map(({ path }) => path))
  const remaining = paths.filter((path) => !withheld.has(path))

  const used = new Set([...servers, ...stray, ...findUsed(output, files, servers)].filter((path) => !isLoaded(path)))
  const isUsed = (path: string): boolean => !isNamed(path) && (used.has(path) || used.has(originalOf(path)))
  const isVouchedFor = (path: string): boolean =>
    isNamed(path) || (!own.has(path) && (hasList || isBuilt || SiteLinks.isWebAsset(path) || links.named.has(path)))
  if (remaining.every((path) => !isUsed(path) && isVouchedFor(path))) return { withheld: decisions }

  // A module that both a handler and a page load needs its exact name, and a new list must not widen the old one.
  const shared = remaining.filter((path) => own.has(path) || isNamed(path))
  const barred = new Set([...withheld, ...remaining.filter(isUsed), ...shared, ...hasList ? unlisted : []])
  const list = PublicList.suggest({ paths: remaining.filter((path) => !shared.includes(path)), barred, links, base })
  const entries = [...list.entries, ...shared.map((path) => base + path)].sort()
  const evidence = servers.length > 0 ? servers.sort() : stray
  return { withheld: decisions, doubt: { entries, omitted: list.omitted, servers: evidence } }
}

/** Returns the files to withhold. Throws if the user has to list the public files. */
export const check = (candidates: PublicTree.PublicTree, content: Content, advice = ""): ReadonlyArray<Decision> => {
  const { doubt, withheld } = review(candidates, content)
  if (doubt === undefined) return withheld

  const omitted = doubt.omitted.length === 0 ? [] : [
    `That leaves out ${abridge(doubt.omitted, Publication.maxListed)}. If visitors need one, add its exact path.`
  ]
  const isData = doubt.servers.every(isDatabase)
  const lines = [
    `has ${isData ? "a database" : "server code"}, so some of its files may be private: ${
      abridge(doubt.servers, 5)
    }. ` +
    `Check this list of the public files, and put it in ${candidates.destination}:`,
    `  "public": ${JSON.stringify(doubt.entries)}`,
    ...omitted,
    ...advice === "" || isData ? [] : [advice]
  ]
  throw fileError(candidates.output, lines.join("\n"))
}

/** Returns a warning that names the withheld files, if there are any. */
export const describe = (output: string, withheld: ReadonlyArray<Decision>): ReadonlyArray<string> => {
  const names = listPaths(withheld.map(({ path }) => Path.join(output, path)), Publication.maxListed)
  return withheld.length === 0 ? [] : [
    `these files are not public, because they are server code or a handler imports them: ${names}. ` +
    `To publish one, list it under "files" in function.json`
  ]
}
