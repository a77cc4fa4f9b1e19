/** Stores a project's revisions, or a preview's lifetime, as catalog values. Requires feature level 7. PURE.
 *
 * The record does not list the functions. Each version names its owner, so that both change in one write. */
import * as Schema from "effect/Schema"
import * as Kind from "../catalog/Kind.ts"
import * as Manifest from "../functions/Manifest.ts"
import { Owner } from "../functions/options/Options.ts"

/** What undoes one change to a function. */
export const Undo = Schema.Struct({
  name: Manifest.FunctionName,
  /** The version that was live. The whole manifest is kept, because a removal deletes every version. */
  before: Schema.Union([Manifest.Manifest, Schema.Literals(["absent", "erased"])]),
  /** The earlier owner of each domain that the change adds, moves or removes. */
  domains: Schema.Array(Schema.Struct({ domain: Schema.String, owner: Schema.NullOr(Schema.String) })),
  /** The maintenance message, if the function was stopped. */
  stopped: Schema.optionalKey(Schema.String)
})
export type Undo = typeof Undo.Type

/** A part of a revision's undo log that fits in one value. It is deleted by emptying it. */
const Page = Schema.Struct({ project: Schema.String, id: Schema.Int, entries: Schema.Array(Undo) })
export type Page = typeof Page.Type

const Revision = Schema.Struct({
  number: Schema.Int,
  /** Once it is complete, this is no earlier than any of its switches. */
  at: Schema.Finite,
  /** Only the latest revision can be incomplete. */
  state: Schema.Literals(["deploying", "complete", "rolling-back"]),
  pages: Schema.Array(Schema.Int)
})
export type Revision = typeof Revision.Type

const ProjectRecord = Schema.Struct({
  owner: Owner,
  /** Oldest first. */
  revisions: Schema.Array(Revision),
  /** The revision that undoing all of `revisions` leads to. 0 is the time before the first deploy. */
  base: Schema.Int,
  /** The highest number that a revision has had. */
  highest: Schema.Int,
  lifetime: Schema.optionalKey(Schema.Struct({ ms: Schema.Finite, endsAt: Schema.Finite })),
  isRemoved: Schema.optionalKey(Schema.Literal(true))
})
export type ProjectRecord = typeof ProjectRecord.Type

export const keptRevisions = 10

export const empty = (owner: ProjectRecord["owner"]): ProjectRecord => ({ owner, revisions: [], base: 0, highest: 0 })

export const unfinished = ({ revisions }: ProjectRecord): Revision | undefined =>
  revisions.find(({ state }) => state !== "complete")

export const current = ({ base, revisions }: ProjectRecord): number =>
  revisions.findLast(({ state }) => state === "complete")?.number ?? base

/** Replaces the unfinished revision, if there is one, with these. */
export const withLatest = (record: ProjectRecord, ...latest: ReadonlyArray<Revision>): ProjectRecord => ({
  ...record,
  revisions: [...record.revisions.filter(({ state }) => state === "complete"), ...latest]
})

/** A deploy continues the log of an interrupted change, so that no rollback returns to a half-applied state. */
export const beginDeploy = (record: ProjectRecord, at: number): ProjectRecord =>
  withLatest(record, { number: record.highest + 1, at, state: "deploying", pages: unfinished(record)?.pages ?? [] })

/** A deploy that has changed nothing uses up no history. */
export const endDeploy = (record: ProjectRecord, lastMoveAt: number): ProjectRecord => {
  const latest = unfinished(record)
  if (latest === undefined || latest.pages.length === 0) return withLatest(record)

  const { revisions } = withLatest(record, { ...latest, at: Math.max(latest.at, lastMoveAt), state: "complete" })
  const base = revisions.at(-keptRevisions - 1)?.number ?? record.base
  return { ...record, revisions: revisions.slice(-keptRevisions), base, highest: latest.number }
}

/** Combines the revisions after `target` into one, so that repeating an interrupted rollback has the same target. */
export const beginRollback = (record: ProjectRecord, target: number): ProjectRecord => {
  const undone = record.revisions.filter(({ number }) => number > target)
  const latest = undone.at(-1)
  if (latest === undefined) return record

  const combined: Revision = { ...latest, state: "rolling-back", pages: undone.flatMap(({ pages }) => pages) }
  return { ...record, revisions: [...record.revisions.slice(0, -undone.length), combined] }
}

export const kind = Kind.make({ name: "project", schema: ProjectRecord, isOver: ({ isRemoved }) => isRemoved === true })

export const pageKind = Kind.make({
  name: "projectpage",
  schema: Page,
  isOver: ({ entries }) => entries.length === 0,
  bundlesOf: ({ entries }) => entries.flatMap(({ before }) => typeof before === "string" ? [] : [before.bundle])
})
