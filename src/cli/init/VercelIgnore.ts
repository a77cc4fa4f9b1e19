/** Applies `.vercelignore`, whose files Vercel never receives, and therefore neither runs nor serves. */
import ignore from "ignore"
import * as Fs from "node:fs"
import * as Path from "node:path/posix"
import * as Phrase from "../../os/Phrase.ts"
import * as Packages from "../../platform/bundler/Packages.ts"
import * as Config from "./Config.ts"
import { type Draft, ruleFor } from "./Draft.ts"

/** The rules that Vercel's client adds, apart from those for files that Shoal never publishes. */
const defaults = ["npm-debug.log", "config.gypi", "__pycache__", "venv", "CVS"]

const readOwn = (draft: Draft): ReadonlyArray<string> =>
  [".vercelignore", ".nowignore"].flatMap((file) => draft.readRules(file)).map((line) => line.replace(/^\.\//, ""))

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

/** Lists the topmost ignored paths in `folder`, apart from the packages and the files that a deploy never publishes. */
const listIgnored = (draft: Draft, folder: string, isIgnored: (path: string) => boolean): ReadonlyArray<string> =>
  Fs.readdirSync(draft.path(folder), { withFileTypes: true })
    .filter(({ name }) => !/^(?:\.|node_modules$|package\.json$)/.test(name))
    .flatMap((entry) => {
      const path = Path.join(folder, entry.name)
      if (isIgnored(entry.isDirectory() ? `${path}/` : path)) return [path]
      return entry.isDirectory() ? listIgnored(draft, path, isIgnored) : []
    })

/** Leaves the ignored files out of a server's upload, because it may serve them itself. Those that a build may have
 * generated for it, or that a start command may need, are only named. */
export const excludeFiles = (draft: Draft, { hasBuild }: { readonly hasBuild: boolean }): void => {
  const { static: site } = draft.fields
  const isIgnored = toTest(readOwn(draft))
  const { scripts = {} } = Packages.manifestOf(draft.directory)
  const generates = hasBuild || ["install", "postinstall", "prepare"].some((name) => name in scripts)
  const commands = [scripts["start"], draft.hasFile("Procfile") ? Config.readText(draft.path("Procfile")) : ""].join()
  const mayBeStarted = (path: string): boolean =>
    draft.routes.length === 0 &&
    (generates || path === "Procfile" || defaults.includes(path) || commands.includes(path))
  const runsOnVercel = !generates && draft.routes.length > 0 && !draft.routes.some(({ file = "" }) => isIgnored(file))
  const isInSite = (path: string): boolean => site !== undefined && path.startsWith(`${site}/`)
  const isOutput = (path: string): boolean =>
    (site !== undefined && `${site}/`.startsWith(`${path}/`)) ||
    (hasBuild && isInSite(path) && isIgnored(`${site}/any-file`))
  const { kept = [], unused = [] } = Object.groupBy(
    listIgnored(draft, ".", isIgnored).filter((path) => !isOutput(path)),
    (path) => runsOnVercel || (site === "." && !mayBeStarted(path)) || isInSite(path) ? "unused" : "kept"
  )
  for (const path of unused) draft.excluded.push(path)
  if (kept.length === 0) return
  draft.note(
    "todo",
    ".vercelignore",
    `lists files that are uploaded with the server: ${Phrase.abridge(kept, 5)}. ` +
      `If it does not need one, add "!PATH" to "files"`
  )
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
