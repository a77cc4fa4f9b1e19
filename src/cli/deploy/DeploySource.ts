/** Finds the project, repository and package that a function is deployed from. */
import * as Cache from "effect/Cache"
import * as Effect from "effect/Effect"
import { hash } from "node:crypto"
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

/** Returns no marks if Git cannot read the repository. */
const readMarks = Effect.fnUntraced(function*(root: string): Effect.fn.Return<Source> {
  const [isShallow, url, commit] = yield* Effect.all([
    GitCommit.git(root, "rev-parse", "--is-shallow-repository"),
    GitCommit.git(root, "config", "--get", "remote.origin.url"),
    GitCommit.git(root, "rev-list", "--max-parents=0", "--first-parent", "HEAD", "--")
  ], { concurrency: 3 })
  if (isShallow === undefined) return {}

  const remote = url === undefined ? undefined : normalizeRemote(url)
  if (remote === undefined && commit === undefined) return { checkout: hash("sha256", root).slice(0, 16) }
  return { ...remote !== undefined && { remote }, ...commit !== undefined && isShallow === "false" && { commit } }
})

/** Returns the directory that holds the file or directory that named the function. It is the same for `api.ts`,
 * `api/index.ts` and `api/dist`. */
const findPath = (root: string, directory: string, name: string): string => {
  const named = Packages.ancestors(directory).find((at) => FileTree.isInside(root, at) && Entry.nameOf(at) === name)
  if (named === root) return ""
  return shorten(Path.relative(root, named === undefined ? directory : Path.dirname(named)).replaceAll(Path.sep, "/"))
}

/** Returns a function that asks Git only once about each repository. */
export const makeFinder: Effect.Effect<(bundle: Bundle) => Effect.Effect<Source>> = Effect.map(
  Cache.make({ lookup: readMarks, capacity: maxRepositories }),
  (repositories) =>
    Effect.fnUntraced(function*({ name, project, ...bundle }) {
      const directory = Path.resolve(bundle.directory)
      const root = Packages.findUp(directory, ".git")
      const { name: packageName } = Packages.manifestOf(Packages.projectOf(directory))
      return {
        ...project !== undefined && { project },
        ...root !== undefined && { path: findPath(root, directory, name), ...yield* Cache.get(repositories, root) },
        ...typeof packageName === "string" && { package: shorten(packageName) }
      }
    })
)
