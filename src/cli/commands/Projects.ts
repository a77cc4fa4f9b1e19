/** `shoal projects`, and `shoal rollback` and `shoal remove` for a project. */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as FeatureLevel from "../../library/cluster/state/FeatureLevel.ts"
import { pluralize } from "../../os/text/Phrase.ts"
import * as AdminRequest from "../../platform/api/AdminRequest.ts"
import * as ProjectSchemas from "../../platform/api/ProjectSchemas.ts"
import * as ProjectNames from "../../platform/functions/protocol/ProjectNames.ts"
import * as AdminClient from "../client/AdminClient.ts"
import * as OldNodes from "../client/OldNodes.ts"
import * as ProgressStream from "../client/ProgressStream.ts"
import * as DeployReport from "../deploy/DeployReport.ts"
import { CommandError, usage } from "../Failure.ts"
import * as ProjectOption from "../project/ProjectOption.ts"
import * as ProjectReport from "../project/ProjectReport.ts"
import { Session } from "../Session.ts"
import * as Inspect from "./Inspect.ts"

const Listing = Schema.Array(ProjectSchemas.Listed)

export const list = (flags: Inspect.Flags) =>
  Effect.andThen(
    ProjectOption.connect(flags),
    Inspect.show(flags, "GET /system/projects", { reads: Listing }, ProjectReport.list)
  )

/** Reads a project's production. */
export const find = (server: URL, name: string) =>
  Effect.map(
    AdminClient.call(server, "GET /system/projects", { reads: Listing }),
    (all) => all.find(({ preview, project }) => project === name && preview === undefined)
  )

export const history = Effect.fn("Projects.history")(function*(flags: Inspect.Flags, name: string) {
  const found = yield* find(yield* ProjectOption.connect(flags), name)
  if (found === undefined) {
    return yield* new CommandError({
      message: `there is no project ${name}; \`shoal projects\` lists them`,
      reason: "not-found"
    })
  }
  return yield* Inspect.report(flags, found, ProjectReport.history(found, Inspect.style(yield* Session)))
})

export const withRemedy = (
  { answer, message, reason = "failed", retryable = false }: CommandError,
  remedy: string
): CommandError => new CommandError({ message, reason, retryable, remedy, ...answer && { answer } })

interface RollbackFlags extends Inspect.Flags {
  readonly to: string | undefined
  readonly except: ReadonlyArray<string>
  readonly dryRun: boolean
}

export const rollback = Effect.fn("Projects.rollback")(
  function*(flags: RollbackFlags, project: string) {
    const name = yield* ProjectOption.checkName("project", project)
    if (flags.to !== undefined && !/^\d{1,9}$/.test(flags.to)) {
      return yield* usage("--to: expected a revision's number, from `shoal projects NAME`")
    }
    const server = yield* ProjectOption.connect(flags)
    const { dryRun, except } = flags
    if (dryRun || except.length > 0) yield* OldNodes.reject(server, dryRun ? "--dry-run" : "--except", FeatureLevel.v8)

    const payload = {
      revision: flags.to === undefined ? undefined : Number(flags.to),
      ...except.length > 0 && { except },
      ...dryRun && { dryRun }
    }
    const remedy =
      "Run `shoal projects`, and repeat the command if the project is not yet at the revision that you want."
    const { json, read } = yield* Effect.mapError(
      ProgressStream.send(
        server,
        AdminRequest.make("POST /system/projects/:name/rollback", { params: { name }, payload })
      ),
      (error) => error.reason === "no-answer" ? withRemedy(error, remedy) : error
    )

    const outcome = yield* read(ProjectSchemas.Outcome)
    const { commit, formerRevision, functions, revision, warnings } = outcome
    const goal = `revision ${revision}${except.length === 0 ? "" : `, except for ${except.join(", ")}`}`
    const lines = [
      `${dryRun ? "would roll" : "rolled"} the project ${name} back to ${goal}: ${ProjectReport.totals(functions)}`,
      ...commit === undefined ? [] : [`commit: ${commit}`],
      ...formerRevision === undefined ? [] : [`undo it with: shoal rollback --project ${name} --to ${formerRevision}`]
    ]
    yield* Inspect.report(flags, dryRun ? { ...outcome, dryRun } : json, ProjectReport.plan(outcome) + lines.join("\n"))
    yield* Effect.forEach(warnings, DeployReport.warn)
  }
)

export const remove = Effect.fn("Projects.remove")(
  function*(flags: Inspect.Flags & { readonly cancelJobs: boolean }, owner: ProjectNames.Owner) {
    const server = yield* ProjectOption.connect(flags)
    const payload = { preview: owner.preview, cancelJobs: flags.cancelJobs }
    const { json, read } = yield* Effect.mapError(
      ProgressStream.send(
        server,
        AdminRequest.make("DELETE /system/projects/:name", { params: { name: owner.name }, payload })
      ),
      (error) => error.reason === "no-answer" ? withRemedy(error, "Repeat the command to finish the removal.") : error
    )

    const { cancelledJobs, functions, namespaces, removed, volumes, warnings } = yield* read(ProjectSchemas.Removed)
    const counts = Object.entries({
      function: functions.length,
      namespace: namespaces.length,
      volume: volumes.length,
      job: cancelledJobs
    })
      .filter(([noun, count]) => count > 0 || noun === "function").map(([noun, count]) => pluralize(count, noun))
    const subject = ProjectNames.describe(owner)
    yield* Inspect.report(
      flags,
      json,
      removed ? `removed ${subject}: ${counts.join(", ")}` : `${subject} does not exist; nothing was removed`
    )
    yield* Effect.forEach(warnings, DeployReport.warn)
  }
)
