/** Declares every field of `function.json`. The reference page and the JSON Schema for editors are generated from it.
 *
 * Descriptions are Markdown, with links relative to `docs/reference`. */
import * as Predicate from "effect/Predicate"
import * as Record from "effect/Record"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as Routing from "../../bundler/Routing.ts"
import * as Manifest from "../../contract/Manifest.ts"
import * as OptionDefaults from "../../contract/options/OptionDefaults.ts"
import { Options } from "../../contract/options/Options.ts"
import * as Schedules from "../../contract/options/Schedules.ts"
import { isName, nameRule } from "../../contract/options/Secrets.ts"
import * as Tasks from "../../contract/options/Tasks.ts"
import * as KvNames from "../../contract/protocol/KvNames.ts"
import * as Script from "../../sdk/sql/Script.ts"
import * as Declared from "../../sdk/workflow/plain/Declared.ts"
import * as DomainPattern from "../domains/DomainPattern.ts"

/** Declares a field, the flag that overrides it, and its default. `{ text }` describes a default that varies. */
export const field = <S extends Schema.Top>(
  schema: S,
  description: string,
  flag?: string,
  fallback?: S["Type"] | { text: string }
) => {
  const keywords = Schema.resolveAnnotations(schema)?.["keywords"]
  const annotations = Predicate.hasProperty(fallback, "text") ? { defaultText: fallback.text } : { default: fallback }
  return Schema.optionalKey(schema.annotateKey({ description, flag, keywords, ...annotations }))
}

const List = Schema.Array
const Text = Schema.String
const TextOrList = Schema.Union([Text, List(Text)])
const Domain = Text.check(
  Schema.makeFilter((text: string) => Result.getOrUndefined(Result.flip(DomainPattern.parse(text))))
)
const BindingName = Text.check(
  Schema.makeFilter((name: string) => isName(name) ? undefined : `expected a binding name of ${nameRule}`)
)
export const Runtime = Schema.Literals(["worker", "process", "static"])

const { fields: stored } = Options
const { fields: open } = stored.connections.schema
const { fields: jobs } = stored.jobs.schema
const { cron, missed, missedWindowMs, overlap, path, timezone } = Schedules.Schedule.fields
const { bodyBytes, concurrency, idleMs, instances, memoryMb, minInstances, timeoutMs } = Manifest.Limits.fields
const defaults = { ...Manifest.defaults, ...Schedules.defaults }

/** `DeployValues.parseLimits` parses these fields' flags, so they need no code of their own. */
export const Limits = Schema.Struct(
  {
    timeoutMs: field(timeoutMs, "The timeout per call.", "timeout", defaults.timeoutMs),
    memoryMb: field(memoryMb, "Memory per instance, in MiB.", "memory", { text: "128, or 512 for a process" }),
    concurrency: field(concurrency, "Maximum concurrent calls per instance.", "concurrency", defaults.concurrency),
    instances: field(instances, "Maximum instances per node.", "instances", { text: "based on the CPU count" }),
    bodyBytes: field(bodyBytes, "Maximum request body size.", "body", defaults.bodyBytes),
    idleMs: field(idleMs, "The idle time before an instance stops.", "idle", defaults.idleMs),
    minInstances: field(
      minInstances,
      "Instances to keep warm across the cluster. The default is [1 for most servers](scaling.md#minimum-instances), or else 0.",
      "minInstances"
    )
  } satisfies Record<keyof Manifest.PartialLimits, Schema.Top>
)

const Connections = Schema.Struct({
  max: field(open.max, "Maximum open connections per node.", "maxConnections", OptionDefaults.connections.max),
  idleMs: field(open.idleMs, "The idle timeout of a connection.", "connectionIdle", OptionDefaults.connections.idleMs),
  drainMs: field(open.drainMs, "The grace period during a deploy or node shutdown.", "connectionDrain", {
    text: `${OptionDefaults.connections.drainMs}, or 0 with \`singleInstance\``
  }),
  streams: field(Schema.Boolean, "Treats streaming responses as connections.", "longStreams", false)
})

