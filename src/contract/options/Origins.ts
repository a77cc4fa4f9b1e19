/** Records where a version and its settings came from, so that the next deploy changes only what it owns. PURE. */
import * as Schema from "effect/Schema"

const Text = Schema.String.check(Schema.isMaxLength(300))

/** Names of settings, such as `env.API_KEY`, `memoryMb` or `jobs.attempts`. */
export const Settings = Schema.Array(Text).check(Schema.isMaxLength(512))

/** The place that a function is deployed from. It is empty if the sender has no files, as in the dashboard. */
export const Source = Schema.Struct({
  project: Schema.optionalKey(Text),
  /** The directory in the Git repository that contains the function. Absent outside a repository. */
  path: Schema.optionalKey(Text),
  /** The host and path of the repository's remote, without credentials. */
  remote: Schema.optionalKey(Text),
  /** The repository's first commit, which a shallow clone lacks. */
  commit: Schema.optionalKey(Text),
  /** A hash of the absolute path of the directory that contains the function. Recorded only without a remote. */
  checkout: Schema.optionalKey(Text),
  /** The name in the nearest `package.json`. */
  package: Schema.optionalKey(Text)
}).annotate({ identifier: "Source" })
export type Source = typeof Source.Type

/** The flags that only the bundler reads. The CLI applies them to the next deploy. */
export const Build = Schema.Struct({
  runtime: Schema.optionalKey(Text),
  type: Schema.optionalKey(Text),
  external: Schema.optionalKey(Settings),
  spa: Schema.optionalKey(Schema.Boolean),
  procfile: Schema.optionalKey(Schema.Boolean)
})
export type Build = typeof Build.Type

/** A setting that is in neither list has an unknown origin: an earlier release, or a request without a declaration. */
export const Origins = Schema.Struct({
  /** Absent in a project, which is the source of its functions. */
  source: Schema.optionalKey(Source),
  /** The settings that the function's files declare. */
  file: Schema.optionalKey(Settings),
  /** The settings whose value is from a flag or an update. */
  flags: Schema.optionalKey(Settings),
  /** A fingerprint of each declared value that a flag overrides. The admin API does not list these. */
  overridden: Schema.optionalKey(Schema.Record(Schema.String, Text).check(Schema.isMaxProperties(512))),
  build: Schema.optionalKey(Build),
  /** The variables that `shoal env` has unset, and nothing has set since. A rollback does not bring them back. */
  unsetEnv: Schema.optionalKey(Settings)
}).annotate({ identifier: "Origins" })
export type Origins = typeof Origins.Type
