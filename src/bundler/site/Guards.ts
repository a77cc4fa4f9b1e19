/** Stops the deploy of static files that another host would put behind an access check, which Shoal does not run. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as Publication from "../../contract/Publication.ts"
import * as TextFile from "../../os/text/TextFile.ts"
import * as ConfigText from "../ConfigText.ts"
import { fileError, listPaths } from "../Diagnostic.ts"
import * as FileTree from "../FileTree.ts"
import * as FirebaseIgnore from "./FirebaseIgnore.ts"
import * as Htaccess from "./Htaccess.ts"
import * as PublicTree from "./PublicTree.ts"
import * as ServerConfig from "./ServerConfig.ts"
import * as SiteLinks from "./SiteLinks.ts"

type Test = (text: string, paths: ReadonlyArray<string>) => boolean

const has = (pattern: RegExp): Test => (text) => pattern.test(text)

/** Settings that cannot be parsed may hold anything. */
const azureRestricts: Test = (text, paths) => {
  try {
    return ServerConfig.azureRestricts(ConfigText.parse("staticwebapp.config.json", text), paths)
  } catch {
    return true
  }
}

/** The files that may run before a site's pages or restrict them, and a test for whether their text does. */
const guards: ReadonlyArray<readonly [glob: string, restricts?: Test]> = [
  ["_worker.js"],
  ["middleware.{js,mjs,ts}", has(/\bexport\s+default\b|\bexport\b.*\bmiddleware\b|\bmodule\.exports\s*=/)],
  ["functions/**/_middleware.{js,ts}"],
  ["netlify/edge-functions/*"],
  ["staticwebapp.config.json", azureRestricts],
  ["routes.json", has(/"allowedRoles"\s*:\s*\[\s*"(?!anonymous")|"allowedIpRanges"/)],
  [
    "{web,Web}.config",
    has(/<deny\b|accessType="Deny"|<ipSecurity\b|type="AbortRequest"|statusCode="40[13]"\s+status/i)
  ],
  ["nginx.conf", ServerConfig.nginxRestricts],
  ["Caddyfile", ServerConfig.caddyRestricts],
  ["{AUTH,Staticfile.auth}", has(/^[^\s:]+:\S/)]
]

const textOf = (file: string): string => FileTree.isFile(file) ? TextFile.decodeLossy(FileTree.read(file)) : ""

const findIn = (cwd: string, paths: ReadonlyArray<string>): ReadonlyArray<string> =>
  guards.flatMap(([glob, restricts]) =>
    Fs.globSync(glob, { cwd, exclude: ["**/node_modules"] }).map((path) => Path.join(cwd, path))
      .filter((file) => restricts?.(textOf(file), paths) !== false)
  )

const findHtaccess = (output: string, paths: ReadonlyArray<string>): ReadonlyArray<string> => {
  const directories = new Set(paths.flatMap((path) => Publication.ancestorsOf(path).slice(0, -1)))
  return ["", ...directories.values().map((path) => `${path}/`)].flatMap((directory) => {
    const file = Path.join(output, directory, ".htaccess")
    if (!FileTree.isFile(file)) return []
    const below = paths.filter((path) => path.startsWith(directory)).map((path) => path.slice(directory.length))
    return Htaccess.protectsAny(textOf(file), below, directory) ? file : []
  })
}

export interface Content {
  readonly project: string
  /** The files that would be published, relative to their directory. */
  readonly paths: ReadonlyArray<string>
  /** The modules that the function runs. */
  readonly running?: ReadonlyArray<string>
}

/** The user accepts the loss of a check by listing its file under `private`, or by excluding it. */
export const check = (candidates: PublicTree.PublicTree, { paths, project, running = [] }: Content): void => {
  const { destination, isNamed, isPrivate, output, ruleFor, tree } = candidates
  const isAccepted = (file: string): boolean =>
    isPrivate(file) || tree.isExcluded(file) || isNamed(FileTree.relativeTo(output, file)) ||
    running.some((module) => FileTree.isInside(file, module))
  const found = [
    ...new Set([
      ...findIn(output, paths),
      ...findIn(project, paths),
      ...findHtaccess(output, paths),
      ...FirebaseIgnore.findRedirects(output, paths)
    ])
  ]
    .filter((file) => !isAccepted(file))
  if (found.length === 0 || paths.length === 0) return

  const { executed } = SiteLinks.find(PublicTree.filesOf(output, paths))
  const lost = found.filter((file) => !executed.has(FileTree.relativeTo(output, file)))
  if (lost.length === 0) return
  throw fileError(
    output,
    `would be public without the access checks that may be in ${listPaths(lost)}, which Shoal does not apply to ` +
      `static files. List the pages under "private", or serve them from a handler that makes the check; ` +
      `\`shoal init\` sets that up for Cloudflare. ` +
      `To publish them without it, add "private": ${JSON.stringify(lost.map(ruleFor))} to ${destination}`
  )
}
