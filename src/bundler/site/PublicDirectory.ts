/** Chooses the public files of a project that declares its handlers, and checks its redirects and headers.
 *
 * The public files are copied to a directory of their own, so nothing else in the project can be served. */
import * as Path from "node:path"
import * as MediaType from "../../contract/MediaType.ts"
import * as Publication from "../../contract/Publication.ts"
import * as SiteHeaders from "../../contract/SiteHeaders.ts"
import * as SiteIndex from "../../contract/SiteIndex.ts"
import * as RouteTable from "../../sdk/router/RouteTable.ts"
import type { Generated, Options, Plan } from "../Bundled.ts"
import * as Code from "../Code.ts"
import { displayPath, fileError } from "../Diagnostic.ts"
import * as FileTree from "../FileTree.ts"
import * as Packages from "../Packages.ts"
import * as Routing from "../Routing.ts"
import type { Decision } from "./Decisions.ts"
import * as GeneratedFiles from "./GeneratedFiles.ts"
import * as Guards from "./Guards.ts"
import * as PublicTree from "./PublicTree.ts"
import * as ServerCheck from "./ServerCheck.ts"
import * as Site from "./Site.ts"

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
const select = async (
  output: string,
  { directory, findCode, options, routes }: Project,
  isBlocked: (path: string) => boolean
) => {
  const boundary = Packages.workspaceOf(directory) ?? directory
  if (!FileTree.isDirectory(output)) {
    throw fileError(output, `is the "static" directory, but does not exist: build the project first`)
  }
  if (!FileTree.isInside(boundary, output)) {
    throw fileError(output, `is the "static" directory, but is outside the project`)
  }
  const candidates = PublicTree.make(output, boundary, options)
  const { isNamed, tree } = candidates
  const sources = PublicTree.sourcesOf(candidates)
  const notices = candidates.check([...sources.keys()])
  const tools = [...sources.keys()].filter((path) =>
    Path.dirname(Path.join(output, path)) === directory && Publication.toolFile.test(Path.basename(path)) &&
    !isNamed(path)
  )

  const handlers = routes.flatMap(({ source }) => source ?? [])
  // A handler may import a page or a data file from a directory that is meant to be public.
  const holdsCode = FileTree.isInside(output, directory) || handlers.some((file) => FileTree.isInside(output, file))
  const imports = holdsCode ? await findCode() : []
  const running = [...imports, ...Code.reachedFrom(handlers).map(({ file }) => file)]
  Guards.check(candidates, { project: directory, paths: [...sources.keys()], running })

  // A symlink is another name for its target.
  const pathsOf = (files: ReadonlyArray<string>): ReadonlyArray<string> => {
    const wanted = new Set(files)
    const linked = [...sources].filter(([, source]) => wanted.has(source)).map(([path]) => path)
    return [...files.map((file) => FileTree.relativeTo(output, file)), ...linked]
  }
  const blocked = [...sources.keys()].filter((path) => isBlocked(path) && !tools.includes(path))
  for (const path of [...tools, ...blocked]) sources.delete(path)
  const code = ServerCheck.check(
    { ...candidates, unlisted: [...candidates.unlisted, ...tools, ...blocked] },
    { paths: [...sources.keys()], isBuilt: !holdsCode, handlers: pathsOf(handlers), imports: pathsOf(imports) }
  )
  const others = code.filter(({ path }) => !handlers.includes(sources.get(path) ?? ""))
  for (const { path } of code) sources.delete(path)
  GeneratedFiles.check(candidates, { paths: [...sources.keys()], hasCode: true })
  return {
    candidates,
    sources,
    decisions: [
      ...candidates.omitted,
      ...tools.map((path): Decision => ({ path, rule: "tool" })),
      ...blocked.map((path): Decision => ({ path, rule: "protected" })),
      ...code
    ],
    remarks: [...notices, ...ServerCheck.describe(output, others)],
    inputs: [...tree.sources, ...tree.directories]
  }
}

