/** Compares a deploy with the translation of its project, to find the access rules, the private files and the
 * variables that the deploy would lose. */
import ignore from "ignore"
import * as Fs from "node:fs"
import * as Path from "node:path"
import type * as Bundler from "../../bundler/Bundler.ts"
import { listPaths } from "../../bundler/Diagnostic.ts"
import * as FileTree from "../../bundler/FileTree.ts"
import type * as Platforms from "../../bundler/Platforms.ts"
import * as Routing from "../../bundler/Routing.ts"
import * as ForcedRules from "../../bundler/site/ForcedRules.ts"
import * as Visibility from "../../bundler/site/Visibility.ts"
import * as Publication from "../../contract/Publication.ts"
import * as SiteIndex from "../../contract/SiteIndex.ts"
import * as SiteRedirects from "../../contract/SiteRedirects.ts"
import * as SystemError from "../../os/SystemError.ts"
import * as RouteTable from "../../sdk/router/RouteTable.ts"
import type { Bundled } from "../Session.ts"
import type { Draft } from "./Draft.ts"
import * as Translation from "./Translation.ts"

export interface Deploy {
  /** The real path of the directory that has the platform's settings. */
  readonly project: string
  readonly options: Bundler.Options
  readonly bundled: Bundled & { readonly entry: string; readonly inputs: ReadonlyArray<string> }
  /** The names of the variables and secrets that the deploy sets. */
  readonly variables: ReadonlyArray<string>
  /** Whether one file is deployed on its own, so that it may have nothing to do with the platform. */
  readonly isFile: boolean
}

export interface Losses {
  /** One clause for each loss. */
  readonly reasons: ReadonlyArray<string>
  /** The published files that the lost rules hide. */
  readonly hidden: ReadonlyArray<string>
  /** Whether `shoal init` would carry everything over. Otherwise, it would only block the deploy. */
  readonly isTranslatable: boolean
}

/** The variables that Shoal or the platform provides. */
const provided = ["NODE_ENV", "AWS_REGION"]

/** Lists the published files that the platform would not serve, apart from those that the user asked for. */
const findPrivate = (draft: Draft, { bundled: { plan }, options }: Deploy): ReadonlyArray<string> => {
  const { public: globs, static: site } = draft.fields
  if (plan?.public === undefined || site === undefined || options.visibility?.public !== undefined) return []

  const output = Fs.realpathSync(plan.public.directory)
  const declared = draft.path(site)
  const isSite = FileTree.isInside(output, declared) && (globs !== undefined || draft.hasFile(`${site}/index.html`))
  if (!isSite) return []

  const hidden = ignore({ allowRelativePaths: true }).add(draft.hidden)
  const isServed = (file: string): boolean => {
    const path = FileTree.relativeTo(draft.directory, file)
    return FileTree.isInside(declared, file) && !hidden.ignores(path) &&
      globs?.some((glob) => Visibility.matches(glob, path)) !== false
  }
  const isHarmless = (path: string): boolean =>
    Publication.toolFile.test(path) || ["README.md", "_routes.json"].includes(path)
  return plan.public.files.filter((path) => !isHarmless(path)).map((path) => Path.join(output, path))
    .filter((file) => !isServed(file) && options.files?.some((each) => FileTree.isInside(each, file)) !== true)
}

/** Describes the handlers that would answer in place of a published file, as a login check does. */
const findOverrides = (draft: Draft, { bundled: { plan } }: Deploy): ReadonlyArray<string> => {
  const table = RouteTable.make(
    draft.routes.filter(({ overridesFiles }) => overridesFiles === true)
      .map((route) => ({ ...route, methods: Routing.methodsOf(route) }))
  )
  const urls = plan?.public?.files.flatMap((path) => SiteIndex.urlsOf(`/${path}`)) ?? []
  return urls.flatMap((url) => table("GET", SiteIndex.encodePath(url))?.route ?? [])
    .map(({ file, path }) => `${file} runs before the files at ${path}, and may check access`)
}

