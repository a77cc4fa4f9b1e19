/** Applies `public` and `private` in `function.json`, and the project's ignore files, to a published directory. */
import ignore from "ignore"
import { hash } from "node:crypto"
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as Publication from "../../contract/Publication.ts"
import type * as Bundled from "../Bundled.ts"
import { fileError, listPaths } from "../Diagnostic.ts"
import * as FileTree from "../FileTree.ts"
import * as Neighbors from "../Neighbors.ts"
import type { Decision } from "./Decisions.ts"
import * as IgnoreRules from "./IgnoreRules.ts"
import * as ServerConfig from "./ServerConfig.ts"
import * as SettingsHint from "./SettingsHint.ts"

export interface Options extends Bundled.Options {
  /** The project that builds the published directory. */
  readonly owner?: string
}

/** Paths are relative to the published directory. */
export interface Visibility {
  /** Returns whether the lists leave out a path, and adds it to `omitted` if so. */
  readonly omits: (path: string, isDirectory: boolean) => boolean
  readonly omitted: ReadonlyArray<Decision>
  /** Whether `public` has the exact path, or `files` has it or its directory. That overrides any other evidence. */
  readonly isNamed: (path: string) => boolean
  readonly hasList: boolean
  /** Whether `private` matches a file, given its absolute path. */
  readonly isPrivate: (file: string) => boolean
  /** Returns the rule for `private` that would match such a file. */
  readonly ruleFor: (file: string) => string
  /** See `Publication.rules`. */
  readonly rules: ReadonlyArray<string>
  /** The published directory as the lists spell it. It is empty, or ends with a slash. */
  readonly base: string
  /** Names the `function.json` that takes a suggested setting. */
  readonly destination: string
  /** Returns warnings. Throws if a misspelled rule would leave one of the paths public. */
  readonly check: (published: ReadonlyArray<string>) => ReadonlyArray<string>
}

export const isInternal = (path: string): boolean =>
  /^(?:\.(?!well-known$)|node_modules$|function\.json$)/.test(Path.basename(path))

/** Wildcards do not match a leading dot. */
const undotted = (path: string): string => path.replaceAll(".well-known", "\u00b7well-known")

