/** Finds the files of a published directory that Git or a hosting platform ignores.
 *
 * A rule that ignores the whole directory marks it as a build, and says nothing about its files. Git's other rules still
 * apply there. */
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

/** Stands for the files that any build writes. A rule such as `*.js` matches them because they are generated. */
const builtFiles = ["", ".html", ".css", ".js", ".mjs", ".wasm"].map((extension) => `any-file${extension}`)

/** Applies the rules that single out some files of a build, such as `*.sql`. Git itself does not look that far. */
const fromBuild = (output: string): Test => {
  const find = GitIgnore.make(".gitignore", undefined, builtFiles.map((name) => Path.join(output, name)))
  return (path) => {
    const root = find(Path.join(output, path), output)
    return root && FileTree.relativeTo(output, root)
  }
}

/** The `.gitignore` files are read too, because a copy of a project has no repository, and Git skips one in UTF-16. */
const fromGit = (output: string): Test => {
  const isBuild = ignoresAll(GitIgnore.make(), output)
  const findInBuild = isBuild ? fromBuild(output) : undefined
  const ignored = new Set(isBuild ? [] : Git.listIgnored(output))
  const tracked = new Set(Git.listTracked(output)?.flatMap(Publication.ancestorsOf))
  const findByRule = fromFiles(output, ".gitignore")
  return (path) =>
    tracked.has(path.normalize())
      ? undefined
      : Publication.ancestorsOf(path).find((each) => ignored.has(each.normalize())) ?? findByRule(path) ??
        findInBuild?.(path)
}

/** Returns a test for the paths in `output`. */
export const make = (output: string): (path: string) => Match | undefined => {
  const tests = new Map<string, Test>([
    [git, fromGit(output)],
    ...platformFiles.map((name) => [name, fromFiles(output, name)] as const)
  ])
  const isIgnoredOnFirebase = FirebaseIgnore.make(output)
  tests.set(FirebaseIgnore.fileName, (path) => Publication.ancestorsOf(path).find(isIgnoredOnFirebase))
  tests.set("Jekyll", (path) => Publication.ancestorsOf(path).find((each) => Path.basename(each) === "_drafts"))
  return (path) => {
    for (const [by, test] of tests) {
      const root = test(path)
      if (root !== undefined) return { by, root }
    }
    return undefined
  }
}
