/** Applies `.vercelignore`, whose files Vercel never receives, and therefore neither runs nor serves. */
import ignore from "ignore"
import * as Fs from "node:fs"
import * as Path from "node:path/posix"
import * as FileTree from "../../platform/bundler/FileTree.ts"
import { type Draft, ruleFor } from "./Draft.ts"

/** The rules that Vercel's client adds, apart from those for files that Shoal never publishes. */
const defaults = ["npm-debug.log", "config.gypi", "__pycache__", "venv", "CVS"]

const read = (draft: Draft): ReadonlyArray<string> => [
  ...draft.hasFile("Cargo.toml") ? ["/target"] : [],
  ...[".vercelignore", ".nowignore"].flatMap((file) => draft.readRules(file)).map((line) => line.replace(/^\.\//, ""))
]

/** Returns a test for a path in the project. The path of a directory ends with a slash. */
export const makeTest = (draft: Draft): (path: string) => boolean => {
  const rules = ignore().add([...defaults, ...read(draft)])
  return (path) => ignore.isPathValid(path) && rules.ignores(path)
}

/** Whether a rule can match in `site`. A deploy would mistake `/assets` for a misspelling of `/dist/assets`. */
const reaches = (rule: string, site: string): boolean => {
  const pattern = rule.replace(/^!/, "").trimEnd()
  if (site === "." || !/\/./.test(pattern)) return true
  const [first] = pattern.replace(/^\//, "").split("/")
  return ignore({ allowRelativePaths: true }).add(`/${first}`).ignores(`${site.split("/")[0]}/`)
}

/** Lists the topmost ignored paths in `folder`, apart from the packages and the files that a deploy never publishes. */
const listIgnored = (draft: Draft, folder: string, isIgnored: (path: string) => boolean): ReadonlyArray<string> =>
  (FileTree.isDirectory(draft.path(folder)) ? Fs.readdirSync(draft.path(folder), { withFileTypes: true }) : [])
    .filter(({ name }) => !/^(?:\.|node_modules$|package\.json$)/.test(name))
    .flatMap((entry) => {
      const path = Path.join(folder, entry.name)
      if (isIgnored(entry.isDirectory() ? `${path}/` : path)) return [path]
      return entry.isDirectory() ? listIgnored(draft, path, isIgnored) : []
    })

/** Copies the rules, so that they also cover files that are added later. */
export const hideFiles = (
  draft: Draft,
  { hasBuild, hasServer }: { readonly hasBuild: boolean; readonly hasServer: boolean }
): void => {
  const { static: site } = draft.fields
  if (site === undefined) return
  const isIgnored = makeTest(draft)
  const isBuilt = hasBuild && site !== "."
  // If the output of a build is ignored, Vercel builds it again.
  if (!isBuilt || !isIgnored(`${site}/any-file`)) {
    const names = new Set(draft.glob(`${site}/**`).flatMap((path) => path.split("/")))
    const rules = read(draft).filter((rule) => reaches(rule, site))
    draft.hidden.unshift(...defaults.filter((name) => names.has(name)), ...rules)
    // A server is uploaded with the files that are not public, and may serve them itself.
    for (const path of hasServer ? listIgnored(draft, site, isIgnored) : []) draft.excluded.push(path)
  }
  // A local build also copies the assets that Vercel's build never sees.
  for (const folder of isBuilt ? ["public", "static"].filter((each) => each !== site) : []) {
    for (const path of draft.glob(`${folder}/**`).filter(isIgnored)) {
      draft.hidden.push(ruleFor(site + path.slice(folder.length)))
    }
  }
}
