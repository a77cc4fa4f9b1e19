/** Decides whether `shoal deploy` refers to a project, and checks that its flags apply. */
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import { existsSync } from "node:fs"
import * as DurationText from "../../os/text/DurationText.ts"
import * as ProjectSchemas from "../../platform/api/ProjectSchemas.ts"
import * as Project from "../../platform/declaration/Project.ts"
import * as DeployReport from "../deploy/DeployReport.ts"
import { usage, type UsageError } from "../Failure.ts"
import { flagName } from "../options/DeployOption.ts"
import type * as Deploy from "./Deploy.ts"

export interface Flags extends Deploy.DeployFlags {
  readonly preview: string | undefined
  readonly expires: string | undefined
  readonly rebuild: boolean
  readonly prune: boolean
  readonly takeOver: boolean
  readonly startEmpty: boolean
}

const projectFlags: ReadonlyArray<string> = ["preview", "expires", "prune", "rebuild"]
/** Any other flag sets something that belongs in the project's files, or applies to only one function. */
const sharedFlags: ReadonlyArray<string> = [
  "paths server context key keyFile json dryRun environment env envFile",
  "acceptRoute startScript keep replace takeOver markApplied runMigrations skipSnapshot startEmpty"
].flatMap((names) => names.split(" "))

const givenIn = (flags: Flags): ReadonlyArray<string> =>
  Object.entries(flags).filter(([, value]) => value !== false && [value ?? []].flat().length > 0).map(([name]) => name)

const checkMembers = Effect.fnUntraced(function*(paths: ReadonlyArray<string>) {
  // The deploy itself reports an invalid declaration.
  const found = yield* Effect.forEach(paths, (path) => Effect.orElseSucceed(Project.findMember(path), () => undefined))
  if (found.every((member) => member === undefined)) return
  yield* DeployReport.warn(
    "this deploy makes no revision, so undo it with `shoal rollback NAME`. A new function joins the project, " +
      "and can be pruned, only after a deploy of the whole project"
  )
})

/** Returns the project's directory, or the paths of separate functions. */
export const select = Effect.fnUntraced(function*(flags: Flags) {
  if (flags.keep === true && flags.replace === true) return yield* usage("--keep and --replace cannot be combined")

  const paths = Project.orWorkingDirectory(flags.paths)
  const directory = paths.find((path) => path !== "" && Project.isAt(path))
  if (directory === undefined) {
    if (flags.paths.length === 0 && existsSync(Project.fileName)) {
      return yield* usage(
        `${Project.fileName} needs a "name" and a list of "functions". To deploy without it, pass a PATH`
      )
    }
    if (paths.length === 0) {
      return yield* usage(
        `argument PATH is missing for "shoal deploy", and this directory has no function.json or ${Project.fileName}`
      )
    }
    yield* checkMembers(paths)
    const flag = givenIn(flags).find((name) => projectFlags.includes(name))
    return flag === undefined
      ? { _tag: "Functions", paths } as const
      : yield* usage(`--${flagName(flag)} needs a project: deploy the directory of a ${Project.fileName}`)
  }

  if (paths.length > 1) return yield* usage(`${directory} is a project, so deploy it without other paths`)
  const flag = givenIn(flags).find((name) => !projectFlags.includes(name) && !sharedFlags.includes(name))
  if (flag === undefined) return { _tag: "Project", directory } as const
  const option = flagName(flag)
  return yield* usage(
    `--${option} does not apply to a whole project: use "defaults" in ${Project.fileName}, ` +
      `or deploy one function's directory`
  )
})

export const parseLifetime = ({ expires, preview }: Flags): Effect.Effect<number | null | undefined, UsageError> => {
  if (expires === undefined) return Effect.undefined
  if (preview === undefined) return Effect.fail(usage("--expires applies only to a preview: add --preview NAME"))
  if (expires === "never") return Effect.succeed(null)

  const ms = Option.getOrElse(Option.map(DurationText.parse(expires), Duration.toMillis), () => 0)
  return ms >= 1000 && ms <= ProjectSchemas.maxLifetimeMs
    ? Effect.succeed(Math.round(ms))
    : Effect.fail(usage(`--expires: expected a duration from 1s to 365d, such as 7d, or "never"`))
}

/** Two databases may have a migration of the same name, so an answer about one must not reach the other. */
export const checkMigrations = ({ functions }: Project.Project, flags: Flags): Effect.Effect<void, UsageError> => {
  const flag = givenIn(flags).find((name) => name === "markApplied" || name === "runMigrations")
  const [first, second] = functions.filter(({ settings }) => (settings.workerd ?? settings.sql) !== undefined)
  if (flag === undefined || first === undefined || second === undefined) return Effect.void

  const option = flagName(flag)
  return Effect.fail(
    usage(
      `--${option} would apply to every database of the project: deploy the one that needs it, such as ${first.path}`
    )
  )
}
