/** Reads the files that `firebase.json` keeps from Firebase Hosting. */
import * as Schema from "effect/Schema"
import ignore from "ignore"
import * as Path from "node:path"
import * as TextFile from "../../os/text/TextFile.ts"
import * as ConfigText from "../ConfigText.ts"
import * as FileTree from "../FileTree.ts"
import * as Packages from "../Packages.ts"

export const fileName = "firebase.json"

const isSettings = Schema.is(Schema.Struct({ hosting: Schema.Unknown }))
const isSite = Schema.is(Schema.Struct({ public: Schema.String, ignore: Schema.Array(Schema.String) }))

/** Returns a test for the paths in `output`. Throws if the file cannot be parsed. */
export const make = (output: string): (path: string) => boolean => {
  const project = Packages.findUp(output, fileName, ".git") ?? output
  const file = Path.join(project, fileName)
  const settings = FileTree.isFile(file) ? ConfigText.parse(file, TextFile.decodeLossy(FileTree.read(file))) : undefined
  const globs = (isSettings(settings) ? [settings.hosting].flat() : []).filter(isSite)
    .filter((site) => Path.resolve(project, site.public) === output).flatMap((site) => site.ignore)
  // Unlike a line of `.gitignore`, a glob always starts at the root.
  const rules = ignore({ allowRelativePaths: true }).add(globs.map((glob) => Path.posix.join("/", glob)))
  return (path) => globs.length > 0 && !path.startsWith(".well-known") && rules.ignores(path)
}