const Hosts = jobs.callbackHosts.annotateKey({ normalize: (host: string) => host.toLowerCase() })
const Jobs = Schema.Struct({
  attempts: field(
    jobs.attempts,
    "Maximum attempts before a job is marked as dead.",
    "jobAttempts",
    OptionDefaults.jobs.attempts
  ),
  backoffMs: field(
    jobs.backoffMs,
    "The delay before the first retry. It then doubles.",
    "jobBackoff",
    OptionDefaults.jobs.backoffMs
  ),
  concurrency: field(jobs.concurrency, "Maximum concurrent jobs across the cluster.", "jobConcurrency", {
    text: `up to ${OptionDefaults.jobs.concurrency} per node`
  }),
  callbackHosts: field(Hosts, "The hosts that may receive [callbacks](jobs.md#callbacks).", "callbackHost")
})

export const normalizePath = (path: string): string => path.replace(/^(?:\.\/)+|\/+$/g, "")
const Volumes = List(stored.volumes.schema.value).annotateKey({ normalize: normalizePath })
const Disposable = List(stored.volumes.schema.value.check(
  Schema.makeFilter((path: string) => path.includes("*") ? "expected a file or a directory, not a pattern" : undefined)
)).annotateKey({ normalize: normalizePath })

/** The fields that are stored as the option of the same name. `DeployOption.applyFlags` applies their flags, so they
 * need no code of their own. */
export const Direct = Schema.Struct(
  {
    volumes: field(Volumes, "The directories and data files to keep in a [volume](../functions/volumes.md).", "volume"),
    health: field(stored.health, "The URL path of the [health check](runtimes.md#health-checks).", "health"),
    startupMs: field(
      stored.startupMs,
      "The time for an instance to start and pass its health check.",
      "startupTimeout",
      {
        text: "14000, or 10000 for a worker"
      }
    ),
    graceMs: field(stored.graceMs, "The time for an instance to exit after SIGTERM.", "shutdownGrace", {
      text: "5000, or 2000 for a worker"
    }),
    connections: field(Connections, "The limits of [WebSockets and long streams](http.md#connection-limits)."),
    buffering: field(stored.buffering, "Buffers bodies for [slow clients](apps.md#slow-clients).", "buffering", {
      text: "all but live streams"
    }),
    affinity: field(stored.affinity, "Pins [sessions](http.md#session-affinity) to an instance.", "affinity"),
    singleInstance: field(
      Schema.Boolean,
      "Runs a [single instance](http.md#single-instance).",
      "singleInstance",
      false
    ),
    group: field(stored.group, "Shares an instance with the other handlers in this [group](groups.md).", "group"),
    groupChecks: field(
      stored.groupChecks,
      "How often its group [checks shared objects](groups.md#what-can-still-cross).",
      "groupChecks",
      { text: "four times a second" }
    ),
    placement: field(stored.placement, "Selects [where it runs](scaling.md#local-placement).", "placement", {
      text: "local in a group, and otherwise auto"
    }),
    jobs: field(Jobs, "The settings of [background jobs](jobs.md#retries-and-dead-letters)."),
    keepPrefix: field(
      Schema.Boolean,
      "Passes on the [full path](http.md#what-the-function-sees).",
      "keepPrefix",
      false
    ),
    keepDomainPrefix: field(Schema.Boolean, "Like `keepPrefix`, but only on a domain.", undefined, false),
    transactions: field(
      Schema.Boolean,
      "Set it to `false` to forbid [transactions](kv.md#transactions).",
      undefined,
      true
    )
  } satisfies { readonly [Name in keyof Options]?: Schema.Top }
)

/** The settings of one schedule. Their flags apply to every schedule. */
export const ScheduleSettings = Schema.Struct({
  timezone: field(timezone, "An IANA time zone.", "timezone", { text: "the top-level `timezone`" }),
  path: field(path, "The URL path to POST to.", "schedulePath", defaults.path),
  command: field(Tasks.Command, "A [command](jobs.md#scheduled-commands) to run instead.", "scheduleCommand"),
  missed: field(missed, "The [missed runs](jobs.md#missed-runs) to catch up on.", "missed", defaults.missed),
  missedWindowMs: field(missedWindowMs, "The maximum delay of a missed run.", "missedWindow", defaults.missedWindowMs),
  overlap: field(overlap, "What to do if runs [overlap](jobs.md#overlapping-runs).", "overlap", defaults.overlap)
})
const Cron = cron.annotateKey({ description: "A [cron expression](jobs.md#expressions)." })
const Schedule = Schema.Union([Text, Schema.Struct({ cron: Cron, ...ScheduleSettings.fields })])

