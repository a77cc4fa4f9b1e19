/** Supplies the values of secrets in `shoal dev`. */
import * as Effect from "effect/Effect"
import * as Record from "effect/Record"
import { join } from "node:path"
import { isFile } from "../../bundler/FileTree.ts"
import * as Secret from "../commands/Secret.ts"
import type { Bundle } from "../deploy/DeployBundle.ts"
import * as EnvFile from "../deploy/EnvFile.ts"
import { Session } from "../Session.ts"

/** Returns the `.dev.vars` of a Worker on workerd, if it has one. */
export const filesOf = ({ directory, worker }: Bundle): ReadonlyArray<string> =>
  worker === undefined ? [] : [join(directory, ".dev.vars")].filter((path) => isFile(path))

/** Reads the variables in that file that are not secrets. As under `wrangler dev`, they override `vars`. */
export const readOverrides = Effect.fnUntraced(function*(bundle: Bundle) {
  const files = yield* Effect.forEach(filesOf(bundle), EnvFile.read)
  const values: Record<string, string> = Object.assign({}, ...files)
  return Record.filter(values, (_, name) => bundle.options.secrets?.[name] === undefined)
})

/** Sets the named secrets from the environment, the current directory's `.env` file, or the `.env` or Wrangler's
 * `.dev.vars` in the function's directory, or its `.env.local`, in that order. Secrets without a value are skipped. */
export const provide = Effect.fnUntraced(function*(server: URL, names: ReadonlyArray<string>, directory: string) {
  if (names.length === 0) return
  const paths = [join(directory, ".dev.vars"), join(directory, ".env"), ".env"].filter((path) => isFile(path))
  const files = yield* Effect.forEach(paths, EnvFile.read)
  const values = new Map([...files, (yield* Session).env].flatMap((each) => Object.entries(each)))

  const localFile = join(directory, ".env.local")
  const local = names.some((name) => !values.has(name)) && isFile(localFile) ? yield* EnvFile.read(localFile) : {}
  for (const name of names) {
    const value = values.get(name) ?? local[name] ?? ""
    if (value !== "") yield* Secret.store(server, { name, value })
  }
})
