/** Tells the user what a deploy does: the chosen runtime, the dry-run plan, and warnings about likely mistakes. */
import * as Effect from "effect/Effect"
import type { Plan } from "../../bundler/Bundled.ts"
import * as Decisions from "../../bundler/site/Decisions.ts"
import type * as Manifest from "../../contract/Manifest.ts"
import type { Options } from "../../contract/options/Options.ts"
import * as KvNames from "../../contract/protocol/KvNames.ts"
import { abridge, pluralize } from "../../os/text/Phrase.ts"
import * as Declared from "../../sdk/workflow/plain/Declared.ts"
import * as Table from "../output/Table.ts"
import { type Bundled, Session } from "../Session.ts"
import * as StartupReport from "./StartupReport.ts"

/** The function that a report describes. */
export interface Subject extends Bundled {
  readonly name: string
  /** Whether the name was derived from the path. */
  readonly hasDefaultName?: boolean
  readonly options: Options
  readonly domains: ReadonlyArray<string>
}

interface Settings {
  readonly env: Readonly<Record<string, string>>
  readonly limits: Manifest.PartialLimits
}

export const size = (bytes: number): string =>
  bytes < 1000 ? `${bytes} B` : bytes < 999_500 ? `${Math.round(bytes / 1000)} kB` : `${(bytes / 1e6).toFixed(1)} MB`

export const countFiles = (files: number, bytes: number): string =>
  `${pluralize(files, "file")} totaling ${size(bytes)}`

const maxEntries = 12

/** Lists a directory's top-level entries, which show at a glance whether something private is among them. */
const describePublic = ({ directory, files }: NonNullable<Plan["public"]>): string => {
  const entries = [...new Set(files.map((path) => path.replace(/\/.*/s, "/")))]
  return `public: ${pluralize(files.length, "file")} from ${directory}: ${abridge(entries, maxEntries)}`
}

export const describeRoutes = (routes: NonNullable<Plan["routes"]>): ReadonlyArray<string> => {
  const width = Math.max(...routes.map(({ trigger }) => trigger.length))
  return routes.map(({ blocked, export: name, file, trigger, type }) => {
    const handler = name === undefined ? file : `${file}#${name}`
    const target = blocked === undefined ? `${handler} (${type})` : `blocked: ${blocked}`
    return `  ${trigger.padEnd(width)}  ${target}`
  })
}

/** Formats the lines that say how a function will run and why, and what will be public. */
export const runtime = (name: string, { command, options, plan = {}, reason, runtime }: Subject): string => {
  const kind = runtime !== "static" ? runtime : options.static?.spa === true ? "static single-page app" : "static site"
  const lines = [
    `${name} runs as a ${kind} because ${reason}`,
    ...typeof command === "string" ? [`command: ${command}`] : [],
    ...Object.entries(options.kv ?? {}).filter(([name]) => !Declared.isImplied(name)).map(([name, to]) =>
      `${KvNames.isDatabase(to) ? "sql" : "kv"}: ${name} (${KvNames.isPrivate(to) ? "private" : `shared as ${to}`})`
    ),
    ...plan.environment === undefined ? [] : [`Wrangler environment: ${plan.environment}`],
    ...plan.stores ?? [],
    ...options.group === undefined ? [] : [`group: ${options.group}`],
    ...plan.handler === undefined ? [] : [`handler: ${plan.handler}`],
    ...describeRoutes(plan.routes ?? []),
    ...plan.public === undefined ? [] : [describePublic(plan.public)]
  ]
  return kind === undefined ? "" : lines.map((line) => `${Table.clean(line)}\n`).join("")
}

export const warn = Effect.fnUntraced(function*(text: string) {
  const { printError, terminal } = yield* Session
  const line = `warning: ${Table.clean(text)}`
  yield* printError(`${terminal.color ? `\u001b[1;33m${line}\u001b[0m` : line}\n`)
})

/** Warns about settings that often have unintended effects. */
const advise = Effect.fnUntraced(function*(bundle: Subject) {
  const { domains, name, style } = bundle
  if (bundle.options.web === false) return
  if ((style === "framework" || style === "spa") && domains.length === 0) {
    yield* (yield* Session).printError(
      `hint: ${name} is only served under /function/${name}/, where its absolute links will break. Pass --domain HOST\n`
    )
  }
})

/** The fields of the node's response that affect the warnings. */
interface Reported {
  readonly domains?: ReadonlyArray<string> | undefined
  readonly nodeVersion?: string | undefined
}

/** Prints the warnings about one function, whether it is deployed alone, with its project or as a dry run. */
export const review = Effect.fnUntraced(function*(bundle: Subject, reported: Reported = {}) {
  yield* advise({ ...bundle, domains: reported.domains ?? bundle.domains })
  const mismatch = StartupReport.engineMismatch(bundle.nodeRange, reported.nodeVersion)
  if (mismatch !== undefined) yield* warn(mismatch)
})

/** Describes what a deploy would send. It lists the names of variables but not their values. */
export const plan = (
  { assets, code, command, domains, name, options, plan, reason, runtime = "worker" }: Subject,
  settings: Settings
) => {
  const files = assets?.listing ?? []
  const bytes = assets?.bytes ?? code.length
  const env = Object.keys(settings.env).sort()
  return {
    dryRun: true,
    name,
    runtime,
    runtimeReason: reason,
    command,
    bytes,
    env,
    limits: settings.limits,
    options,
    domains,
    ...plan,
    files
  }
}

/** Formats a plan, with one line for each of the user's files and for each package. */
export const formatPlan = ({ bytes, domains, env, files, name, public: site }: ReturnType<typeof plan>): string => {
  const groups = Map.groupBy(
    files,
    ({ path }) => /^(?:.*\/)?node_modules\/(?:@[^/]+\/)?[^/]+\//.exec(path)?.[0] ?? path
  )
  const contentSize = files.length === 0 ? `${bytes} bytes` : countFiles(files.length, bytes)
  const lines = [
    ...[...groups].map(([path, group]) =>
      `${size(group.reduce((sum, file) => sum + file.bytes, 0)).padStart(10)}  ${Table.clean(path)}`
    ),
    ...site?.decisions.map((each) => Table.clean(Decisions.describe(each))) ?? [],
    ...(env.length === 0 ? [] : [`variables: ${env.join(", ")}`]),
    ...(domains.length === 0 ? [] : [`domains: ${domains.join(", ")}`]),
    `would deploy ${name} (${contentSize}); nothing was changed`
  ]
  return `${lines.join("\n")}\n`
}