const Release = Schema.Union([
  Tasks.Command,
  Schema.Struct({
    command: field(Tasks.Command, "The shell command to run.", undefined, { text: "the handler's `release` export" }),
    timeoutMs: field(Tasks.ReleaseTimeoutMs, "The time limit.", "releaseTimeout", Tasks.defaultReleaseTimeoutMs)
  })
])
const Process = Schema.Struct({
  command: field(Tasks.Command, "The shell command.", "process", { text: "its line in the `Procfile`" }),
  count: field(Tasks.Count, "The number of copies across the cluster.", "scale", 1)
})
const Processes = Schema.Record(Text, Schema.Union([Tasks.Command, Process]))
const Variables = Schema.Record(Text, Schema.Union([Text, Schema.Finite, Schema.Boolean]))
const Command = Schema.Union([Schema.NonEmptyString, Schema.NonEmptyArray(Text)])

export const HandlerType = Schema.Literals(Routing.handlerTypes)
const Line = Text.check(Schema.isPattern(/^[^\r\n]*$/, { message: "expected a single line" }))
const Glob = Text.check(
  Schema.isPattern(/^[^!]/, { message: `expected a path or a glob. List exceptions under "private"` })
)
const Method = Schema.Literals(Routing.methods)
const Route = Schema.Struct({
  method: field(Schema.Union([Method, Schema.NonEmptyArray(Method)]), "The HTTP methods.", undefined, { text: "all" }),
  path: field(Text, "The [path](routes.md#paths), such as `/users/:id`."),
  schedule: field(Text, "A cron expression that [runs the handler](routes.md#scheduled-routes), in place of `path`."),
  input: field(Schema.Json, "The event for a Lambda handler's scheduled runs."),
  file: field(Text, "The handler's module."),
  export: field(Text, "The handler's export.", undefined, { text: "the top-level `export`" }),
  type: field(HandlerType, "The handler's type.", undefined, { text: "the top-level `type`, or `fetch`" }),
  binaryTypes: field(
    Schema.Array(Text),
    "The media types, such as `image/*`, whose bodies a `lambda-rest` handler gets in base64. An `openfaas` handler gets them unparsed."
  ),
  overridesFiles: field(
    Schema.Boolean,
    "Takes precedence over [static files](routes.md#static-files).",
    undefined,
    false
  ),
  blocked: field(Text, "A reason to [refuse the route's requests](routes.md#access-checks) with status 403.")
})

const Workerd = Schema.Struct({
  config: field(Text, "Wrangler's configuration file.", undefined, { text: "detected" }),
  environment: field(Text, "The Wrangler environment."),
  main: field(Text, "The Worker's entry file.", undefined, { text: "Wrangler's `main`" }),
  pages: field(Text, "The site of a Pages project.", undefined, { text: "`pages_build_output_dir`" }),
  platform: field(Text, "The [platform](cloudflare.md#wrangler-and-workerd) to run on.", undefined, {
    text: "the nodes'"
  }),
  without: field(List(Text), "The [unsupported bindings](cloudflare.md#other-bindings) to deploy without."),
  renamed: field(Schema.Record(Text, Text), "The first name of each [renamed store](cloudflare.md#renaming-a-store)."),
  retired: field(List(Text), "The stores that are [no longer needed](cloudflare.md#renaming-a-store)."),
  largeHeap: field(
    Schema.Boolean,
    "Uses [more memory](cloudflare.md#memory-and-disk-space) and less CPU time.",
    undefined,
    false
  ),
  privateNetwork: field(Schema.Boolean, "Lets the Worker connect to private and loopback addresses.", undefined, false)
})

