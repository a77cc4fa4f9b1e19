/** Lists the public files of a translated site that also holds server code, which a deploy would otherwise ask for. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as FileTree from "../../bundler/FileTree.ts"
import * as Packages from "../../bundler/Packages.ts"
import * as PublicTree from "../../bundler/site/PublicTree.ts"
import * as ServerCheck from "../../bundler/site/ServerCheck.ts"
import * as Publication from "../../contract/Publication.ts"
import { abridge } from "../../os/text/Phrase.ts"
import type { Draft } from "./Draft.ts"
import type * as Inspection from "./Inspection.ts"
import * as ServerCode from "./ServerCode.ts"

const maxNamed = 20

export const add = (draft: Draft, reach: Inspection.Reach): void => {
  const { directory, fields } = draft
  if (fields.static === undefined || draft.isServer || !FileTree.isDirectory(draft.path(fields.static))) return

  const output = Fs.realpathSync(draft.path(fields.static))
  const candidates = PublicTree.make(output, Packages.workspaceOf(directory) ?? directory, {
    directory,
    excluded: draft.excluded.map((path) => draft.path(path)),
    visibility: { root: fields.static, public: fields.public, private: draft.hidden }
  })
  const handlers = ServerCode.handlersOf(draft)
  const holdsCode = output === directory || handlers.some((file) => FileTree.isInside(output, file))
  const imports = holdsCode ? reach(handlers).flatMap(({ data, file }) => [file, ...data]) : []
  const relative = (file: string): string => FileTree.relativeTo(output, file)
  const isTool = (path: string): boolean =>
    handlers.length > 0 && output === directory && Publication.toolFile.test(path)
  const { paths = [], tools = [] } = Object.groupBy(
    PublicTree.sourcesOf(candidates).keys(),
    (path) => isTool(path) ? "tools" : "paths"
  )
  const { doubt } = ServerCheck.review(
    { ...candidates, unlisted: [...candidates.unlisted, ...tools] },
    { paths, isBuilt: !holdsCode, handlers: handlers.map(relative), imports: imports.map(relative) }
  )
  if (doubt === undefined) return

  fields.public = doubt.entries
  const omitted = doubt.omitted.map((path) => Path.posix.join(fields.static ?? "", path))
  const rest = omitted.length === 0 ? "" : `. Add any of these that visitors need: ${abridge(omitted, maxNamed)}`
  draft.note("todo", "function.json", `check the list under "public", because the site holds server code${rest}`)
}
