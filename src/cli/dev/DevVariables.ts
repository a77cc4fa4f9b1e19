/** Supplies a function's variables and secrets in `shoal dev`.
 *
 * Local files override the declared values. A file that some `envFile` names is not local: it holds the values of
 * production or of an environment. */
import * as Effect from "effect/Effect"
import { realpathSync } from "node:fs"
import { join, resolve as resolvePath } from "node:path"
import { displayPath } from "../../bundler/Diagnostic.ts"
import { isFile } from "../../bundler/FileTree.ts"
import * as Project from "../../platform/declaration/Project.ts"
import type { Bundle } from "../deploy/DeployBundle.ts"
import * as EnvFile from "../deploy/EnvFile.ts"
import type { CommandError } from "../Failure.ts"
import { Session } from "../Session.ts"
import type { VariableReport } from "./VariableReport.ts"

export interface Resolved extends VariableReport {
  /** The values that override the declared ones. */
  readonly env: Readonly<Record<string, string>>
  /** By the secret's name. */
  readonly secrets: Readonly<Record<string, string>>
}

interface Source {
  readonly label: string
  readonly values: Readonly<Record<string, string | undefined>>
}

/** Lists the files that may hold local values, in order of precedence. They need not exist. As in a deploy, an
 * environment does not get `.env`, which may be production's. */
export const filesOf = (
  { directory, options, settings: { foreignFiles = [] }, worker }: Bundle
): ReadonlyArray<string> => {
  const folders = [".", directory, Project.locate(directory) ?? "."]
  const names = options.environment === undefined ? [".env.local", ".env"] : [".env.local"]
  const dotenv = names.flatMap((name) => folders.map((folder) => join(folder, name)))
  const wrangler = join(directory, ".dev.vars")
  const all = worker === undefined ? [...dotenv, wrangler] : [wrangler, ...dotenv]
  return [...new Set(all.map((file) => resolvePath(file)))]
    .filter((file) => !isFile(file) || !foreignFiles.includes(realpathSync(file)))
}

const read = (file: string): Effect.Effect<Source, CommandError> =>
  Effect.map(EnvFile.read(displayPath(file)), (values) => ({ label: displayPath(file), values }))

const namesIn = (sources: ReadonlyArray<Source>): ReadonlyArray<string> =>
  sources.flatMap(({ values }) => Object.keys(values))

export const resolve = Effect.fnUntraced(function*(bundle: Bundle): Effect.fn.Return<Resolved, CommandError, Session> {
  const { options: { kv = {}, secrets: references = {} }, settings: { env: declared, skippedFiles = [] }, worker } =
    bundle
  const isNeeded = Object.keys({ ...declared, ...references }).length + skippedFiles.length > 0 || worker !== undefined
  const files = yield* Effect.forEach(isNeeded ? filesOf(bundle).filter(isFile) : [], read)
  const skipped = yield* Effect.forEach(skippedFiles.filter(isFile), read)

  // Local files stand in for an env file, which this computer may not have. Wrangler applies all of `.dev.vars`.
  const whole = files.filter(({ label }) => skippedFiles.length > 0 || (worker && label.endsWith(".dev.vars")))
  const names = new Set([...Object.keys(declared), ...worker?.vars ?? [], ...namesIn(skipped), ...namesIn(whole)])
  const plain = [...names].filter((name) => !Object.hasOwn({ ...kv, ...references }, name)).map((name) => {
    const found = files.find(({ values }) => Object.hasOwn(values, name))
    const isDeclared = Object.hasOwn(declared, name) || worker?.vars.includes(name) === true
    return { name, value: found?.values[name], source: found?.label ?? (isDeclared ? "its settings" : null) }
  })

  const withShell = [{ label: "the shell", values: (yield* Session).env }, ...files]
  const secret = Object.entries(references).map(([name, key]) => {
    const found = withShell.find(({ values }) => Object.hasOwn(values, key) && values[key])
    return { name: found === undefined ? key : name, key, value: found?.values[key], source: found?.label ?? null }
  })

  return {
    env: Object.fromEntries(plain.flatMap(({ name, value }) => value === undefined ? [] : [[name, value]])),
    secrets: Object.fromEntries(secret.flatMap(({ key, value }) => value === undefined ? [] : [[key, value]])),
    variables: [...plain, ...secret].map(({ name, source }) => ({ name, source })),
    skipped: skipped.map(({ label }) => label)
  }
})
