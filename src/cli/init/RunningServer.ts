/** Decides whether the server that a deploy runs without settings stays, in place of a translation's routes and site.
 *
 * By default, only the server of a build stays, unless the platform has a whole site without it. Any other server is often
 * for development, and the platform does not run it either. No framework is known by name here. */
import * as Path from "node:path"
import * as FileTree from "../../bundler/FileTree.ts"
import * as Frameworks from "../../bundler/Frameworks.ts"
import type * as Platforms from "../../bundler/Platforms.ts"
import * as Procfile from "../../bundler/Procfile.ts"
import type { Bundled } from "../Session.ts"
import * as Config from "./Config.ts"
import type { Draft } from "./Draft.ts"
import * as ServerCode from "./ServerCode.ts"

export const hasWebProcess = (draft: Draft): boolean =>
  draft.hasFile("Procfile") && Procfile.parse(Config.readLoosely(draft.path("Procfile"))).commands.has("web")

/** A site may have scripts of its own, and a `Procfile` that only serves its files. */
export const hasOtherLanguage = (draft: Draft): boolean =>
  draft.glob("{{,*/,api/**/}*.{py,go,rb,php,rs},go.mod,pom.xml,Gemfile}").some((file) =>
    draft.fields.static === undefined || file.startsWith("api/") || Frameworks.isServerSource(draft.path(file))
  )

/** Whether the translation's routes or site take the place of a server. */
export const isReplaced = (draft: Draft, plain: Bundled | undefined): boolean => {
  // A deploy prefers a server to a site in the same directory.
  const hasSite = (draft.fields.static ?? ".") !== "." && !draft.isServer
  return ServerCode.isServer(plain) && (draft.routes.length > 0 || hasSite) && !ServerCode.hasAdapter(draft)
}

export const mustKeep = (
  draft: Draft,
  platform: Platforms.Id,
  { isRequested = false, plain }: { readonly isRequested?: boolean; readonly plain?: Bundled | undefined }
): boolean => {
  if (!isReplaced(draft, plain) || (isRequested && draft.routes.length > 0)) return false

  const builds = ServerCode.findBuilds(draft.directory, plain).map((path) => draft.path(path))
  if (plain?.style !== "framework" && builds.length === 0) return false

  // Only these platforms run a framework beside the functions.
  const { static: site } = draft.fields
  if (site === undefined) return platform === "vercel" || platform === "netlify"

  const publishesServer = [...builds, plain?.entry ?? ""].some((path) => FileTree.isInside(draft.path(site), path))
  return publishesServer || !draft.hasFile(Path.join(site, "index.html"))
}
