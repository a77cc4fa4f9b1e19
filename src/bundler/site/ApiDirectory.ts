/** Tells Vercel's functions in `api` from a site's own scripts there, such as a client or the search of its docs. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as TextFile from "../../os/text/TextFile.ts"
import * as FileTree from "../FileTree.ts"
import * as ServerSource from "./ServerSource.ts"
import * as SiteLinks from "./SiteLinks.ts"

const list = (cwd: string, glob: string): ReadonlyArray<string> =>
  Fs.globSync(glob, { cwd, exclude: (path) => Path.basename(path) === "node_modules" })
    .filter((path) => FileTree.isFile(Path.join(cwd, path))).map((path) => path.replaceAll(Path.sep, "/"))

export const modulesIn = (project: string): ReadonlyArray<string> => list(project, "api/**/*.{js,mjs,cjs,ts}")

/** Matches the exports that Vercel calls. */
const handlerExport =
  /\bdefault\b|\bmodule\.exports\b|\bexport\s*\*|\bexports?\b.*\b(?:fetch\s*[(=]|[A-Z]{3,7}\b)|\bexport\s*\{/

/** A page may load a function's response as a script, so server code counts even then. */
export const holdsFunctions = (project: string): boolean => {
  const modules = modulesIn(project)
  if (modules.length === 0 || !FileTree.isFile(Path.join(project, "index.html"))) return modules.length > 0

  const read = (path: string): string => TextFile.decodeLossy(FileTree.read(Path.join(project, path)))
  const { executed } = SiteLinks.find({ paths: new Set(list(project, "**/*.{html,htm,js,mjs}")), read })
  return modules.some((path) => {
    const text = read(path)
    if (ServerSource.isServerScript(text, path)) return true
    const isCallable = handlerExport.test(text) && ServerSource.hasExports(text, path)
    return isCallable && (!executed.has(path) || /\bprocess\.env\.(?!NODE_ENV)/.test(text))
  })
}
