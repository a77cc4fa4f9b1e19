/** Reads and extends a project's history. A log is durable before the change that it undoes, so a rollback can follow a
 * crash at any point. The functions write pages, and return the record for the caller to store. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Description from "./Description.ts"
import * as KeptVariables from "./KeptVariables.ts"
import * as ProjectPages from "./ProjectPages.ts"
import * as ProjectRecord from "./ProjectRecord.ts"
import * as Projects from "./Projects.ts"

type Record = ProjectRecord.ProjectRecord

/** The names must fit in the record. */
const maxChangedEnv = 64

/** Describes the current revision. It has only the domains that deploys declared, so that a rollback leaves the others
 * alone. If the record has no description, the live versions stand in for it. */
export const head = Effect.fnUntraced(function*(record: Record) {
  return record.head === undefined
    ? Description.filterDomains(yield* Projects.observe(record.owner), () => false)
    : Description.undo(Description.empty, yield* ProjectPages.read(record, record.head))
})

/** Reads the log that leads from the current revision to another. */
export const logTo = (record: Record, revision: number) =>
  ProjectPages.read(record, ProjectRecord.stepsAfter(record, revision).flatMap(({ pages }) => pages))

/** Describes the project as a complete step left it. */
export const resultOf = Effect.fnUntraced(function*(record: Record, step: ProjectRecord.Step) {
  const later = record.revisions.slice(record.revisions.indexOf(step) + 1)
  return Description.undo(yield* head(record), yield* ProjectPages.read(record, later.flatMap(({ pages }) => pages)))
})

/** Fails if the history has a field that this release does not know. Ignoring one could restore the wrong versions, or
 * a version without one of its settings. */
export const ensureReadable = Effect.fnUntraced(function*(record: Record) {
  const { page, record: whole } = ProjectRecord.stored
  const isRecordKnown = Option.toArray(yield* Projects.readStored(record.owner))
    .every((value) => Option.isSome(whole.decodeWhole(value)))
  const arePagesKnown = (yield* ProjectPages.readStored(record)).every((value) =>
    Option.isSome(page.decodeWhole(value))
  )
  if (!isRecordKnown || !arePagesKnown) return yield* Projects.unreadable(record.owner)
})

/** Lists every version in the history. */
export const versions = (record: Record) =>
  Effect.map(
    ProjectPages.read(record, ProjectPages.usedBy(record)),
    (log) => log.flatMap(({ before }) => typeof before === "string" ? [] : [before])
  )

/** Adds to the log of the unfinished step. A preview has none. */
export const append = Effect.fnUntraced(function*(record: Record, log: ReadonlyArray<ProjectRecord.Undo>) {
  const latest = ProjectRecord.unfinished(record)
  if (latest === undefined) return record

  const logged = yield* ProjectPages.read(record, latest.pages)
  const names = new Set(logged.map(({ name }) => name))
  const domains = new Set(logged.flatMap((entry) => entry.domains.map(({ domain }) => domain)))
  const added = log.filter((entry) =>
    !names.has(entry.name) || entry.domains.some(({ domain }) => !domains.has(domain))
  )
  const pages = [...latest.pages, ...yield* ProjectPages.write(record, added)]
  return ProjectRecord.withLatest(record, { ...latest, pages })
})

/** Completes the unfinished step, which has led to this description. */
export const finish = Effect.fnUntraced(function*(record: Record, description: Description.Description) {
  if (!ProjectRecord.hasHistory(record)) return record
  const pages = record.head !== undefined && Description.logOf(yield* head(record), description).length === 0
    ? record.head
    : yield* ProjectPages.writeHead(record, Description.logOf(description, Description.empty))

  // A deploy that ends where it began, as after an interrupted rollback, uses up no history.
  const latest = ProjectRecord.unfinished(record)
  const start = Description.undo(description, yield* ProjectPages.read(record, latest?.pages ?? []))
  const isIdle = latest?.state === "deploying" && !latest.isRemoval &&
    Description.logOf(start, description).length === 0
  const described = { ...record, head: pages }
  return isIdle ? ProjectRecord.withLatest(described) : ProjectRecord.end(described, yield* Clock.currentTimeMillis)
})

/** Makes a revision of the changes to single functions, so that the history has no gaps. A change of `shoal env` alone
 * counts only `withVariables`. After a step that was interrupted partway, the changes join that step. */
export const catchUp = Effect.fnUntraced(function*(
  { changedEnv = [], ...found }: Record,
  { withVariables, ...label }: Pick<ProjectRecord.Opening, "at" | "commit"> & { readonly withVariables: boolean }
) {
  const recorded = yield* head(found)
  const observed = Description.filterDomains(
    yield* Projects.observe(found.owner),
    (each) => recorded.domains.has(each)
  )
  const changed = [...new Set([...changedEnv, ...KeptVariables.changedBetween(observed, recorded)])]
  const record: Record = changed.length === 0 ? found : { ...found, changedEnv: changed.slice(-maxChangedEnv) }

  const live = withVariables ? observed : KeptVariables.disregard(observed, recorded)
  const log = Description.logOf(recorded, live)
  if (log.length === 0) return record

  const isPartway = (ProjectRecord.unfinished(record)?.pages.length ?? 0) > 0
  if (isPartway) return yield* append(record, log)
  return yield* finish(yield* append(ProjectRecord.begin(record, { ...label, cause: "manual" }), log), live)
})
