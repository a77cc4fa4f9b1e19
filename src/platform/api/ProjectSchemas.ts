/** The formats that the admin API uses for projects. */
import * as Schema from "effect/Schema"
import * as Struct from "effect/Struct"
import * as Manifest from "../../contract/Manifest.ts"
import { ProjectName } from "../../contract/options/Options.ts"
import * as ProjectNames from "../../contract/protocol/ProjectNames.ts"
import { pluralize } from "../../os/text/Phrase.ts"
import * as Schemas from "./Schemas.ts"

export const maxLifetimeMs = 365 * 86_400_000

/** One function of a project. `bundle` is the SHA-256 of its code, which is uploaded separately. Without
 * `declared`, all its settings count as declared. */
export const Declared = Schema.Struct({
  ...Struct.pick(Manifest.Manifest.fields, ["name", "bundle", "size"]),
  ...Struct.pick(Schemas.Deploy.fields, ["env", "limits", "options", "domains", "skipSnapshot"]),
  ...Struct.pick(Schemas.Provenance.fields, ["source", "isNameDerived", "declared"])
})
export type Declared = typeof Declared.Type

export const Deploy = Schema.Struct({
  /** Every function of the project. In a copy, each is named `FUNCTION--COPY--PROJECT`. */
  functions: Schema.Array(Declared).check(Schema.isMinLength(1), Schema.isMaxLength(ProjectNames.maxFunctions)),
  preview: Schema.optionalKey(ProjectName),
  /** The time after its latest deploy at which a preview is removed. Null means never. Default: unchanged. */
  lifetimeMs: Schema.optionalKey(
    Schema.NullOr(Schema.Int.check(Schema.isBetween({ minimum: 1000, maximum: maxLifetimeMs })))
  ),
  /** Whether to remove the project's other functions. A preview always does, unless it is an environment. */
  prune: Schema.optionalKey(Schema.Boolean),
  ...Struct.pick(Schemas.Provenance.fields, ["takeOver", "keep", "replace"]),
  /** Whether the deploy may strand keys, waiting jobs or workflow executions. A plain preview's always may. */
  startEmpty: Schema.optionalKey(Schema.Boolean),
  /** Marks a preview that lasts, such as staging. It has revisions and alerts, and a token for previews cannot remove it. */
  isEnvironment: Schema.optionalKey(Schema.Boolean),
  /** The limit of each of a copy's own namespaces. Default: 16 MiB for a preview, and none for an environment. */
  kvBytes: Schema.optionalKey(Schema.Int.check(Schema.isGreaterThan(0)))
})
export type Deploy = typeof Deploy.Type

/** A `gone` function is no longer declared, but keeps serving. */
export const Change = Schema.Struct({
  name: Schema.String,
  status: Schema.Literals(["new", "changed", "unchanged", "gone", "removed"]),
  version: Schema.NullOr(Schema.String),
  former: Schema.NullOr(Schema.String),
  /** What differs, such as `code`, `env` or `domains`. */
  differences: Schema.optionalKey(Schema.Array(Schema.String)),
  domains: Schema.optionalKey(Schema.Array(Schema.String))
})
export type Change = typeof Change.Type

/** Data that stays stored, but that the project no longer uses. */
export const LeftData = Schema.Struct({
  /** The function that used it. */
  function: Schema.String,
  kind: Schema.Literals(["namespace", "volume", "jobs"]),
  name: Schema.String,
  /** The number of keys or pending jobs, if their store responded. */
  count: Schema.optionalKey(Schema.Int)
})
export type LeftData = typeof LeftData.Type

export const describeData = ({ count, kind, name }: LeftData): string => {
  if (kind === "volume") return `the volume of ${name}`
  const noun = kind === "jobs" ? "pending job" : "key"
  const amount = count === undefined ? `any ${noun}s` : pluralize(count, noun)
  return kind === "jobs" ? `${amount} of ${name}` : `${amount} in the namespace ${name}`
}

