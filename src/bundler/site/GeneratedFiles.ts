/** Stops a deploy that would withhold a file which Git ignores, but visitors need, such as a generated `bundle.js`. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as Publication from "../../contract/Publication.ts"
import { fileError, listPaths } from "../Diagnostic.ts"
import * as FileTree from "../FileTree.ts"
import * as IgnoreRules from "./IgnoreRules.ts"
import * as PublicTree from "./PublicTree.ts"
import * as SiteLinks from "./SiteLinks.ts"

export interface Content {
  /** The files that would be published. */
  readonly paths: ReadonlyArray<string>
  /** Whether the function renders pages of its own, whose links a deploy cannot see. */
  readonly hasCode: boolean
}

const browserCode = /\.(?:m?js|css|wasm)$/

const holdsBrowserCode = (path: string): boolean =>
  FileTree.isDirectory(path)
    ? Fs.readdirSync(path, { recursive: true, encoding: "utf8" }).some((each) => browserCode.test(each))
    : browserCode.test(path)

export const check = (
  { base, destination, omitted, output }: Pick<PublicTree.PublicTree, "base" | "destination" | "omitted" | "output">,
  { hasCode, paths }: Content
): void => {
  const ignored = omitted.filter(({ because }) => because === IgnoreRules.git).map(({ path }) => path)
  if (ignored.length === 0) return

  const { directories, named } = SiteLinks.find(PublicTree.filesOf(output, paths))
  const linked = new Set(
    ["index", ...named, ...directories].flatMap((path) => [...Publication.ancestorsOf(path), `${path}.html`])
  )
  const needed = ignored.filter((path) => linked.has(path) || (hasCode && holdsBrowserCode(Path.join(output, path))))
  if (needed.length === 0) return

  const names = needed.slice(0, Publication.maxListed).map((path) => base + path)
  throw fileError(
    output,
    [
      `has files that Git ignores, but that its pages may load: ` +
      `${listPaths(needed.map((path) => Path.join(output, path)))}. Add one of these to ${destination}:`,
      `  "files": ${JSON.stringify(names)}  to publish them`,
      `  "private": ${JSON.stringify(names.map(Publication.ruleFor))}  to withhold them`
    ].join("\n")
  )
}
