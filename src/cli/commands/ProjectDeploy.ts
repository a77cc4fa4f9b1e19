/** `shoal deploy` for a project: bundles every function, shows the plan, uploads what has changed, and applies it. */
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Schedule from "effect/Schedule"
import { hash } from "node:crypto"
import { gzipSync } from "node:zlib"
import * as DurationText from "../../os/DurationText.ts"
import * as AdminRequest from "../../platform/api/AdminRequest.ts"
import * as ProjectSchemas from "../../platform/api/ProjectSchemas.ts"
import * as Project from "../../platform/declaration/Project.ts"
import * as Manifest from "../../platform/functions/Manifest.ts"
import * as ProjectNames from "../../platform/functions/protocol/ProjectNames.ts"
import * as AdminClient from "../client/AdminClient.ts"
import * as AdminDomain from "../client/AdminDomain.ts"
import * as ProgressStream from "../client/ProgressStream.ts"
import type { Bundle } from "../deploy/DeployBundle.ts"
import * as DeployReport from "../deploy/DeployReport.ts"
import * as DeployValues from "../deploy/DeployValues.ts"
import * as EnvFile from "../deploy/EnvFile.ts"
import * as Upload from "../deploy/Upload.ts"
import { CommandError, usage, type UsageError } from "../Failure.ts"
import { flagName } from "../options/DeployOption.ts"
import * as Progress from "../output/Progress.ts"
import * as Report from "../output/Report.ts"
import * as ProjectBuild from "../project/ProjectBuild.ts"
import * as ProjectOption from "../project/ProjectOption.ts"
import * as ProjectReport from "../project/ProjectReport.ts"
import { Session } from "../Session.ts"
import * as Deploy from "./Deploy.ts"
import * as Inspect from "./Inspect.ts"
import * as Projects from "./Projects.ts"

export interface Flags extends Deploy.DeployFlags {
  readonly preview: string | undefined
  readonly expires: string | undefined
  readonly rebuild: boolean
  readonly prune: boolean
  readonly takeOver: boolean
}

const projectFlags: ReadonlyArray<string> = ["preview", "expires", "prune", "rebuild", "takeOver"]
/** Any other flag sets something that the next deploy would silently reset, or applies to only one function. */
const sharedFlags: ReadonlyArray<string> =
  "paths server context key keyFile json dryRun environment env envFile acceptRoute startScript replace".split(" ")

/** A node serves 16 admin requests at once. */
const uploadConcurrency = 4

const givenIn = (flags: Flags): ReadonlyArray<string> =>
  Object.entries(flags).filter(([, value]) => value !== false && [value ?? []].flat().length > 0).map(([name]) => name)

const warnIfMembers = Effect.fnUntraced(function*(paths: ReadonlyArray<string>) {
  // The deploy itself reports an invalid declaration.
  const found = yield* Effect.forEach(paths, (path) => Effect.orElseSucceed(Project.findMember(path), () => undefined))
  if (found.every((member) => member === undefined)) return
  yield* DeployReport.warn(
    "this deploy makes no revision, so undo it with `shoal rollback NAME`. A new function joins the project, " +
      "and can be pruned, only after a deploy of the whole project"
  )
})

/** Returns the project's directory, or undefined if the command deploys separate functions. */
export const select = Effect.fnUntraced(function*(flags: Flags) {
  const { paths } = flags
  const directory = (paths.length === 0 ? ["."] : paths).find((path) => path !== "" && Project.isAt(path))
  if (directory === undefined) {
    if (paths.length === 0) {
      return yield* usage(
        `argument PATH is missing for "shoal deploy", and no ${Project.fileName} here lists "functions"`
      )
    }
    yield* warnIfMembers(paths)
    const flag = givenIn(flags).find((name) => projectFlags.includes(name))
    return flag === undefined
      ? undefined
      : yield* usage(`--${flagName(flag)} needs a project: deploy the directory of a ${Project.fileName}`)
  }

  if (paths.length > 1) return yield* usage(`${directory} is a project, so deploy it without other paths`)
  const flag = givenIn(flags).find((name) => !projectFlags.includes(name) && !sharedFlags.includes(name))
  if (flag === undefined) return directory
  return yield* usage(
    `--${
      flagName(flag)
    } does not apply to a whole project: use "defaults" in ${Project.fileName}, or deploy one function's directory`
  )
})

