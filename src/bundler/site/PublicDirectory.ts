/** Chooses the public files of a project that declares its handlers, and checks its redirects and headers.
 *
 * The public files are copied to a directory of their own, so nothing else in the project can be served. */
import * as Path from "node:path"
import * as MediaType from "../../contract/MediaType.ts"
import * as Publication from "../../contract/Publication.ts"
import * as SiteHeaders from "../../contract/SiteHeaders.ts"
import * as SiteIndex from "../../contract/SiteIndex.ts"
import * as TextFile from "../../os/text/TextFile.ts"
import type { Generated, Options, Plan } from "../Bundled.ts"
import { displayPath, fileError, listPaths } from "../Diagnostic.ts"
import * as FileTree from "../FileTree.ts"
import * as Packages from "../Packages.ts"
import * as RouteTable from "../router/RouteTable.ts"
import * as Routing from "../Routing.ts"
import type { Decision } from "./Decisions.ts"
import * as Decisions from "./Decisions.ts"
import * as PublicTree from "./PublicTree.ts"
import * as Site from "./Site.ts"
import * as SiteBackend from "./SiteBackend.ts"

export interface Project {
  readonly directory: string
  readonly routes: ReadonlyArray<Routing.Route & { readonly source: string | undefined }>
  readonly routing: Routing.Routing
  readonly options: Options
  /** Lists the modules and other files that the handlers import. */
  readonly findCode: () => Promise<ReadonlyArray<string>>
}

export interface PublicDirectory {
  /** The options of the router's `Pages`, if it has anything to do. */
  readonly pages?: object
  readonly files: Pick<Generated, "copies" | "served">
  readonly plan: Pick<Plan, "public">
  readonly notices: ReadonlyArray<string>
  readonly inputs: ReadonlyArray<string>
}

/** Splits the files of the static directory into public files and server code, by their paths in that directory. */
const select = async (output: string, { directory, findCode, options, routes }: Project) => {
  const boundary = Packages.workspaceOf(directory) ?? directory
  if (!FileTree.isDirectory(output)) {
    throw fileError(output, `is the "static" directory, but does not exist: build the project first`)
  }
  if (!FileTree.isInside(boundary, output)) {
    throw fileError(output, `is the "static" directory, but is outside the project`)
  }
  const { files: listed = [] } = options
  const candidates = PublicTree.make(output, boundary, options)
  const { isNamed, tree, unlisted } = candidates
  const sources = PublicTree.sourcesOf(candidates, output)
  const decisions = [...candidates.omitted]
  for (const path of sources.keys()) {
    const isTool = Path.dirname(Path.join(output, path)) === directory && Publication.toolFile.test(Path.basename(path))
    if (!isTool || isNamed(path)) continue
    sources.delete(path)
    decisions.push({ path, rule: "tool" })
  }

  const handlers = routes.flatMap(({ source }) => source ?? [])
  // A handler may import a page or a data file from a directory that is meant to be public.
  const holdsCode = FileTree.isInside(output, directory) || handlers.some((file) => FileTree.isInside(output, file))
  const code = new Set(holdsCode ? [...handlers, ...await findCode()] : [])
  const found = SiteBackend.findIn(output, {
    paths: [...sources.keys()],
    unlisted,
    isBuilt: !holdsCode,
    code: [...code].map((file) => FileTree.relativeTo(output, file))
  }, options)
  const guessed = new Map(found.filter(Decisions.withholds).map((each) => [each.path, each]))
  const isServer = ([path, source]: readonly [string, string]): boolean =>
    (code.has(source) || guessed.has(path)) &&
    (handlers.includes(source) || !(listed.includes(source) || isNamed(path)))
  const { server = [], visible = [] } = Object.groupBy(sources, (file) => isServer(file) ? "server" : "visible")
  const withheld = server.map(([, source]) => source).filter((source) => !handlers.includes(source))

  const published = new Map(visible)
  const reasons = server.map(([path, source]): Decision =>
    handlers.includes(source) ? { path, rule: "server" } : guessed.get(path) ?? { path, rule: "imported" }
  )
  const kept = found.filter((each) => !Decisions.withholds(each) && published.has(each.path))
  return {
    candidates,
    sources: published,
    decisions: decisions.concat(reasons, kept),
    withheld,
    inputs: [...tree.sources, ...tree.directories]
  }
}

