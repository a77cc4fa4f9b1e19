/** Lists what a restored cluster still lacks, because the backup did not hold it. */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import { abridge } from "../../os/text/Phrase.ts"
import * as AlertSchemas from "../../platform/api/AlertSchemas.ts"
import * as OffsiteSchemas from "../../platform/api/OffsiteSchemas.ts"
import * as ProjectSchemas from "../../platform/api/ProjectSchemas.ts"
import * as BackupPlan from "../../platform/backup/offsite/BackupPlan.ts"
import * as AdminClient from "../client/AdminClient.ts"
import { pick } from "../client/Responses.ts"
import type { CommandError } from "../Failure.ts"
import type { Job, Results } from "./RestoreSteps.ts"

type Items = Effect.Effect<ReadonlyArray<string>, CommandError>

const ofAlerts = (server: URL): Items =>
  Effect.map(
    AdminClient.call(server, "GET /system/alerts", { reads: pick(AlertSchemas.Status, "webhook") }),
    ({ webhook }) => webhook === null ? ["alerts: run `shoal alerts webhook`"] : []
  )

const ofOffsite = (server: URL): Items =>
  Effect.map(
    AdminClient.call(server, "GET /system/offsite", { reads: pick(OffsiteSchemas.Status, "plan") }),
    ({ plan }) => plan === null ? ["off-site backups: run `shoal offsite enable`"] : []
  )

const ofProjects = (server: URL, restored: ReadonlyArray<string>): Items =>
  Effect.map(
    AdminClient.call(server, "GET /system/projects", { reads: Schema.Array(ProjectSchemas.Listed) }),
    (all) => {
      const own = all.filter(({ functions, revisions }) =>
        revisions.length === 0 && functions.some((name) => restored.includes(name))
      )
      const projects = own.filter(({ preview }) => preview === undefined).map(({ project }) => project)
      const copies = own.flatMap(({ preview, project }) => preview === undefined ? [] : `${preview} of ${project}`)
      return [
        ...projects.length === 0 ? [] : [
          `the revisions of ${abridge(projects, 10)}: deploy to start a new history. ` +
          "To go back before then, roll back single functions with `shoal rollback NAME`"
        ],
        ...copies.length === 0 ? [] : [`the lifetimes and limits of ${abridge(copies, 10)}: deploy or remove each`]
      ]
    }
  )

/** A check that fails becomes an item too, because the restore itself has succeeded. */
export const make = Effect.fnUntraced(function*({ flags, server }: Job, done: Results) {
  const restored = done.functions.filter(({ outcome }) => outcome !== "missing").map(({ name }) => name)
  const checks: ReadonlyArray<readonly [subject: string, Items]> = [
    ...BackupPlan.isFull(flags) ? [["alerts", ofAlerts(server)], ["off-site backups", ofOffsite(server)]] as const : [],
    ...restored.length > 0 ? [["projects", ofProjects(server, restored)]] as const : []
  ]
  const lists = yield* Effect.forEach(
    checks,
    ([subject, check]) =>
      Effect.map(
        Effect.result(check),
        Result.getOrElse(({ message }) => [`${subject}, which could not be checked: ${message}`])
      )
  )
  return lists.flat()
})
