/** Lists the optional settings of a function version. PURE.
 *
 * Options are part of the version hash, so their values must be plain JSON, and an option that is left at its default
 * must be omitted. The admin API returns options to clients, so an option must never contain a secret. */
import * as Predicate from "effect/Predicate"
import * as Schema from "effect/Schema"
import * as Lifecycle from "../Lifecycle.ts"
import * as ProjectNames from "../protocol/ProjectNames.ts"
import * as Volume from "../protocol/Volume.ts"
import * as IntRange from "./IntRange.ts"
import { Jobs } from "./Jobs.ts"
import { KvBindings } from "./KvBindings.ts"
import { Origins } from "./Origins.ts"
import { Schedules } from "./Schedules.ts"
import { Secrets } from "./Secrets.ts"
import * as Tasks from "./Tasks.ts"

const Connections = Schema.Struct({
  max: Schema.optionalKey(Schema.Int.check(Schema.isBetween({ minimum: 1, maximum: 20_000 }))),
  idleMs: Schema.optionalKey(IntRange.make([1000, 86_400_000], "1 second to 24 hours")),
  drainMs: Schema.optionalKey(IntRange.make([0, 3_600_000], "0 seconds to 1 hour")),
  streams: Schema.optionalKey(Schema.Literal(true))
})

const Affinity = Schema.String.check(
  Schema.isPattern(/^(?:cookie|header:[A-Za-z][\w-]{0,63})$/, {
    message: "expected \"cookie\" or \"header:NAME\", such as \"header:Mcp-Session-Id\""
  })
)

const Health = Schema.String.check(
  Schema.isPattern(/^\/[!-~]{0,1023}$/, { message: "expected a URL path without spaces, such as /healthz" })
)

const Label = Schema.String.check(Schema.isPattern(/^[\w.-]{1,64}$/))

