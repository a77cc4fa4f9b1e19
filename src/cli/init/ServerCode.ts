/** Finds the server code in a project's build by its layout, so that it is neither published nor dropped in silence. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as Code from "../../bundler/Code.ts"
import * as Entry from "../../bundler/Entry.ts"
import * as FileTree from "../../bundler/FileTree.ts"
import * as ServerSource from "../../bundler/site/ServerSource.ts"
import type { Bundled } from "../Session.ts"
import type { Draft } from "./Draft.ts"
import type { Note } from "./Notes.ts"

const outputs = [".next", ".output", "build", "dist", "out"]
/** A build for both a server and browsers keeps the browsers' files in one of these directories. */
const browserDirectories = ["client", "browser", "public", "static"]
const scripts = "*.{js,mjs,cjs}"
/** Where Netlify and Vercel tell frameworks to write their functions. */
const generatedFunctions = [
  ".netlify/functions-internal",
  ".netlify/edge-functions",
  ".netlify/v1/functions",
  ".netlify/v1/edge-functions",
  ".vercel/output/functions"
]

const glob = (cwd: string, pattern: string): ReadonlyArray<string> =>
  Fs.globSync(pattern, { cwd, exclude: (path) => Path.basename(path) === "node_modules" })
    .map((path) => path.replaceAll(Path.sep, "/")).sort()

const existing = (directory: string, paths: ReadonlyArray<string>): ReadonlyArray<string> =>
  paths.filter((path) => FileTree.isDirectory(Path.join(directory, path)))

const partsOf = (output: string): ReadonlyArray<string> => {
  if (existing(output, browserDirectories).length === 0) return []
  // A site's own directories may have any name, and Next.js leaves a server behind when it exports a site.
  if (glob(output, "{*.html,export-detail.json}").length > 0) return []

  const isServer = (file: string): boolean =>
    FileTree.isFile(file) && ServerSource.isServerScript(FileTree.read(file).toString(), file)
  return [
    ...["server", "ssr"].filter((name) => glob(output, `${name}/**/${scripts}`).length > 0),
    ...glob(output, scripts).filter((name) => isServer(Path.join(output, name)))
  ]
}

/** Lists the builds' directories for server code from which the running server loads a module, whatever is beside them. */
const findLoaded = (directory: string, plain: Bundled | undefined): ReadonlyArray<string> => {
  const { entry = "" } = plain ?? {}
  const candidates = existing(directory, outputs.flatMap((output) => [`${output}/server`, `${output}/ssr`]))
  if (!isServer(plain) || candidates.length === 0 || !Entry.sources.includes(Path.extname(entry))) return []

  const loaded = Code.reachedFrom([entry])
  return candidates.filter((path) => loaded.some(({ file }) => FileTree.isInside(Path.join(directory, path), file)))
}

/** Lists the directories and files of the builds that are meant for a server of the project's own. */
export const findBuilds = (directory: string, plain?: Bundled): ReadonlyArray<string> => {
  // Some tools give each app a directory of its own.
  const apps = existing(directory, ["build", "dist"]).flatMap((output) =>
    Fs.readdirSync(Path.join(directory, output)).filter((name) => !browserDirectories.includes(name)).sort()
      .map((name) => `${output}/${name}`)
  )
  const byLayout = existing(directory, [...outputs, ...apps])
    .flatMap((output) => partsOf(Path.join(directory, output)).map((part) => `${output}/${part}`))
  return [...new Set([...byLayout, ...findLoaded(directory, plain)])]
}

/** Vercel's CLI also builds the functions in `api`, which get routes from their sources. */
const findGenerated = (directory: string): ReadonlyArray<string> =>
  existing(directory, generatedFunctions).filter((folder) =>
    glob(Path.join(directory, folder), `**/${scripts}`).some((file) => !file.startsWith("api/"))
  )

export const isServer = (plain: Bundled | undefined): boolean =>
  plain?.runtime === "process" && (plain.style === "server" || plain.style === "framework")

const everyPath = /^\/(?:\*|:[\w-]+[+*])$/

/** Whether a handler answers every path, which is how a platform runs a whole app. Vercel and Netlify need none, because
 * they run a framework beside the functions. */
export const hasAdapter = ({ fields, routes }: Draft): boolean =>
  fields.workerd !== undefined ||
  routes.some(({ path = "", type }) => everyPath.test(path) && type !== "vercel" && type !== "netlify")

export const handlersOf = (draft: Draft): ReadonlyArray<string> =>
  draft.routes.flatMap(({ file }) => file === undefined ? [] : Entry.resolveSource(draft.path(file)) ?? [])

const remedy = "Build the app for Node.js, as with its framework's Node.js adapter, add a start script that runs it, " +
  "and run `shoal init --force`"

/** Names the server code of a project whose server does not run. */
export const describe = (directory: string, builds = findBuilds(directory)): ReadonlyArray<Note> =>
  [...builds, ...findGenerated(directory)].map((source) => ({
    level: "broken",
    source,
    message: `the build has server code that does not run, so its pages and endpoints are missing. ${remedy}`
  }))

/** Without routes, the site's directory becomes `main`. If its entry file is a build's server, a deploy runs that. */
const siteServerOf = (draft: Draft, builds: ReadonlyArray<string>): ReadonlyArray<string> => {
  const { runtime, static: site = "." } = draft.fields
  if (site === "." || runtime === "static" || draft.isServer || draft.routes.length > 0) return []
  const entry = Entry.findIn(draft.path(site))
  return builds.map((path) => draft.path(path)).filter((file) => file === entry)
}

export const runsFromSite = (draft: Draft, plain: Bundled | undefined): boolean =>
  plain?.entry !== undefined && siteServerOf(draft, [Path.relative(draft.directory, plain.entry)]).length > 0

/** Withholds a build's server code from the translated site, and names it unless something runs it. */
export const report = (draft: Draft, plain: Bundled | undefined): void => {
  const { static: site } = draft.fields
  if (isServer(plain) && site === undefined && draft.routes.length === 0) return

  const builds = findBuilds(draft.directory, plain)
  if (site !== undefined) draft.hide(builds.filter((path) => FileTree.isInside(draft.path(site), draft.path(path))))
  if (hasAdapter(draft)) return

  const loaded = builds.length === 0 ? [] : Code.reachedFrom([...handlersOf(draft), ...siteServerOf(draft, builds)])
  const isLoaded = (path: string): boolean => loaded.some(({ file }) => FileTree.isInside(draft.path(path), file))
  draft.notes.push(...describe(draft.directory, builds.filter((path) => !isLoaded(path))))
}