const Label = Text.check(
  Schema.isPattern(/^[\w$][\w$.-]{0,99}$/, {
    message: "expected up to 100 letters, digits, dots, hyphens and underscores"
  })
)
const Seconds = Schema.Finite.check(Schema.isBetween({ minimum: 0, maximum: Declared.maxDelaySeconds }))
const Workflow = Schema.Struct({
  class: Label.annotateKey({ description: "The exported class." }),
  name: field(Label, "The name that its instances are stored under. It lets you rename the class.", undefined, {
    text: "the class"
  }),
  function: field(
    Manifest.FunctionName,
    "The [other function](workflows.md#bind-it-in-another-function) that runs it."
  ),
  store: field(
    BindingName,
    "A binding under `kv` to keep it in, so that it can [start in a transaction](workflows.md#start-in-a-transaction)."
  )
})
const Producer = Schema.Struct({
  queue: Label.annotateKey({ description: "The queue to send to." }),
  function: field(Manifest.FunctionName, "The function that consumes it.", undefined, { text: "this one" }),
  delaySeconds: field(Seconds, "The delay of a message that sets none.", undefined, 0)
})
const Consumer = Schema.Struct({
  retries: field(
    Schema.Int.check(Schema.isBetween({ minimum: 0, maximum: 100 })),
    "Maximum retries of a message.",
    undefined,
    3
  ),
  retryDelaySeconds: field(Seconds, "The delay before a retry that sets none.", undefined, 0),
  deadLetterQueue: field(Label, "The queue that gets a message without retries left.")
})
const Queues = Schema.Struct({
  producers: field(Schema.Record(BindingName, Producer), "The bindings that send messages."),
  consumers: field(Schema.Record(Label, Consumer), "The queues that its `queue` handler reads.")
})

const Databases = stored.kv.schema.check(
  Schema.makeFilter((bindings: KvNames.Bindings) =>
    Object.values(bindings).some(KvNames.isDatabase) ? `expected names without "sql."` : undefined
  )
)
const Migrations = Schema.Union([
  Schema.NonEmptyString,
  Schema.Struct({
    directory: Schema.NonEmptyString.annotateKey({ description: "The directory." }),
    table: field(Label, "The table that lists the applied migrations.", undefined, Script.defaultHistory)
  })
])