/** The name of a group, whose handlers share an instance. */
export const Group = Schema.String.check(
  Schema.isPattern(/^[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?$/, {
    message: "expected 1 to 63 lowercase letters, digits and hyphens, with no leading or trailing hyphen"
  })
)

export const ProjectName = Schema.String.check(
  Schema.isPattern(ProjectNames.pattern, { message: `expected ${ProjectNames.rule}` })
)
export const Owner = Schema.Struct({ name: ProjectName, preview: Schema.optionalKey(ProjectName) })

/** A slash-separated path that stays inside the function's files. */
const Directory = Schema.String.check(
  Schema.makeFilter((path: string) =>
    path.length <= 1000 && path.split("/").every((name) => /^(?!\.\.?$)[^\0\\]+$/.test(name))
      ? undefined
      : "expected a relative path with no . or .. segments"
  )
)

const VolumePath = Directory.check(
  Schema.makeFilter((path: string) =>
    Volume.directoryOf(path).length <= 80 && !/^(?:node_modules|\.shoal-.*)(?:\/|$)/.test(path)
      ? undefined
      : "expected a path of up to 80 characters, outside node_modules"
  )
)

/** Paths under the app's working directory, none of which contains another. */
export const Volumes = Schema.Array(VolumePath).check(
  Schema.makeFilter((paths: ReadonlyArray<string>) =>
    paths.length > 0 && paths.length <= 16 &&
      paths.every((path) => paths.filter((other) => `${other}/`.startsWith(`${path}/`)).length === 1)
      ? undefined
      : "expected 1 to 16 paths that do not overlap"
  )
)

/** A version's optional settings. */
export const Options = Schema.Struct({
  secrets: Schema.optionalKey(Secrets),
  /** Maps each key-value binding to a shared namespace, or to `true` for a private one. */
  kv: Schema.optionalKey(KvBindings),
  /** Whether the bindings can run transactions, as they can by default. `false` needs feature level 10. */
  transactions: Schema.optionalKey(Schema.Boolean),
  /** The variables and secret references that `shoal env` set. Each deploy carries them over. */
  keptEnv: Schema.optionalKey(
    Schema.Array(Schema.String.check(Schema.isMaxLength(128))).check(Schema.isMaxLength(128))
  ),
  /** Where the version and its settings came from. Only a node sets it, and it needs feature level 10. */
  origins: Schema.optionalKey(Origins),
  schedules: Schema.optionalKey(Schedules),
  /** Limits on WebSockets. If `streams` is set, the limits also apply to streaming responses. */
  connections: Schema.optionalKey(Connections),
  /** How to tell which session a call belongs to: `cookie`, or `header:` followed by a header name. */
  affinity: Schema.optionalKey(Affinity),
  singleInstance: Schema.optionalKey(Schema.Literal(true)),
  /** Handlers with the same group share an instance on each node. */
  group: Schema.optionalKey(Group),
  /** A group looks for the version's changes to shared objects more often with `strict`, and less with `sampled`. */
  groupChecks: Schema.optionalKey(Schema.Literals(["strict", "sampled"])),
  /** With `local`, each node that gets calls for the version starts an instance. It is a group's default. */
  placement: Schema.optionalKey(Schema.Literals(["auto", "local"])),
  /** The project that owns the function. Only a project deploy sets it, and other deploys keep it. */
  project: Schema.optionalKey(Owner),
  /** The environment that the function is deployed to, which its calls by name stay in. Needs feature level 10. */
  environment: Schema.optionalKey(Schema.NonEmptyString.check(Schema.isMaxLength(100))),
  /** The path that an instance must answer with a 2xx or 3xx status. */
  health: Schema.optionalKey(Health),
  /** How long an instance may take to start and pass its health check. */
  startupMs: Schema.optionalKey(IntRange.make([1000, Lifecycle.maxStartupMs], "1 second to 10 minutes")),
  /** How long an instance may take to exit after SIGTERM. */
  graceMs: Schema.optionalKey(IntRange.make([0, Lifecycle.maxGraceMs], "0 seconds to 5 minutes")),
  ...Tasks.fields,
  /** Present if the handler exports a release step. It needs feature level 10. */
  releaseExport: Schema.optionalKey(Schema.Struct({ timeoutMs: Tasks.ReleaseTimeoutMs })),
  /** The directories and data files that the function's volume keeps. Each deploy carries them over. */
  volumes: Schema.optionalKey(Volumes),
  jobs: Schema.optionalKey(Jobs),
  /** Whether the function receives the full request path, including the prefix that it is served under. */
  keepPrefix: Schema.optionalKey(Schema.Boolean),
  /** Like `keepPrefix`, but only for requests to a domain. */
  keepDomainPrefix: Schema.optionalKey(Schema.Boolean),
  /** Whether bodies are buffered for slow clients. By default, they are unless they look like live streams. */
  buffering: Schema.optionalKey(Schema.Literals(["on", "off"])),
  /** Present if the version runs as its own process instead of as a bundle in a worker thread. */
  runtime: Schema.optionalKey(Schema.Literal("process")),
  /** Present if the version runs on workerd. `schema` identifies its D1 migrations. */
  workerd: Schema.optionalKey(Schema.Struct({ version: Label, platform: Label, schema: Label })),
  /** Present if the version is a static site. If `spa` is set, `index.html` is served for any unknown page. */
  static: Schema.optionalKey(Schema.Struct({ spa: Schema.optionalKey(Schema.Boolean) })),
  /** A directory of public files, which the gateway serves without calling the function. */
  staticDirectory: Schema.optionalKey(Directory),
  /** The directory of an app's hashed assets, and the URL path at which the app serves it. The gateway uses it to keep
   * these assets available while another version is live. */
  hashedAssets: Schema.optionalKey(Schema.Struct({
    directory: Directory,
    path: Schema.String.check(Schema.isPattern(/^(?:\/[^/]+)+$/), Schema.isMaxLength(1000))
  }))
})
export type Options = typeof Options.Type

/** Sorts object keys at every level, so that equal options serialize identically. */
export const canonical = (value: unknown): unknown => {
  if (Array.isArray(value)) return value.map(canonical)
  if (!Predicate.isObject(value)) return value
  return Object.fromEntries(Object.keys(value).sort().map((key) => [key, canonical(value[key])]))
}

/** Returns the `options` field to spread into a manifest or request. Returns an empty object if no option is set. */
export const toField = (options: Options = {}): { readonly options?: Options } =>
  Object.keys(options).length === 0 ? {} : { options }
