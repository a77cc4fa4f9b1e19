/** Bundles every function of a project, so that a compile error stops the deploy before it has changed anything. */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import { basename, relative } from "node:path"
import { abridge } from "../../os/text/Phrase.ts"
import * as Project from "../../platform/declaration/Project.ts"
import * as DeployBundle from "../deploy/DeployBundle.ts"
import * as DeployReport from "../deploy/DeployReport.ts"
import * as EntryFallback from "../deploy/EntryFallback.ts"
import { CommandError } from "../Failure.ts"
import * as Progress from "../output/Progress.ts"
import { Session } from "../Session.ts"
import * as BundleCache from "./BundleCache.ts"
import type { Target } from "./Target.ts"

export interface Options extends Target {
  readonly flags: DeployBundle.Flags
  readonly rebuild: boolean
  readonly isQuiet: boolean
}

const concurrency = 4
const maxErrors = 10
/** Suggests a directory of shared code. */
const helperName = /^(?:_.*|common|helpers?|libs?|shared|types|utils?)$/

const build = (member: Project.Member, { environment, flags, owner }: Options) =>
  Effect.flatMap(
    DeployBundle.make(member.path, { ...flags, environment, owner }, member),
    (made) => EntryFallback.choose<DeployBundle.Bundle>(flags.target, made)
  )

export const loadCachedBundler = Effect.fnUntraced(function*(directory: string, rebuild: boolean) {
  const { loadBundler, version } = yield* Session
  return BundleCache.wrap(yield* loadBundler, { directory, rebuild, release: `${version} ${import.meta.url}` })
})

export const buildAll = Effect.fnUntraced(function*({ directory, functions }: Project.Project, options: Options) {
  const session = yield* Session
  const bundler = yield* loadCachedBundler(directory, options.rebuild)

  let done = 0
  const count = Effect.sync(() => done++)
  const results = yield* Progress.unless(
    options.isQuiet,
    () => `bundled ${done} of ${functions.length}`,
    Effect.forEach(functions, (member) => Effect.tap(Effect.result(build(member, options)), count), { concurrency })
  ).pipe(Effect.provideService(Session, { ...session, loadBundler: Effect.succeed(bundler) }))

  const failures = results.filter(Result.isFailure).map(({ failure }) => failure)
  if (failures.length === 0) return results.filter(Result.isSuccess).map(({ success }) => success)

  // An error in a shared module is the same for every function.
  const messages = [...new Set(failures.map(({ message }) => message))].slice(0, maxErrors)
  const failed = functions.filter((_, at) => results[at]?._tag === "Failure")
  const names = failed.map(({ name }) => name)
  const helper = failed.find(({ path }) => helperName.test(basename(path)))
  const exclusionOf = (path: string): string => `!${relative(directory, path)}`
  const hint = helper === undefined
    ? ""
    : ` If ${helper.path} is not a function, add "${exclusionOf(helper.path)}" to "functions" in ${Project.fileName}.`
  return yield* failures.find(({ answer, reason }) => answer !== undefined || reason === "unreachable") ??
    new CommandError({
      message: messages.join("\n"),
      remedy: `Nothing was deployed, because ${abridge(names, 5)} could not be bundled.${hint}`,
      reason: "not-bundled"
    })
})

/** Prints each of the bundler's warnings once, with the functions that it applies to. */
export const warn = Effect.fnUntraced(function*(bundles: ReadonlyArray<DeployBundle.Bundle>) {
  const all = bundles.flatMap(({ name, notices = [], warning }) =>
    [...notices, warning.replace(/^shoal: /, "").trim()].filter((text) => text !== "").map((text) => ({ name, text }))
  )
  for (const [text, group] of Map.groupBy(all, ({ text }) => text)) {
    yield* DeployReport.warn(`${abridge(group.map(({ name }) => name), 3)}: ${text}`)
  }
})
