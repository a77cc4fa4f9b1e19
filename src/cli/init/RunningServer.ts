/** Decides whether the server that a deploy runs without settings stays, in place of a translation's routes and site.
 *
 * It stays unless the handlers are that same app, it only stands in for the platform, or the user asks for them. No framework is known by name here. */
import * as Path from "node:path"
import * as Code from "../../platform/bundler/Code.ts"
import * as Entry from "../../platform/bundler/Entry.ts"
import * as Frameworks from "../../platform/bundler/Frameworks.ts"
import * as Procfile from "../../platform/bundler/Procfile.ts"
import * as Start from "../../platform/bundler/Start.ts"
import type { Bundled } from "../Session.ts"
import * as Config from "./Config.ts"
import type { Draft } from "./Draft.ts"
import * as ServerCode from "./ServerCode.ts"
import * as VercelIgnore from "./VercelIgnore.ts"

const webProcessOf = (draft: Draft): string | undefined =>
  draft.hasFile("Procfile") ? Procfile.parse(Config.readLoosely(draft.path("Procfile"))).commands.get("web") : undefined

export const hasWebProcess = (draft: Draft): boolean => webProcessOf(draft) !== undefined

/** A site may have scripts of its own, and a `Procfile` that only serves its files. */
export const hasOtherLanguage = (draft: Draft): boolean =>
  draft.glob("{{,*/,api/**/}*.{py,go,rb,php,rs},go.mod,pom.xml,Gemfile}").some((file) =>
    draft.fields.static === undefined || file.startsWith("api/") || Frameworks.isServerSource(draft.path(file))
  )

const isModule = (file: string): boolean => Entry.sources.includes(Path.extname(file))

/** Whether the project says that it starts its own code. A file that is merely named `server.js`, or a tool in the
 * start script, often emulates the platform during development. */
const isDeclared = (draft: Draft, { entry = "" }: Bundled): boolean => {
  if (!isModule(entry)) return hasWebProcess(draft) && hasOtherLanguage(draft)
  // Vercel never receives such a file.
  if (Path.dirname(entry) === draft.directory && VercelIgnore.makeTest(draft)(Path.basename(entry))) return false
  const start = Start.of(draft.directory, webProcessOf(draft))
  return start !== undefined && (start.entry ?? start.script) !== undefined && start.yieldsTo !== "site"
}

/** Whether the server and a handler load each other, or both load the module that defines the app. */
const isSameApp = (draft: Draft, { entry = "" }: Bundled): boolean => {
  const handlers = ServerCode.handlersOf(draft)
  const modulesOf = (files: ReadonlyArray<string>) => new Set(Code.reachedFrom(files).map(({ file }) => file))
  const shared = modulesOf([entry].filter(isModule)).intersection(modulesOf(handlers))
  return shared.values().some((file) => file === entry || handlers.includes(file) || Frameworks.isServerSource(file))
}

/** Whether the server only serves the platform's site and functions, as for a local preview: it names the site's directory,
 * and no URL path of its own. */
const isStandIn = (draft: Draft, { entry = "" }: Bundled): boolean => {
  const { static: site } = draft.fields
  if (site === undefined || draft.routes.length === 0 || !isModule(entry)) return false

  const code = Code.reachedFrom([entry]).map(({ text }) => text).join("\n")
  const paths = [...code.matchAll(/["'`]([\w./-]+)/g)].map(([, path = ""]) => path)
  const name = Path.basename(site)
  const namesSite = (path: string): boolean => path.split("/").includes(name)
  const isOwn = (path: string): boolean =>
    /^\/\w/.test(path) && !namesSite(path) && !draft.hasFile(Path.join(site, path)) &&
    !draft.routes.some((route) => route.path?.startsWith(path))
  return draft.hasFile(Path.join(site, "index.html")) && (site === "." || paths.some(namesSite)) && !paths.some(isOwn)
}

export const mustKeep = (
  draft: Draft,
  { isRequested = false, plain }: { readonly isRequested?: boolean; readonly plain?: Bundled | undefined }
): boolean => {
  const hasRoutes = draft.routes.length > 0
  // A deploy prefers a server to a site in the same directory.
  const isReplaced = hasRoutes || ((draft.fields.static ?? ".") !== "." && !draft.isServer)
  if (plain === undefined || !ServerCode.isServer(plain) || !isReplaced || ServerCode.hasAdapter(draft)) return false

  // No handler runs a server's build, and a site must not publish it.
  if (plain.style === "framework" || ServerCode.findBuilds(draft.directory).length > 0) {
    return !(isRequested && hasRoutes)
  }
  return !isRequested && isDeclared(draft, plain) && !isSameApp(draft, plain) && !isStandIn(draft, plain)
}