const read = (file: string | undefined): string => file === undefined ? "" : Site.decodeRules(file, FileTree.read(file))

export const make = async (project: Project): Promise<PublicDirectory> => {
  const { directory, options: { staticDirectory: output }, routes, routing } = project
  const table = RouteTable.make(routes.map((route) => ({ ...route, methods: Routing.methodsOf(route) })))
  const routeOf = (url: string) => table("GET", SiteIndex.encodePath(url))?.route
  const isBlocked = (path: string): boolean =>
    !/^_(?:redirects|headers)$/.test(path) &&
    SiteIndex.urlsOf(`/${path}`).some((url) => routeOf(url)?.blocked !== undefined)
  const { candidates, decisions = [], inputs = [], sources = new Map<string, string>(), remarks = [] } =
    output === undefined
      ? {}
      : await select(output, project, isBlocked)
  const own = { redirects: read(sources.get("_redirects")), headers: read(sources.get("_headers")) }
  for (const each of ["_redirects", "_headers"]) sources.delete(each)
  const isRouted = (target: string): boolean => RouteTable.methods.some((method) => table(method, target) !== undefined)
  Site.refusePasswords(Path.join(output ?? directory, "_headers"), own.headers)
  Site.refusePasswords(Path.join(directory, "function.json"), Routing.headerLines(routing).join("\n"))
  const rules = Site.checkRules(
    { output: output ?? directory, own, paths: [...sources.keys()], isRouted },
    { directory, rules: routing.headersForFiles === true ? routing : { ...routing, headers: undefined } }
  )
  for (const path of rules.hidden) {
    sources.delete(path)
    decisions.push({ path, rule: "protected" })
  }
  const shadows = [...sources].filter(([path]) => {
    const route = routeOf(`/${path.replace(/\bindex\.html$/, "")}`)
    return route?.overridesFiles !== true && /^[^:*]*$/.test(route?.path ?? "*")
  })
  const lines = routing.headersForFiles === true ? [] : Routing.headerLines(routing)
  const sharedHeaders = lines.join("\n")
  const notices = [
    ...rules.notices,
    ...Site.describeDeclared(directory, "headers", lines, SiteHeaders.parse(sharedHeaders).problems),
    ...remarks,
    ...shadows.map(([, source]) => `${displayPath(source)} answers GET requests in place of the route with its path`)
  ]
  const hasFiles = sources.size > 0
  if (!hasFiles && rules.texts.redirects + sharedHeaders === "") return { files: {}, plan: {}, notices, inputs }
  // The gateway knows nothing of the rules, so it may serve only the files of a project whose rules leave them alone.
  const headers = `${rules.texts.headers}\n${sharedHeaders}`
  const settings = SiteIndex.parseSettings({ redirects: rules.texts.redirects, headers, extensions: true })
  const isRuled = (url: string): boolean =>
    routeOf(url)?.overridesFiles === true || settings.headers.match(url).length > 0 ||
    settings.redirects.match(url).some(([rule]) => rule.isForced)
  const isPlain = !sources.keys().some((path) => SiteIndex.urlsOf(`/${path}`).some(isRuled))
  // The gateway would not apply these to an older version's files either.
  const guards = routes.flatMap(({ blocked, overridesFiles, path }) =>
    path !== undefined && (overridesFiles === true || blocked !== undefined) ? path : []
  )
  const types = Object.fromEntries(sources.keys().map((path) => [`/${path}`, MediaType.of(`/${path}`)]))
  const files = [...sources.keys()]
  return {
    pages: { ...rules.texts, sharedHeaders, types, spa: routing.spa === true },
    files: candidates !== undefined && hasFiles
      ? {
        copies: PublicTree.copiesOf(directory, sources, candidates.record(files, [...guards, ...rules.guards])),
        ...isPlain && { served: Path.join(directory, Publication.directory) }
      }
      : {},
    plan: output !== undefined && hasFiles
      ? { public: { directory: displayPath(output), files, decisions } }
      : {},
    notices,
    inputs
  }
}
