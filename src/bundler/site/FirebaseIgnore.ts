/** Reads the files that `firebase.json` keeps from Firebase Hosting, by ignoring or redirecting them. */
import * as Schema from "effect/Schema"
import ignore from "ignore"
import * as Path from "node:path"
import * as TextFile from "../../os/text/TextFile.ts"
import * as ConfigText from "../ConfigText.ts"
import * as FileTree from "../FileTree.ts"
import * as Packages from "../Packages.ts"
import * as ForcedRules from "./ForcedRules.ts"

export const fileName = "firebase.json"

const isSettings = Schema.is(Schema.Struct({ hosting: Schema.Unknown }))
const isSite = Schema.is(Schema.Struct({ public: Schema.String, ignore: Schema.Array(Schema.String) }))

const Text = Schema.optionalKey(Schema.String)
const Redirect = Schema.Struct({ source: Text, glob: Text, regex: Text, destination: Text })
const hasRedirects = Schema.is(Schema.Struct({ public: Text, redirects: Schema.Array(Redirect) }))

const read = (output: string) => {
  const project = Packages.findUp(output, fileName, ".git") ?? output
  const file = Path.join(project, fileName)
  const settings = FileTree.isFile(file) ? ConfigText.parse(file, TextFile.decodeLossy(FileTree.read(file))) : undefined
  return { file, project, sites: isSettings(settings) ? [settings.hosting].flat() : [] }
}

/** Returns the settings file if one of its redirects hides any of the `paths` in `output`. Its rewrites never do. */
export const findRedirects = (output: string, paths: ReadonlyArray<string>): ReadonlyArray<string> => {
  const { file, project, sites } = read(output)
  const hidesAny = sites.filter(hasRedirects).some(({ public: directory = output, redirects }) => {
    const root = Path.resolve(project, directory)
    const served = paths.map((path) => Path.join(output, path)).filter((each) => FileTree.isInside(root, each))
    const rules = redirects.map(({ destination, glob = "**", regex, source = glob }) => ({
      source: regex === undefined ? ForcedRules.fromGlob(source) : ForcedRules.fromRegExp(regex),
      target: destination
    }))
    return ForcedRules.findHidden(rules, served.map((each) => FileTree.relativeTo(root, each))).size > 0
  })
  return hidesAny ? [file] : []
}

/** Returns a test for the paths in `output`. Throws if the file cannot be parsed. */
export const make = (output: string): (path: string) => boolean => {
  const { project, sites } = read(output)
  const globs = sites.filter(isSite)
    .filter((site) => Path.resolve(project, site.public) === output).flatMap((site) => site.ignore)
  // Unlike a line of `.gitignore`, a glob always starts at the root.
  const rules = ignore({ allowRelativePaths: true }).add(globs.map((glob) => Path.posix.join("/", glob)))
  return (path) => globs.length > 0 && !path.startsWith(".well-known") && rules.ignores(path)
}
