/** Applies `public` and `private` in `function.json` to a published directory, for every runtime. */
import ignore from "ignore"
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as Publication from "../../contract/Publication.ts"
import type { Options } from "../Bundled.ts"
import { fileError, listPaths } from "../Diagnostic.ts"
import * as FileTree from "../FileTree.ts"
import * as Neighbors from "../Neighbors.ts"
import type { Decision } from "./Decisions.ts"

/** Paths are relative to the published directory. */
export interface Visibility {
  /** Returns whether the lists leave out a path, and adds it to `omitted` if so. */
  readonly omits: (path: string, isDirectory: boolean) => boolean
  readonly omitted: ReadonlyArray<Decision>
  /** Whether `public` has the exact name of a path, which overrides the detection of server code. */
  readonly isNamed: (path: string) => boolean
  /** The published directory as the lists spell it. It is empty, or ends with a slash. */
  readonly base: string
  /** Returns warnings. Throws if a misspelled rule would leave one of the paths public. */
  readonly check: (published: ReadonlyArray<string>) => ReadonlyArray<string>
}

export const isInternal = (path: string): boolean =>
  /^(?:\.(?!well-known$)|node_modules$|function\.json$)/.test(Path.basename(path))

/** Wildcards do not match a leading dot. */
const undotted = (path: string): string => path.replaceAll(".well-known", "\u00b7well-known")

const matches = (glob: string, path: string): boolean => {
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

const describeOmitted = (output: string, omitted: ReadonlyArray<Decision>): ReadonlyArray<string> =>
  Object.entries({ unlisted: `add it to "public"`, private: `remove its rule from "private"` }).flatMap(
    ([rule, remedy]) => {
      const paths = omitted.filter((each) => each.rule === rule).map(({ path }) => Path.join(output, path))
      const names = listPaths(paths, Publication.maxListed)
      return paths.length === 0
        ? []
        : `these files are not public: ${names}. To publish one, ${remedy} in function.json`
    }
  )

export const make = (output: string, options: Options): Visibility => {
  const { directory = output, visibility } = options
  const globs = visibility?.public?.map((glob) => Path.posix.join(".", glob).normalize())
  const lines = visibility?.private?.map((line) => line.normalize().replace(/^\.\//, "/")) ?? []
  const rules = ignore().add(lines)
  // The lists spell the directory as `function.json` does, even if it is a symlink.
  const declared = Path.resolve(directory, visibility?.root ?? ".")
  const root = Path.join(declared, Path.relative(Fs.realpathSync(declared), output))
  const nameOf = (path: string): string => FileTree.relativeTo(directory, Path.join(root, path)).normalize()

  const testRules = (file: string) => {
    const name = nameOf(FileTree.relativeTo(output, file)) + (FileTree.isDirectory(file) ? "/" : "")
    const inner = name.replace(/^(?:\.{0,2}\/)+/, "")
    return inner === "" ? { ignored: false, unignored: false } : rules.test(inner)
  }
  /** A symlink or a compressed copy is as private as its original, unless a rule makes an exception for it. */
  const isPrivate = (file: string): boolean => {
    const { ignored, unignored } = testRules(file)
    if (ignored || unignored) return ignored
    return [...new Set([file, file.replace(/(?<=\w)\.(?:gz|br|zst)$/, "")])].filter((each) => Fs.existsSync(each))
      .map((each) => Fs.realpathSync.native(each))
      .some((real) => real !== file && FileTree.isInside(output, real) && testRules(real).ignored)
  }

  const functions = new Set(
    Neighbors.below(output, directory, options.neighbors).map((path) => FileTree.relativeTo(output, path))
  )
  const isOthers = (path: string): boolean =>
    functions.size > 0 && Publication.ancestorsOf(path).some((each) => functions.has(each)) &&
    globs?.some((glob) => `${glob}/`.startsWith(`${nameOf(path)}/`)) !== true

  const omitted: Array<Decision> = []
  const omits = (path: string, isDirectory: boolean): boolean => {
    if (isOthers(path)) {
      omitted.push({ path, rule: "server" })
      return true
    }

    if ((globs ?? visibility?.private) === undefined) return false
    const name = nameOf(path) + (isDirectory ? "/" : "")
    const isListed = /^_(?:redirects|headers)$/.test(path) || globs?.some((glob) => matches(glob, name)) !== false
    const isHidden = isPrivate(Path.join(output, path))
    if (isListed && !isHidden) return false
    omitted.push({ path, rule: isHidden ? "private" : "unlisted" })
    return true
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
  return { omits, omitted, base, check, isNamed: (path) => globs?.includes(nameOf(path)) === true }
}