/** A plan, or what a request has done. */
export const Outcome = Schema.Struct({
  project: Schema.String,
  preview: Schema.optionalKey(Schema.String),
  /** The latest complete deploy. Previews have no revisions. */
  revision: Schema.optionalKey(Schema.Int),
  expiresAt: Schema.optionalKey(Schema.String),
  /** The Git commit of the revision that a rollback returns to. */
  commit: Schema.optionalKey(Schema.String),
  /** The revision that undoes a rollback. */
  formerRevision: Schema.optionalKey(Schema.Int),
  nodeVersion: Schema.optionalKey(Schema.String),
  functions: Schema.Array(Change),
  leftBehind: Schema.optionalKey(Schema.Array(LeftData)),
  warnings: Schema.Array(Schema.String)
})
export type Outcome = typeof Outcome.Type

export const Rollback = Schema.Struct({
  /** The environment to roll back, in place of production. */
  preview: Schema.optionalKey(ProjectName),
  revision: Schema.optionalKey(Schema.Int),
  /** The functions and domains to leave as they are. */
  except: Schema.optionalKey(Schema.Array(Schema.String).check(Schema.isMaxLength(ProjectNames.maxFunctions))),
  /** With `revision`, whether to keep every variable of `shoal env`. Without it, a rollback always does. */
  keepEnv: Schema.optionalKey(Schema.Boolean),
  /** The revision that a dry run has reported. The rollback is refused if it would now return to another. */
  ifTarget: Schema.optionalKey(Schema.Int),
  /** Whether to go on although unfinished workflow executions could not continue. */
  startEmpty: Schema.optionalKey(Schema.Boolean),
  dryRun: Schema.optionalKey(Schema.Boolean)
})
export type Rollback = typeof Rollback.Type

export const Remove = Schema.Struct({
  preview: Schema.optionalKey(ProjectName),
  /** Whether to go on although unfinished workflow executions could not continue. */
  startEmpty: Schema.optionalKey(Schema.Boolean),
  cancelJobs: Schema.optionalKey(Schema.Boolean)
})

export const Removed = Schema.Struct({
  project: Schema.String,
  preview: Schema.optionalKey(Schema.String),
  /** False if it did not exist. */
  removed: Schema.Boolean,
  functions: Schema.Array(Schema.String),
  namespaces: Schema.Array(Schema.String),
  volumes: Schema.Array(Schema.String),
  cancelledJobs: Schema.Int,
  /** The revision that a rollback restores, for a project that keeps its history. */
  formerRevision: Schema.optionalKey(Schema.Int),
  warnings: Schema.Array(Schema.String)
})
export type Removed = typeof Removed.Type

export const Revision = Schema.Struct({
  number: Schema.Int,
  at: Schema.String,
  state: Schema.String,
  /** The Git commit's hash and subject. */
  commit: Schema.optionalKey(Schema.String),
  /** Whether the revision holds changes to single functions. */
  isManual: Schema.optionalKey(Schema.Boolean),
  /** Whether the revision is the project's removal. */
  isRemoval: Schema.optionalKey(Schema.Boolean)
})
export type Revision = typeof Revision.Type

export const Listed = Schema.Struct({
  project: Schema.String,
  preview: Schema.optionalKey(Schema.String),
  revision: Schema.optionalKey(Schema.Int),
  expiresAt: Schema.optionalKey(Schema.String),
  /** Whether the preview is a lasting one, such as staging. */
  isEnvironment: Schema.optionalKey(Schema.Boolean),
  functions: Schema.Array(Schema.String),
  /** The functions whose version or declared domains differ from `revision`, including removed ones. Absent if none do. */
  differing: Schema.optionalKey(Schema.Array(Schema.String)),
  /** Oldest first. A state other than `complete` means that the change is running, or was interrupted. */
  revisions: Schema.Array(Revision),
  /** The revisions that were rolled back, and that can be restored. */
  undone: Schema.optionalKey(Schema.Array(Revision))
})
export type Listed = typeof Listed.Type