/** Whether a glob under `public` matches a file, or anything in a directory, whose path ends with a slash. */
export const matches = (glob: string, path: string): boolean => {
  const start = glob.replace(/[*?[{(!+@].*/s, "")
  return path.endsWith("/")
    ? start.startsWith(path) || (start !== glob && path.startsWith(start))
    : path === glob || (path.startsWith(start) && Path.posix.matchesGlob(undotted(path), undotted(glob)))
}

/** Lists the rules that match nothing as lines of `.gitignore`, but would match a public file as a shell's glob, as a
 * Windows path, or from the published directory. */
const findMisspelled = (
  rules: ReadonlyArray<string>,
  { directory, paths, root }: {
    readonly directory: string
    readonly root: string
    readonly paths: ReadonlyArray<string>
  }
): ReadonlyArray<string> => {
  const visible = new Set(paths.flatMap(Publication.ancestorsOf).map((path) => Path.join(root, path)))
  return rules.filter((rule) => /^(?![!#]).*(?:[{\\]|\/.)/.test(rule)).filter((rule) => {
    const path = rule.trim().replaceAll("\\", "/")
    const glob = Path.posix.join(/\/./.test(path) ? "." : "**", path)
    const found = [...new Set([directory, root])].flatMap((cwd) =>
      Fs.globSync(glob, { cwd, exclude: isInternal }).map((each) => Path.join(cwd, each))
    )
    const strict = ignore({ allowRelativePaths: true }).add(rule)
    return found.some((each) => visible.has(each)) &&
      !found.some((each) =>
        strict.ignores(FileTree.relativeTo(directory, each) + (FileTree.isDirectory(each) ? "/" : ""))
      )
  })
}

const describeOmitted = (output: string, omitted: ReadonlyArray<Decision>): ReadonlyArray<string> => {
  const remedies = new Map([
    ["unlisted", `add it to "public"`],
    ["private", `remove its rule from "private"`],
    ["ignored", `list it under "files"`]
  ])
  return [...remedies].flatMap(([rule, remedy]) =>
    [...Map.groupBy(omitted.filter((each) => each.rule === rule), ({ because }) => because)].map(([by, group]) => {
      const names = listPaths(group.map(({ path }) => Path.join(output, path)), Publication.maxListed)
      const cause = by === undefined ? "" : `, because ${by} ignores them`
      return `these files are not public${cause}: ${names}. To publish one, ${remedy} in function.json`
    })
  )
}

/** Identifies the rules of `function.json` that withhold files. The order of `private` matters only with exceptions. */
const rulesOf = ({ directory = "", excluded = [], visibility }: Options): ReadonlyArray<string> => {
  const lines = visibility?.private ?? []
  return [
    ...visibility?.public === undefined ? [] : [`public ${visibility.public.toSorted().join("\n")}`],
    ...lines.some((line) => line.startsWith("!")) ? [lines.join("\n")] : lines,
    ...excluded.map((path) => `!${FileTree.relativeTo(directory, path)}`)
  ].map((rule) => hash("sha256", rule).slice(0, 16))
}

export const make = (output: string, options: Options): Visibility => {
  const { directory: deployed = output, files = [], owner = deployed, visibility } = options
  // Existing lists are relative to the deployed directory, so a suggestion must be too.
  const { destination, home: directory } = SettingsHint.make({
    directory: deployed,
    owner: visibility === undefined ? owner : deployed
  })
  const globs = visibility?.public?.map((glob) => Path.posix.join(".", glob).normalize())
  const lines = visibility?.private?.map((line) => line.normalize().replace(/^\.\//, "/")) ?? []
  const rules = ignore().add(lines)
  // The lists spell the directory as `function.json` does, even if it is a symlink.
  const declared = Path.resolve(directory, visibility?.root ?? ".")
  const root = Path.join(declared, Path.relative(Fs.realpathSync(declared), output))
  const nameOf = (path: string): string => FileTree.relativeTo(directory, Path.join(root, path)).normalize()

  const innerOf = (name: string): string => name.replace(/^(?:\.{0,2}\/)+/, "")
  const testRules = (file: string) => {
    const name = nameOf(FileTree.relativeTo(output, file)) + (FileTree.isDirectory(file) ? "/" : "")
    const inner = innerOf(name)
    return inner === "" ? { ignored: false, unignored: false } : rules.test(inner)
  }
  /** Lists the files in the directory that a symlink or a compressed copy stands for. */
  const originalsOf = (file: string): ReadonlyArray<string> =>
    [...new Set([file, file.replace(/(?<=\w)\.(?:gz|br|zst)$/, "")])].filter((each) => Fs.existsSync(each))
      .map((each) => Fs.realpathSync.native(each))
      .filter((real) => real !== file && real !== output && FileTree.isInside(output, real))
  /** A symlink or a compressed copy is as private as its original, unless a rule makes an exception for it. */
  const isPrivate = (file: string): boolean => {
    const { ignored, unignored } = testRules(file)
    return ignored || (!unignored && originalsOf(file).some((real) => testRules(real).ignored))
  }

  const functions = new Set(
    Neighbors.below(output, deployed, options.neighbors).map((path) => FileTree.relativeTo(output, path))
  )
  const isOthers = (path: string): boolean =>
    functions.size > 0 && Publication.ancestorsOf(path).some((each) => functions.has(each)) &&
    globs?.some((glob) => `${glob}/`.startsWith(`${nameOf(path)}/`)) !== true

  const listed = files.flatMap((each) => Fs.existsSync(each) ? each : Fs.globSync(each))
    .filter((each) => each !== output && FileTree.isInside(output, each))
    .map((each) => FileTree.relativeTo(output, each))
  const isNamed = (path: string): boolean =>
    globs?.includes(nameOf(path)) === true || listed.some((each) => `${path}/`.startsWith(`${each}/`))

  const findIgnored = IgnoreRules.make(output)
  /** A glob such as `**` is not meant for ignored files, but one that starts in an ignored directory is. */
  const whoIgnores = (path: string, name: string): string | undefined => {
    const match = findIgnored(path)
    if (match === undefined || isNamed(path) || listed.some((each) => each.startsWith(`${path}/`))) return undefined
    const isAskedFor = globs?.some((glob) => glob.startsWith(`${nameOf(match.root)}/`) && matches(glob, name))
    return isAskedFor === true ? undefined : match.by
  }

  const decide = (path: string, isDirectory: boolean): Decision | undefined => {
    if (isOthers(path)) return { path, rule: "server" }
    if (lines.length > 0 && isPrivate(Path.join(output, path))) return { path, rule: "private" }
    if (/^_(?:redirects|headers)$/.test(path)) return undefined

    const name = nameOf(path) + (isDirectory ? "/" : "")
    if (globs?.some((glob) => matches(glob, name)) === false) return { path, rule: "unlisted" }
    if (ServerConfig.fileName.test(path) && !isNamed(path)) return { path, rule: "tool" }
    const because = whoIgnores(path, name) ?? originalsOf(Path.join(output, path)).values()
      .map((real) => FileTree.relativeTo(output, real))
      .map((real) => isNamed(path) ? undefined : whoIgnores(real, nameOf(real) + (isDirectory ? "/" : "")))
      .find((by) => by !== undefined)
    return because === undefined ? undefined : { path, rule: "ignored", because }
  }
  const omitted: Array<Decision> = []
  const omits = (path: string, isDirectory: boolean): boolean => {
    const decision = decide(path, isDirectory)
    if (decision !== undefined) omitted.push(decision)
    return decision !== undefined
  }

  const check = (paths: ReadonlyArray<string>): ReadonlyArray<string> => {
    const misspelled = findMisspelled(lines, { directory, root, paths })
    if (misspelled.length > 0) {
      throw fileError(
        Path.join(directory, "function.json"),
        `has rules under "private" that match nothing, so their files would be public: ${misspelled.join(", ")}. ` +
          `Write each path relative to function.json, with forward slashes and without braces, or remove the rule`
      )
    }

    const unused = globs?.filter((glob) => !paths.some((path) => matches(glob, nameOf(path)))) ?? []
    const notice = `no public file matches ${unused.join(", ")} under "public". ` +
      `Write each path relative to function.json, and a directory as DIRECTORY/**`
    return [...describeOmitted(output, omitted), ...unused.length === 0 ? [] : [notice]]
  }

  const base = nameOf("") && `${nameOf("")}/`
  return {
    omits,
    omitted,
    base,
    destination,
    check,
    isNamed,
    hasList: globs !== undefined,
    isPrivate,
    ruleFor: (file) => Publication.ruleFor(innerOf(nameOf(FileTree.relativeTo(output, file)))),
    rules: rulesOf(options)
  }
}