const read = (file: string | undefined): string => {
  const text = file === undefined ? "" : TextFile.decode(FileTree.read(file))
  if (text === undefined) throw fileError(file ?? "", "is not UTF-8 text: save it as UTF-8")
  return text
}

export const make = async (project: Project): Promise<PublicDirectory> => {
  const { directory, options: { staticDirectory: output }, routes, routing } = project
  const { candidates, decisions = [], inputs = [], sources = new Map<string, string>(), withheld = [] } =
    output === undefined
      ? {}
      : await select(output, project)
  const own = { redirects: read(sources.get("_redirects")), headers: read(sources.get("_headers")) }
  for (const each of ["_redirects", "_headers"]) sources.delete(each)
  const table = RouteTable.make(routes.map((route) => ({ ...route, methods: Routing.methodsOf(route) })))
  const isRouted = (target: string): boolean => RouteTable.methods.some((method) => table(method, target) !== undefined)
  const rules = Site.checkRules({ output: output ?? directory, own, paths: [...sources.keys()], isRouted }, {
    directory,
    rules: routing.headersForFiles === true ? routing : { ...routing, headers: undefined }
  })
  const routeOf = (path: string) => table("GET", SiteIndex.encodePath(`/${path}`))?.route
  for (const path of sources.keys()) {
    if (!rules.hidden.has(path) && routeOf(path)?.blocked === undefined) continue
    sources.delete(path)
    decisions.push({ path, rule: "protected" })
  }
  const shadows = [...sources].filter(([path]) => {
    const route = routeOf(path.replace(/\bindex\.html$/, ""))
    return route?.overridesFiles !== true && /^[^:*]*$/.test(route?.path ?? "*")
  })
  const lines = routing.headersForFiles === true ? [] : Routing.headerLines(routing)
  const sharedHeaders = lines.join("\n")
  const notices = [
    ...rules.notices,
    ...candidates?.notices ?? [],
    ...Site.describeDeclared(directory, "headers", lines, SiteHeaders.parse(sharedHeaders).problems),
    ...withheld.length === 0 ? [] : [
      "these files are not public, because they are server code or a handler uses them: " +
      `${listPaths(withheld, Publication.maxListed)}. ` +
      `To publish one, list it under "files" in function.json`
    ],
    ...shadows.map(([, source]) => `${displayPath(source)} answers GET requests in place of the route with its path`)
  ]
  const hasFiles = sources.size > 0
  if (!hasFiles && rules.texts.redirects + sharedHeaders === "") return { files: {}, plan: {}, notices, inputs }
  // The gateway knows nothing of the rules, so it may serve only the files of a project whose rules leave them alone.
  const headers = `${rules.texts.headers}\n${sharedHeaders}`
  const settings = SiteIndex.parseSettings({ redirects: rules.texts.redirects, headers, extensions: true })
  const isRuled = (url: string): boolean =>
    routeOf(url.slice(1))?.overridesFiles === true || settings.headers.match(url).length > 0 ||
    settings.redirects.match(url).some(([rule]) => rule.isForced)
  const isPlain = sources.keys().every((path) =>
    !isRuled(`/${path}`) && !isRuled(`/${path.replace(/\bindex\.html$/, "")}`)
  )
  const types = Object.fromEntries(sources.keys().map((path) => [`/${path}`, MediaType.of(`/${path}`)]))
  const files = [...sources.keys()]
  const explanation = candidates && Decisions.explain(files, decisions, candidates.base)
  return {
    pages: { ...rules.texts, sharedHeaders, types, spa: routing.spa === true, emulation: routing.emulation },
    files: candidates !== undefined && hasFiles
      ? {
        copies: PublicTree.copiesOf(candidates, directory, sources, decisions),
        ...isPlain && { served: Path.join(directory, Publication.directory) }
      }
      : {},
    plan: output !== undefined && hasFiles
      ? { public: { directory: displayPath(output), files, ...explanation } }
      : {},
    notices,
    inputs
  }
}
