/** The formats that the admin API uses for projects. */
import * as Schema from "effect/Schema"
import * as Struct from "effect/Struct"
import * as Manifest from "../functions/Manifest.ts"
import { ProjectName } from "../functions/options/Options.ts"
import * as ProjectNames from "../functions/protocol/ProjectNames.ts"
import * as Schemas from "./Schemas.ts"

const { Array, Boolean, Int, optionalKey, String } = Schema

export const maxLifetimeMs = 365 * 86_400_000

/** One function of a project. `bundle` is the SHA-256 of its code, which is uploaded separately. */
export const Declared = Schema.Struct({
  ...Struct.pick(Manifest.Manifest.fields, ["name", "bundle", "size"]),
  ...Struct.pick(Schemas.Deploy.fields, ["env", "limits", "options", "domains"])
})
export type Declared = typeof Declared.Type

export const Deploy = Schema.Struct({
  /** Every function of the project. In a preview, each is named `FUNCTION--PREVIEW--PROJECT`. */
  functions: Array(Declared).check(Schema.isMinLength(1), Schema.isMaxLength(ProjectNames.maxFunctions)),
  preview: optionalKey(ProjectName),
  /** The time after its latest deploy at which a preview is removed. Null means never. Default: unchanged. */
  lifetimeMs: optionalKey(Schema.NullOr(Int.check(Schema.isBetween({ minimum: 1000, maximum: maxLifetimeMs })))),
  /** Whether to remove the project's other functions. A preview always does. */
  prune: optionalKey(Boolean),
  /** Whether to replace functions that belong to another project. */
  takeOver: optionalKey(Boolean)
})
export type Deploy = typeof Deploy.Type

/** A `gone` function is no longer declared, but keeps serving. */
export const Change = Schema.Struct({
  name: String,
  status: Schema.Literals(["new", "changed", "unchanged", "gone", "removed"]),
  version: Schema.NullOr(String),
  former: Schema.NullOr(String),
  /** What differs, such as `code`, `env` or `domains`. */
  differences: optionalKey(Array(String)),
  domains: optionalKey(Array(String))
})
export type Change = typeof Change.Type

/** A plan, or what a request has done. */
export const Outcome = Schema.Struct({
  project: String,
  preview: optionalKey(String),
  /** The latest complete deploy. Previews have no revisions. */
  revision: optionalKey(Int),
  expiresAt: optionalKey(String),
  functions: Array(Change),
  warnings: Array(String)
})
export type Outcome = typeof Outcome.Type

export const Rollback = Schema.Struct({ revision: optionalKey(Int) })

export const Remove = Schema.Struct({ preview: optionalKey(ProjectName), cancelJobs: optionalKey(Boolean) })

export const Removed = Schema.Struct({
  project: String,
  preview: optionalKey(String),
  /** False if it did not exist. */
  removed: Boolean,
  functions: Array(String),
  namespaces: Array(String),
  volumes: Array(String),
  cancelledJobs: Int,
  warnings: Array(String)
})
export type Removed = typeof Removed.Type

export const Listed = Schema.Struct({
  project: String,
  preview: optionalKey(String),
  revision: optionalKey(Int),
  expiresAt: optionalKey(String),
  functions: Array(String),
  /** Oldest first. A state other than `complete` means that the change is running, or was interrupted. */
  revisions: Array(Schema.Struct({ number: Int, at: String, state: String }))
})
export type Listed = typeof Listed.Type