const parseLifetime = ({ expires, preview }: Flags): Effect.Effect<number | null | undefined, UsageError> => {
  if (expires === undefined) return Effect.undefined
  if (preview === undefined) return Effect.fail(usage("--expires applies only to a preview: add --preview NAME"))
  if (expires === "never") return Effect.succeed(null)

  const ms = Option.getOrElse(Option.map(DurationText.parse(expires), Duration.toMillis), () => 0)
  return ms >= 1000 && ms <= ProjectSchemas.maxLifetimeMs
    ? Effect.succeed(Math.round(ms))
    : Effect.fail(usage(`--expires: expected a duration from 1s to 365d, such as 7d, or "never"`))
}

/** An environment is a project of its own, so that pruning it never touches production. */
const ownerOf = Effect.fnUntraced(
  function*(
    { name }: Project.Project,
    { environment, preview }: Flags
  ): Effect.fn.Return<ProjectNames.Owner, UsageError> {
    if (environment === undefined) {
      return preview === undefined
        ? { name }
        : { name, preview: yield* ProjectOption.checkName("preview", preview) }
    }
    if (preview !== undefined || environment === Project.previewEnvironment) {
      return yield* usage(`a preview always uses the environment "preview": pass only --preview NAME`)
    }
    return { name: yield* ProjectOption.checkName("environment", `${name}-${environment}`) }
  }
)

/** A typo or a partial checkout must not prune the functions that it misses. */
const checkGlobs = Effect.fnUntraced(function*({ functions, unmatched }: Project.Project, { prune }: Flags) {
  if (unmatched.length === 0 && functions.length > 0) return
  const message = `"${unmatched.join(`", "`) || "functions"}" in ${Project.fileName} matches no function`
  if (!prune && functions.length > 0) return yield* DeployReport.warn(message)
  const remedy =
    "Nothing was deployed or pruned. Correct the pattern, or delete it. To match files, end it in an extension, as in fns/*.ts."
  return yield* new CommandError({ message, remedy, reason: "not-bundled" })
})

const codeOf = ({ assets, code }: Bundle): Uint8Array => assets?.index ?? code

const declare = (bundle: Bundle, env: Readonly<Record<string, string>>): ProjectSchemas.Declared => ({
  name: Manifest.FunctionName.make(bundle.name),
  bundle: hash("sha256", codeOf(bundle)),
  size: codeOf(bundle).length,
  ...Deploy.resolveSettings({ bundle, env, limits: {} }),
  options: bundle.options,
  domains: bundle.domains
})

const upload = (server: URL, name: string, bundles: ReadonlyArray<Bundle>, isQuiet: boolean) => {
  let done = 0
  const send = (bundle: Bundle) =>
    AdminClient.perform(server, "PUT /system/projects/:name/bundles/:digest", {
      params: { name, digest: hash("sha256", codeOf(bundle)) },
      payload: gzipSync(codeOf(bundle), { level: 1 }),
      timeout: "5 minutes"
    }).pipe(
      Effect.retry({
        times: 3,
        schedule: Schedule.exponential("1 second"),
        while: ({ answer }) => answer?.["reason"] === "not-durable"
      }),
      Effect.map(() => done++)
    )

  return Progress.unless(
    isQuiet,
    () => `uploaded ${done} of ${bundles.length}`,
    Effect.andThen(
      Effect.forEach(bundles, (bundle) => Upload.upload(server, bundle)),
      Effect.forEach(bundles, send, { concurrency: uploadConcurrency })
    )
  )
}

/** Adds the source of a failed start, and says what state the project is in. */
const explain = Effect.fnUntraced(
  function*(server: URL, plan: ProjectSchemas.Outcome, bundles: ReadonlyArray<Bundle>, cause: CommandError) {
    const bundle = bundles.find(({ name }) => name === cause.answer?.["name"])
    const error = bundle === undefined
      ? cause
      : yield* Effect.flip(Deploy.addSourceExcerpt(Deploy.addInstallCommand(cause, bundle), { bundle }))
    if (plan.preview !== undefined || error.answer?.["reason"] === "deploy-in-progress") return yield* error

    const state = yield* Effect.result(Projects.find(server, plan.project))
    const { revision = 0, revisions = [] } = Result.getOrUndefined(state) ?? {}
    const isUntouched = Result.isSuccess(state) && revision === plan.revision &&
      revisions.every((each) => each.state === "complete")
    const undo = `shoal rollback --project ${plan.project} --to ${plan.revision}`
    return yield* Projects.withRemedy(
      error,
      isUntouched
        ? "No function was switched."
        : `Some functions may have switched. Deploy again to finish, or undo it with \`${undo}\`.`
    )
  }
)

