/** Finds the files of a published directory that Git or a hosting platform ignores.
 *
 * Rules that ignore the whole directory mark it as a build, and say nothing about its files. */
import * as Path from "node:path"
import * as Publication from "../../contract/Publication.ts"
import * as FileTree from "../FileTree.ts"
import * as Git from "../Git.ts"
import * as GitIgnore from "../GitIgnore.ts"
import * as FirebaseIgnore from "./FirebaseIgnore.ts"

export const git = "Git"

const platformFiles = [".vercelignore", ".nowignore", ".assetsignore", ".netlifyignore", ".surgeignore", ".cfignore"]

export interface Match {
  /** `git`, or the name of a platform's file. */
  readonly by: string
  /** The outermost ignored path that is or contains the file. */
  readonly root: string
}

type Test = (path: string) => string | undefined

type Finder = ReturnType<typeof GitIgnore.make>

/** An allowlist also ignores any name, but not the home page. */
const ignoresAll = (find: Finder, output: string): boolean =>
  ["index.html", "any-file"].every((name) => find(Path.join(output, name)) !== undefined)

/** If the rules above `output` ignore all of it, those inside it still apply. */
const fromFiles = (output: string, name: string): Test => {
  const find = [GitIgnore.make(name), GitIgnore.make(name, output)].find((each) => !ignoresAll(each, output))
  return (path) => {
    const root = find?.(Path.join(output, path))
    return root && FileTree.relativeTo(output, root)
  }
}

/** The `.gitignore` files are read too, because a copy of a project has no repository, and Git skips one in UTF-16. */
const fromGit = (output: string): Test => {
  const ignored = new Set(ignoresAll(GitIgnore.make(), output) ? [] : Git.listIgnored(output))
  const tracked = new Set(Git.listTracked(output)?.flatMap(Publication.ancestorsOf))
  const findByRule = fromFiles(output, ".gitignore")
  return (path) =>
    tracked.has(path.normalize())
      ? undefined
      : Publication.ancestorsOf(path).find((each) => ignored.has(each.normalize())) ?? findByRule(path)
}

/** Returns a test for the paths in `output`. */
export const make = (output: string): (path: string) => Match | undefined => {
  const tests = new Map<string, Test>([
    [git, fromGit(output)],
    ...platformFiles.map((name) => [name, fromFiles(output, name)] as const)
  ])
  const isIgnoredOnFirebase = FirebaseIgnore.make(output)
  tests.set(FirebaseIgnore.fileName, (path) => Publication.ancestorsOf(path).find(isIgnoredOnFirebase))
  return (path) => {
    for (const [by, test] of tests) {
      const root = test(path)
      if (root !== undefined) return { by, root }
    }
    return undefined
  }
}
