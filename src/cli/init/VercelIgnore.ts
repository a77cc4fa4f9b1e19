/** Applies `.vercelignore`, whose files Vercel never receives, and therefore neither runs nor serves. */
import ignore from "ignore"
import * as Fs from "node:fs"
import * as Path from "node:path/posix"
import * as FileTree from "../../bundler/FileTree.ts"
import * as VirtualEnv from "../../bundler/VirtualEnv.ts"
import * as Phrase from "../../os/text/Phrase.ts"
import { type Draft, ruleFor } from "./Draft.ts"

/** The rules that Vercel's client adds, apart from those for files that Shoal never publishes. */
const defaults = ["npm-debug.log", "config.gypi", "__pycache__", "venv", "CVS"]
const maxNamed = 20

const readOwn = (draft: Draft): ReadonlyArray<string> =>
  [".vercelignore", ".nowignore"].flatMap((file) => draft.readRules(file))
    .map((line) => line.replace(/^\s*(?:\.\/)?|(?<![\\\s])\s+$/g, "")).filter((line) => !line.startsWith("#"))

const read = (
  draft: Draft
): ReadonlyArray<string> => [...draft.hasFile("Cargo.toml") ? ["/target"] : [], ...readOwn(draft)]

const toTest = (lines: ReadonlyArray<string>): (path: string) => boolean => {
  const rules = ignore().add(lines)
  return (path) => ignore.isPathValid(path) && rules.ignores(path)
}

/** Returns a test for a path in the project. The path of a directory ends with a slash. */
export const makeTest = (draft: Draft): (path: string) => boolean => toTest([...defaults, ...read(draft)])

/** Whether a rule can match in `site`. A deploy would mistake `/assets` for a misspelling of `/dist/assets`. */
const reaches = (rule: string, site: string): boolean => {
  const pattern = rule.replace(/^!/, "").trimEnd()
  if (site === "." || !/\/./.test(pattern)) return true
  const [first] = pattern.replace(/^\//, "").split("/")
  return ignore({ allowRelativePaths: true }).add(`/${first}`).ignores(`${site.split("/")[0]}/`)
}

const isEnvironment = (draft: Draft, path: string): boolean => VirtualEnv.isVirtualEnv(draft.path(path))

/** Lists the topmost ignored paths in `folder`, apart from packages and version control. */
const listIgnored = (draft: Draft, folder: string, isIgnored: (path: string) => boolean): ReadonlyArray<string> =>
  Fs.readdirSync(draft.path(folder), { withFileTypes: true })
    .filter(({ name }) => name !== "node_modules" && !FileTree.isToolDirectory(name))
    .flatMap((entry) => {
      const path = Path.join(folder, entry.name)
      if (entry.isDirectory() && isEnvironment(draft, path)) return []
      if (isIgnored(entry.isDirectory() ? `${path}/` : path)) return [path]
      return entry.isDirectory() ? listIgnored(draft, path, isIgnored) : []
    })

/** Matches the files of tools, which a server may need for itself. */
const toolFile = /(?:^|\/)(?:\.|package\.json$)/

/** Translates rules without exceptions into globs that spare the installed packages, as Vercel does. Unlike a path, a
 * glob that matches a directory leaves the files in it that code imports or names. */
const toGlobs = (draft: Draft, rules: ReadonlyArray<string>): ReadonlyArray<string> => {
  const installed = ["node_modules", ...draft.glob("{,.}*/pyvenv.cfg").map((file) => Path.dirname(file))]
  const anywhere = `{,!(${installed.filter((name) => !name.startsWith(".")).join("|")})/**/}`
  return rules.flatMap((rule) => {
    const pattern = rule.replace(/\/$/, "")
    const path = pattern.replace(/^(?:\*\*)?\//, "")
    if (installed.includes(path.split("/")[0] ?? "")) return []
    return pattern.startsWith("**/") || !pattern.includes("/") ? anywhere + path : path
  })
}

/** Leaves the ignored files out of a server's upload, because it may serve them itself. Outside the site, that
 * applies only to an app that answers every URL, and that Vercel runs without them. Otherwise, they are only named. */
export const excludeFiles = (
  draft: Draft,
  { hasBuild, hasInstaller }: Record<"hasBuild" | "hasInstaller", boolean>
): void => {
  // A build may hold the server itself.
  const site = draft.fields.static ?? (hasBuild ? undefined : draft.serverFiles)
  const rules = readOwn(draft)
  const isIgnored = toTest(rules)
  const isAppOnVercel = !hasBuild && !hasInstaller && draft.routes.some(({ path }) => path === "/*") &&
    !draft.routes.some(({ file = "" }) => isIgnored(file))
  const isInSite = (path: string): boolean => site === "." || (site !== undefined && path.startsWith(`${site}/`))
  const isOutput = (path: string): boolean =>
    site !== undefined && site !== "." &&
    (`${site}/`.startsWith(`${path}/`) || (hasBuild && isInSite(path) && isIgnored(`${site}/any-file`)))
  const { excluded = [], kept = [] } = Object.groupBy(
    listIgnored(draft, ".", isIgnored)
      .filter((path) => path !== "package.json" && !isOutput(path) && (isInSite(path) || !toolFile.test(path))),
    (path) => isAppOnVercel || isInSite(path) ? "excluded" : "kept"
  )
  // The rules also cover files that are added later, but "files" has no exceptions.
  const globs = site === "." && !rules.some((rule) => rule.startsWith("!")) ? toGlobs(draft, rules) : []
  draft.excluded.push(...globs)
  for (const path of excluded) {
    if (!globs.some((glob) => Path.matchesGlob(path, glob))) draft.excluded.push(path.replace(/[[*?]/g, "[$&]"))
  }
  if (excluded.length > 0) {
    const message = `lists files that are left out of the deploy: ${Phrase.abridge(excluded, maxNamed)}. ` +
      `If the server fails to find one, remove its exclusion from "files"`
    draft.note("changed", ".vercelignore", message)
  }
  if (kept.length > 0) {
    const message = `lists files that are uploaded with the server: ${Phrase.abridge(kept, maxNamed)}. ` +
      `If it does not need one, add "!PATH" to "files"`
    draft.note("todo", ".vercelignore", message)
  }
}

/** Copies the rules, so that they also cover files that are added later. */
export const hideFiles = (draft: Draft, { hasBuild }: { readonly hasBuild: boolean }): void => {
  const { static: site } = draft.fields
  if (site === undefined) return
  const isIgnored = makeTest(draft)
  // A project would not ignore the only thing that it has to serve, unless a build creates it.
  const isOnlyContent = draft.routes.length === 0 && draft.glob("*.html").length === 0
  const isBuilt = site !== "." && (hasBuild || (isOnlyContent && isIgnored(`${site}/`)))
  // If the output of a build is ignored, Vercel builds it again.
  if (!isBuilt || !isIgnored(`${site}/any-file`)) {
    const names = new Set(draft.glob(`${site}/**`).flatMap((path) => path.split("/")))
    const rules = read(draft).filter((rule) => reaches(rule, site))
    draft.hidden.unshift(...defaults.filter((name) => names.has(name)), ...rules)
  }
  // A local build also copies the assets that Vercel's build never sees.
  for (const folder of isBuilt ? ["public", "static"].filter((each) => each !== site) : []) {
    for (const path of draft.glob(`${folder}/**`).filter(isIgnored)) {
      draft.hidden.push(ruleFor(site + path.slice(folder.length)))
    }
  }
}