const summarize = (
  server: URL | undefined,
  owner: ProjectNames.Owner,
  { expiresAt, functions, revision }: ProjectSchemas.Outcome
): string => {
  const isSame = functions.every(({ status }) => status === "unchanged" || status === "gone")
  const subject = ProjectNames.describe(owner) + (revision === undefined ? "" : ` (revision ${revision})`)
  const shown = functions.filter(({ status }) => owner.preview === undefined ? status === "new" : status !== "removed")
  const addresses = shown.flatMap(({ domains, name }) =>
    domains ?? (server === undefined ? `shoal invoke ${name}` : new URL(`/function/${name}`, server).href)
  )
  return [
    `${isSame ? `${subject} is up to date` : `deployed ${subject}`}: ${ProjectReport.totals(functions)}`,
    ...expiresAt === undefined ? [] : [`it expires at ${Report.time(expiresAt)}`],
    ...addresses.slice(0, 10)
  ].join("\n")
}

export const deploy = Effect.fn("ProjectDeploy.deploy")(function*(directory: string, flags: Flags) {
  const session = yield* Session
  const project = yield* ProjectOption.load(directory)
  const owner = yield* ownerOf(project, flags)
  const lifetimeMs = yield* parseLifetime(flags)
  const files = yield* Effect.forEach(flags.envFile ?? [], EnvFile.read)
  const env = Object.assign({}, ...files, yield* DeployValues.parseEnv(flags.env, session.env))
  yield* checkGlobs(project, flags)

  const server = yield* ProjectOption.connect(flags)
  const bundles = yield* ProjectBuild.buildAll(project, {
    owner,
    flags: { ...flags, target: server },
    rebuild: flags.rebuild,
    isQuiet: flags.json
  })
  const { preview, prune, takeOver } = flags
  const functions = bundles.map((bundle) => declare(bundle, env))
  const input = { params: { name: owner.name }, payload: { functions, preview, lifetimeMs, prune, takeOver } }
  const plan = yield* AdminClient.call(server, "POST /system/projects/:name/plan", {
    ...input,
    reads: ProjectSchemas.Outcome,
    timeout: "2 minutes"
  })

  const unchanged = new Set(plan.functions.filter(({ status }) => status === "unchanged").map(({ name }) => name))
  const changed = bundles.filter(({ name }) => !unchanged.has(name))
  if (!flags.json) {
    yield* session.print(`plan for ${ProjectNames.describe(owner)}:\n${ProjectReport.changes(plan.functions)}`)
  }
  for (const bundle of changed.filter(({ runtime }) => runtime !== "worker")) {
    if (!flags.json) yield* session.printError(DeployReport.runtime(bundle.name, bundle))
    yield* DeployReport.warnAboutDatabases(bundle, bundle.options)
  }
  yield* ProjectBuild.warn(changed)
  yield* Effect.forEach(plan.warnings, DeployReport.warn)
  if (flags.dryRun === true) {
    return yield* Inspect.report(
      flags,
      { ...plan, dryRun: true },
      `${ProjectReport.totals(plan.functions)}; this was a dry run`
    )
  }

  yield* upload(server, owner.name, changed, flags.json)
  const { json, read } = yield* Effect.catch(
    ProgressStream.send(server, AdminRequest.make("POST /system/projects/:name/deploy", input)),
    (error) => explain(server, plan, bundles, error)
  )
  const outcome = yield* read(ProjectSchemas.Outcome)
  const isDirect = session.tunnel === undefined && !(yield* AdminDomain.is(server))
  yield* Inspect.report(flags, json, summarize(isDirect ? server : undefined, owner, outcome))
  yield* Effect.forEach(outcome.warnings.filter((text) => !plan.warnings.includes(text)), DeployReport.warn)
})
