/** Finds the project, repository, package and directory that a function is deployed from. */
import * as Cache from "effect/Cache"
import * as Effect from "effect/Effect"
import { hash } from "node:crypto"
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as Entry from "../../bundler/Entry.ts"
import * as FileTree from "../../bundler/FileTree.ts"
import * as Packages from "../../bundler/Packages.ts"
import type { Source } from "../../contract/options/Origins.ts"
import * as GitCommit from "../project/GitCommit.ts"
import type { Bundle } from "./DeployBundle.ts"

const maxLength = 300
const maxRepositories = 64

const shorten = (text: string): string => text.slice(-maxLength).toWellFormed()

/** Returns the host and path of a remote, which are the same over SSH and HTTPS. A local path identifies nothing. The
 * user, the password and the query are left out, because each may be a credential. */
export const normalizeRemote = (url: string): string | undefined => {
  const scp = /^(?:[^/]*@)?([^/:@]{2,}):(?!\/\/)([^@]*)$/.exec(url)
  const parsed = URL.parse(scp === null ? url : `ssh://${scp[1]}/${scp[2]}`)
  // An unescaped slash in a password moves the rest of it into the path.
  if (parsed === null || parsed.hostname === "" || /@/.test(parsed.pathname + parsed.search + parsed.hash)) {
    return undefined
  }

  const path = parsed.pathname.replace(/\/+/g, "/").replace(/(?:\.git)?\/?$/, "")
  return shorten(`${parsed.hostname}${path}`.toLowerCase())
}

/** Returns no marks if Git cannot read the repository. A shallow clone of a local repository has none of its own, so it
 * takes those of its origin. */
const readMarks: (root: string, isOrigin?: boolean) => Effect.Effect<Source> = Effect.fnUntraced(
  function*(root: string, isOrigin = false) {
    const [isShallow, url, commit] = yield* Effect.all([
      GitCommit.git(root, "rev-parse", "--is-shallow-repository"),
      GitCommit.git(root, "config", "--get", "remote.origin.url"),
      GitCommit.git(root, "rev-list", "--max-parents=0", "--first-parent", "HEAD", "--")
    ], { concurrency: 3 })
    if (isShallow === undefined) return {}

    const remote = url === undefined ? undefined : normalizeRemote(url)
    if (isShallow === "true" && remote === undefined && url !== undefined && !isOrigin) {
      const origin = Path.resolve(root, url.replace(/^file:\/\//, ""))
      if (FileTree.isDirectory(origin)) return yield* readMarks(origin, true)
    }
    return { ...remote !== undefined && { remote }, ...commit !== undefined && isShallow === "false" && { commit } }
  }
)

/** Returns the directory that holds the file or directory that named the function. It is the same for `api.ts`,
 * `api/index.ts` and `api/dist`. It is above `root` if that named the function. */
const findHolder = (root: string, directory: string, name: string): string => {
  const named = Packages.ancestors(directory).find((at) => FileTree.isInside(root, at) && Entry.nameOf(at) === name)
  return named === undefined ? directory : Path.dirname(named)
}

const findPath = (root: string, directory: string, name: string): string => {
  const holder = findHolder(root, directory, name)
  return FileTree.isInside(root, holder) ? shorten(FileTree.relativeTo(root, holder)) : ""
}

/** Returns a function that asks Git only once about each repository. */
export const makeFinder: Effect.Effect<(bundle: Bundle) => Effect.Effect<Source>> = Effect.map(
  Cache.make({ lookup: (root: string) => readMarks(root), capacity: maxRepositories }),
  (repositories) =>
    Effect.fnUntraced(function*({ name, project, ...bundle }) {
      const directory = Path.resolve(bundle.directory)
      const root = Packages.findUp(directory, ".git")
      const home = Packages.projectOf(directory)
      const { name: packageName } = Packages.manifestOf(home)
      return {
        ...project !== undefined && { project },
        ...root !== undefined && { path: findPath(root, directory, name), ...yield* Cache.get(repositories, root) },
        ...typeof packageName === "string" &&
          { package: shorten(packageName) },
        checkout: hash("sha256", Fs.realpathSync(findHolder(home, directory, name))).slice(0, 16)
      }
    })
)