/** The fields that an environment can override. */
const Settings = Schema.Struct({
  name: field(Manifest.FunctionName, "The function's [name](deploys.md#names).", "name", { text: "from the path" }),
  main: field(Text, "The entry file, in place of the `Procfile` and the start script."),
  type: field(HandlerType, "The [handler type](routes.md#handler-types).", "type", { text: "detected" }),
  export: field(Text, "The export that holds the handler.", undefined, { text: "depends on `type`" }),
  routes: field(List(Route), "Several handlers, by [method and path](routes.md), in place of `main`."),
  independent: field(
    Schema.Boolean,
    "Runs the other routes when a handler [fails to load](routes.md#handlers-that-fail-to-load).",
    undefined,
    false
  ),
  jsonEnv: field(
    List(Text),
    "The variables that a [Cloudflare handler](cloudflare.md#as-a-handler) gets parsed as JSON."
  ),
  define: field(
    Schema.Record(BindingName, Schema.Unknown),
    "The global constants of a [Cloudflare handler](cloudflare.md#as-a-handler)."
  ),
  stage: field(
    Text.check(Schema.isPattern(/^[\w-]{1,128}$/, { message: "expected letters, digits, hyphens and underscores" })),
    "The [stage](routes.md#handler-types) of the `lambda-rest` routes."
  ),
  redirectStatus: field(
    Schema.Literals([301, 302, 303, 307, 308]),
    "The status of the redirects that name none.",
    undefined,
    301
  ),
  redirects: field(List(Line), "[Redirects and rewrites](routes.md#redirects-and-headers), as lines of `_redirects`."),
  headers: field(
    Schema.Record(Line, Schema.Record(Line, Line)),
    "[Response headers](routes.md#redirects-and-headers) by path."
  ),
  headersForFiles: field(Schema.Boolean, "Applies `headers` only to static files, as Netlify does.", undefined, false),
  blocked: field(Text, "A reason to [refuse every deploy](routes.md#access-checks)."),
  warnings: field(List(Text), "[Known problems](migration.md#notes) that every deploy repeats."),
  env: field(Variables, "[Environment variables](secrets.md#environment-variables).", "env"),
  envFile: field(TextOrList, "Env files to load. Variables in `env` take precedence.", "envFile"),
  limits: field(Limits, "The function's [resource limits](limits.md#functions)."),
  external: field(TextOrList, "Packages to upload separately instead of bundling them.", "external"),
  runtime: field(Runtime, "Forces a [runtime](runtimes.md).", "runtime", { text: "detected" }),
  command: field(Command, "[Any server](runtimes.md#other-languages), in place of the `Procfile` and start script."),
  workerd: field(Workerd, "Runs a Cloudflare project [on workerd](cloudflare.md)."),
  spa: field(
    Schema.Boolean,
    "Turns a static site's [single-page fallback](sites.md#single-page-apps) on or off.",
    "spa"
  ),
  static: field(
    Schema.NonEmptyString,
    "A [directory](sites.md#static-files-of-a-server) to serve before the function."
  ),
  public: field(List(Glob), "Globs of the only static files to [publish](sites.md#public-files).", undefined, {
    text: "all"
  }),
  private: field(List(Line), "Static files to [withhold](sites.md#public-files), as lines of `.gitignore`."),
  files: field(TextOrList, "[Paths or globs](deploys.md#adding-and-excluding-files) to deploy. `!` excludes files."),
  disposable: field(Disposable, "The files and directories that the app [can lose](volumes.md#data-outside-a-volume)."),
  secrets: field(List(Text), "[Secrets](secrets.md#secrets) to expose, as `NAME` or `VARIABLE=@NAME`.", "secret"),
  kv: field(
    Schema.Union([List(BindingName), stored.kv.schema]),
    "[Key-value bindings](../functions/kv.md): a list of private ones, or the shared namespace of each.",
    "kv"
  ),
  sql: field(
    Schema.Union([List(BindingName), Databases]),
    "[SQL databases](../functions/sql.md): a list of private ones, or the shared database of each."
  ),
  migrations: field(
    Schema.Union([Schema.NonEmptyString, Schema.Record(BindingName, Migrations)]),
    "The directory of the database's [migrations](sql.md#migrations), or that of each binding.",
    undefined,
    { text: "`migrations` or `drizzle`" }
  ),
  workflows: field(
    Schema.Record(BindingName, Workflow),
    "[Workflows](../functions/workflows.md), by the names of their bindings."
  ),
  queues: field(Queues, "[Queues](jobs.md#queues) that the function sends to, or consumes."),
  domains: field(List(Domain), "The function's own [domains](../functions/domains.md).", "domain"),
  ...Direct.fields,
  schedule: field(Schema.Union([Schedule, List(Schedule)]), "Up to 10 [schedules](jobs.md#settings).", "schedule"),
  timezone: field(timezone, "The time zone of schedules that set none.", "timezone", defaults.timezone),
  release: field(Release, "A [command](runtimes.md#release-command) to run before the version goes live.", "release"),
  processes: field(Processes, "[Background processes](runtimes.md#background-processes) by name.", "process"),
  procfile: field(
    Schema.Boolean,
    "Also runs the [other lines](runtimes.md#procfile) of the `Procfile`.",
    "procfile",
    false
  ),
  web: field(
    Schema.Boolean,
    "Whether the app [serves requests](runtimes.md#apps-without-a-web-server).",
    "noWeb",
    true
  )
})

export const FunctionJson = Schema.Struct({
  $schema: field(Text, "The location of the JSON Schema, for editors."),
  ...Settings.fields,
  environments: field(
    Schema.Record(Text, Schema.Record(Text, Schema.Unknown)),
    "Named sets of these fields, for [staging and production](deploys.md#environments)."
  )
})

const AnySchedule = Schema.Union([Text, Schema.Record(Text, Schema.Unknown)])

/** The fields as they are decoded. Numbers and booleans in `env` have become strings by then, and schedules are
 * validated later, after their flags are applied. */
export const Decoded = Schema.Struct({
  ...FunctionJson.fields,
  env: Schema.optionalKey(Manifest.Environment),
  schedule: Schema.optionalKey(Schema.Union([AnySchedule, List(AnySchedule)]))
})
export type Decoded = { readonly [Name in keyof typeof Decoded.Type]?: typeof Decoded.Type[Name] | undefined }

const isList = (kv: Decoded["kv"]): kv is ReadonlyArray<string> => Array.isArray(kv)

/** Reads either form of the `kv` or `sql` field. */
export const bindingsOf = (kv: Decoded["kv"] = []): KvNames.Bindings =>
  isList(kv) ? Object.fromEntries(kv.map((name) => [name, true])) : kv

/** Returns the bindings of both fields, as a version stores them. */
export const storesOf = ({ kv, sql }: Pick<Decoded, "kv" | "sql">): KvNames.Bindings => ({
  ...bindingsOf(kv),
  ...Record.map(bindingsOf(sql), KvNames.toDatabase)
})