/** Lists the rules that the deploy does not apply, with the published files that each hides on its platform. */
const findHidden = (draft: Draft, { bundled: { plan }, options }: Deploy) => {
  if (plan?.public === undefined || draft.forced.length === 0) return []

  const output = Fs.realpathSync(plan.public.directory)
  const files = plan.public.files.map((path) => Path.join(output, path))
  const search = (root: string, rules: Draft["forced"]) => {
    const paths = files.filter((file) => FileTree.isInside(root, file)).map((file) => FileTree.relativeTo(root, file))
    return [...ForcedRules.findHidden(rules, paths)]
      .map(([rule, hidden]) => ({ ...rule, files: hidden.map((path) => Path.join(root, path)) }))
  }
  const declared = draft.path(draft.fields.static ?? ".")
  const root = draft.fields.static !== undefined && FileTree.isInside(output, declared) ? declared : output
  // An earlier rule may not apply to every request, and with Vercel's `builds`, URLs start at the project.
  const refusals = draft.forced.filter(({ target }) => target === undefined)
  return [...search(root, draft.forced), ...search(root, refusals), ...search(draft.directory, refusals)]
    .filter(({ line }) => line === undefined || options.routing?.redirects?.includes(line) !== true)
}

const compare = (draft: Draft, deploy: Deploy): Losses => {
  const { bundled, isFile, options, variables } = deploy
  const inputs = new Set(bundled.runtime === "static" ? [] : [bundled.entry, ...bundled.inputs])
  const running = draft.routes.filter(({ file }) =>
    file === undefined ? !isFile && inputs.size > 0 : inputs.has(draft.path(file))
  )
  if (isFile && running.length === 0) return { reasons: [], hidden: [], isTranslatable: true }

  // A site has nothing to lose but its files. Code may answer at any path, so every restriction counts.
  const isSite = bundled.runtime === "static"
  const lost = findHidden(draft, deploy)
  const blockers = draft.blockers.filter((each) => !isSite || !draft.forced.some(({ reason }) => reason === each))
  const refusals = draft.redirects.filter((line) => !isSite && SiteRedirects.protectedBy(line) !== undefined)
    .filter((line) => options.routing?.redirects?.includes(line) !== true)
  const exposed = findPrivate(draft, deploy)
  const isHandler = draft.routes.some(({ file }) => file !== undefined && draft.path(file) === bundled.entry)
  const unset = [...Object.keys(draft.variables.env), ...draft.variables.secrets]
    .filter((name) => isHandler && !variables.includes(name) && !provided.includes(name))
  const reasons = [
    ...blockers,
    ...lost.map(({ reason }) => reason),
    ...running.flatMap((route) =>
      route.blocked === undefined ? [] : `${Routing.triggerOf(route)} is restricted: ${route.blocked}`
    ),
    ...refusals.map((line) => `the rule "${line}" refuses requests`),
    ...findOverrides(draft, deploy),
    ...exposed.length === 0 ? [] : [`these files are not public there: ${listPaths(exposed)}`],
    ...unset.length === 0 ? [] : [`these variables would not be set: ${unset.sort().join(", ")}`]
  ]
  const hidden = [...new Set(lost.flatMap(({ files }) => files))]
  return { reasons: [...new Set(reasons)], hidden, isTranslatable: draft.blockers.length === 0 }
}

/** Settings that cannot be read may hold anything, so that counts as a loss. */
export const find = (deploy: Deploy, platform: Platforms.Found): Promise<Losses> => {
  const { bundled, options: { excluded = [], visibility }, project } = deploy
  const rules = ignore({ allowRelativePaths: true }).add(bundled.runtime === "static" ? visibility?.private ?? [] : [])
  const { public: site } = bundled.plan ?? {}
  const translate = () =>
    Translation.make(project, [platform], undefined, {
      runtime: "handler",
      plain: bundled,
      site: site && (FileTree.relativeTo(project, Fs.realpathSync(site.directory)) || "."),
      omits: (path) =>
        rules.ignores(path) || excluded.some((each) => FileTree.isInside(each, Path.join(project, path))),
      listsSite: false
    })
  return Promise.resolve().then(translate).then(({ draft }) => compare(draft, deploy)).catch((cause: unknown) => ({
    reasons: [`they cannot be checked for access rules: ${SystemError.messageOf(cause)}`],
    hidden: [],
    isTranslatable: false
  }))
}
