/** `shoal deploy`: bundles functions and sends them to a node. Bundling happens locally, so code that fails to
 * compile never reaches the cluster. */
import * as ByteSize from "effect/ByteSize"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Formatter from "effect/Formatter"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import { readFile } from "node:fs/promises"
import { dirname, resolve } from "node:path"
import * as Schemas from "../../admin/Schemas.ts"
import * as Manifest from "../../functions/Manifest.ts"
import * as Options from "../../functions/options/Options.ts"
import * as DurationText from "../../os/DurationText.ts"
import * as Client from "../Client.ts"
import * as DeployPath from "../DeployPath.ts"
import * as EnvFile from "../EnvFile.ts"
import { CommandError, render, toJson, UsageError } from "../Failure.ts"
import * as FunctionSettings from "../FunctionSettings.ts"
import * as DeployOptions from "../options/DeployOptions.ts"
import * as Domains from "../options/Domains.ts"
import type * as OptionFlags from "../options/OptionFlags.ts"
import * as Progress from "../Progress.ts"
import * as Report from "../Report.ts"
import { pick } from "../Responses.ts"
import { type Artifact, Session } from "../Session.ts"
import * as StartupReport from "../StartupReport.ts"
import type * as Table from "../Table.ts"
import * as Upload from "../Upload.ts"
import type { Flags } from "./Inspect.ts"
import * as Inspect from "./Inspect.ts"
import * as Rollout from "./Rollout.ts"

export interface DeployFlags extends Flags, Rollout.StepFlags, OptionFlags.Values {
  readonly paths: ReadonlyArray<string>
  readonly name: string | undefined
  readonly env: ReadonlyArray<string>
  readonly timeout: string | undefined
  readonly memory: string | undefined
  readonly concurrency: string | undefined
  readonly instances: string | undefined
  readonly external: ReadonlyArray<string>
  readonly minInstances?: string | undefined
  readonly body?: string | undefined
  readonly idle?: string | undefined
  readonly envFile?: ReadonlyArray<string>
}

export interface Bundle extends Artifact {
  readonly name: string
  /** The base directory for source locations. */
  readonly folder: string
  /** Settings from `function.json`. */
  readonly settings: Pick<FunctionSettings.Settings, "env" | "limits">
  readonly options: Options.Options
  readonly domains: ReadonlyArray<string>
  /** The source and settings files that went into the bundle. */
  readonly inputs: ReadonlyArray<string>
  /** A warning to print, or an empty string. */
  readonly warning: string
}

/** The response to a deploy request. */
export const Deployed = Schema.Struct({
  ...pick(Schemas.Deployed, "name", "version", "started", "domains", "warnings").fields,
  /** The rollout that a canary deploy started, or null if the version was already live. */
  rollout: Schema.optional(Schema.NullOr(Rollout.Rollout))
})
export type Deployed = typeof Deployed.Type

interface BundleFlags extends OptionFlags.Values {
  readonly external?: ReadonlyArray<string>
}

/** Bundles a file or directory. Compile errors include `file:line:column`. */
export const bundle = Effect.fn("Deploy.bundle")(function*(path: string, flags: BundleFlags = {}) {
  const session = yield* Session
  const bundler = yield* session.loadBundler
  const settings = yield* FunctionSettings.read(path)
  const options = yield* Effect.catchTag(
    DeployOptions.resolve(flags, settings.fields),
    "UsageError",
    ({ message }) => Effect.fail(new CommandError({ message, reason: "usage" }))
  )
  const { entry = path, inputs = [entry], warnings = [], ...sent } = yield* Effect.mapError(
    bundler.bundle(settings.path, { external: [...flags.external ?? [], ...settings.external], files: settings.files }),
    ({ message }) => new CommandError({ message, reason: "not-bundled" })
  )
  const warning = warnings.length === 0 ? "" : DeployPath.formatSkippedPackages(warnings)
  const bundle: Bundle = {
    name: settings.name ?? bundler.nameOf(path),
    ...sent,
    folder: dirname(entry),
    settings,
    options,
    domains: [...flags.domain ?? [], ...Domains.domainsIn(settings.fields)],
    inputs: [...inputs, ...settings.inputs],
    warning
  }
  return bundle
})

/** Bundles every path up front, so that compile errors and duplicate names are reported before anything is deployed. */
export const bundleAll = Effect.fn("Deploy.bundleAll")(function*(
  paths: ReadonlyArray<string>,
  { name, remedy, ...flags }: BundleFlags & {
    readonly name?: string | undefined
    readonly remedy?: string
  }
) {
  if (paths.includes("")) return yield* new UsageError({ message: "the path to deploy must not be empty" })
  const results = yield* Effect.forEach(paths, (path) => Effect.result(bundle(path, flags)))
  const failures = results.filter(Result.isFailure).map(({ failure }) => failure)
  const misuse = failures.find(({ reason }) => reason === "usage")
  if (misuse !== undefined) return yield* new UsageError({ message: misuse.message })
  if (failures.length > 0) {
    return yield* new CommandError({
      message: failures.map(({ message }) => message).join("\n"),
      reason: "not-bundled"
    })
  }
  const bundles = results.filter(Result.isSuccess).map(({ success }) => success)
  const { printError } = yield* Session
  yield* Effect.forEach(bundles, ({ warning }) => warning === "" ? Effect.void : printError(warning), { discard: true })
  const names = yield* Effect.forEach(
    bundles,
    (bundle, at) => DeployPath.requireName(paths[at] ?? "", name ?? bundle.name, remedy)
  )
  const duplicate = names.findIndex((name, index) => names.indexOf(name) < index)
  if (duplicate === -1) return bundles.map((bundle, at) => ({ ...bundle, name: names[at] ?? bundle.name }))
  const first = paths[names.indexOf(names[duplicate] ?? "")]
  return yield* new UsageError({
    message: `${first} and ${paths[duplicate]} would both be deployed as "${names[duplicate]}"`
  })
})

export interface DeployRequest {
  readonly bundle: Bundle
  readonly name: string
  readonly env: Readonly<Record<string, string>>
  readonly limits: Readonly<Record<string, number>>
  /** The rollout plan. Without one, the version receives all traffic immediately. */
  readonly steps?: Readonly<Record<string, unknown>> | undefined
  /** Whether the caller already displays function output, so that errors can omit it. */
  readonly omitOutput?: boolean
}

/** Must exceed the node's own timeouts for the startup check and replication. */
const requestTimeout = "40 seconds"

/** Deploys a bundle and waits until the version has started and the cluster has acknowledged it. */
export const send = Effect.fn("Deploy.send")(function*(server: URL, wanted: DeployRequest) {
  const code = yield* Upload.upload(server, wanted.bundle)
  const env = { ...wanted.bundle.settings.env, ...wanted.env }
  const limits = { ...wanted.bundle.settings.limits, ...wanted.limits }
  const body = Formatter.formatJson({
    service: wanted.name,
    bundle: Buffer.from(code).toString("base64"),
    ...(Object.keys(env).length === 0 ? {} : { env }),
    ...(Object.keys(limits).length === 0 ? {} : { limits }),
    ...(wanted.bundle.domains.length === 0 ? {} : { domains: wanted.bundle.domains }),
    ...Options.toField(wanted.bundle.options),
    ...(wanted.steps === undefined ? {} : { rollout: wanted.steps })
  })
  const request = { method: "POST", path: "/system/functions", body, contentType: "application/json" } as const
  const value = yield* Effect.catchIf(
    Client.json(server, request, requestTimeout),
    ({ answer }) => Option.isSome(StartupReport.decodeFailure(answer)),
    (error) => addSourceExcerpt(error, wanted)
  )
  const isWhole = code !== wanted.bundle.code
  return { value, isWhole, deployed: yield* Inspect.decode(Deployed, value, "the deploy") }
})

/** Columns reserved for indenting a source excerpt. */
const margin = 12

/** Adds the offending source line to a startup error. */
const addSourceExcerpt = Effect.fnUntraced(
  function*(error: CommandError, { bundle: { folder }, omitOutput }: DeployRequest) {
    const start = StartupReport.decodeFailure(error.answer)
    if (Option.isNone(start)) return yield* error
    const { source } = start.value
    const text = source === null
      ? Option.none()
      : yield* Effect.option(Effect.tryPromise(() => readFile(resolve(folder, source.file), "utf8")))
    const { terminal } = yield* Session
    const width = terminal.interactive ? (terminal.columns() || 80) - margin : undefined
    const code = source === null || Option.isNone(text) ? [] : StartupReport.excerpt(source, text.value, width)
    return yield* new CommandError({
      message: StartupReport.describe(start.value, code, omitOutput).join("\n"),
      reason: start.value.reason,
      ...(error.answer === undefined ? {} : { answer: error.answer })
    })
  }
)

export const deploy = Effect.fn("Deploy.deploy")(function*(flags: DeployFlags) {
  const session = yield* Session
  const server = yield* Client.serverUrl(flags.server, session.env)
  const files = yield* Effect.forEach(flags.envFile ?? [], EnvFile.read)
  const env = Object.assign({}, ...files, yield* parseEnv(flags.env))
  const limits = yield* parseLimits(flags)
  const steps = yield* Rollout.parsePlan(flags)
  if (flags.name !== undefined && flags.paths.length > 1) {
    return yield* new UsageError({ message: `--name: cannot use the same name for ${flags.paths.length} functions` })
  }
  if (flags.name !== undefined && !isName(flags.name)) {
    return yield* new UsageError({
      message:
        `--name: "${flags.name}" is not a valid name; use 1 to 63 lowercase letters, digits and hyphens, with no hyphen at either end`
    })
  }
  if ((yield* Domains.parseDomains(flags.domain)).length > 0 && flags.paths.length > 1) {
    return yield* new UsageError({
      message: `--domain: cannot use the same domain for ${flags.paths.length} functions`
    })
  }
  const bundles = yield* bundleAll(flags.paths, flags)
  const deployOne = Effect.fnUntraced(function*(bundle: Bundle) {
    const deployment = { bundle, name: bundle.name, env, limits, steps }
    const { deployed, isWhole, value } = yield* Progress.unless(
      flags.json,
      `starting ${deployment.name}`,
      send(server, deployment)
    )
    for (const warning of deployed.warnings ?? []) yield* session.printError(`warning: ${warning}\n`)
    if (!flags.json) {
      yield* session.print(describe(server, deployed, isWhole ? bundle : { ...bundle, parcel: undefined }))
      if (steps !== undefined) yield* session.print(`${describeRollout(deployed, Inspect.style(session))}\n`)
    }
    return value
  })
  const [only, ...others] = bundles
  if (only === undefined) return
  if (others.length > 0) {
    return yield* reportResults(yield* Effect.forEach(bundles, (each) => attempt(deployOne(each))), flags.json)
  }
  const value = yield* deployOne(only)
  if (flags.json) yield* session.print(`${Formatter.formatJson(value, { space: 2 })}\n`)
})

const isName = Schema.is(Manifest.FunctionName)

/** Captures a failure so that the remaining functions are still deployed, unless the node is unreachable. */
const attempt = <A, R>(deploying: Effect.Effect<A, CommandError, R>) =>
  Effect.result(deploying).pipe(
    Effect.filterOrFail(
      (result) => Result.isSuccess(result) || result.failure.reason !== "unreachable",
      (result) => Result.isFailure(result) ? result.failure : new CommandError({ message: "not reached" })
    )
  )

/** Reports the results of deploying several functions. With --json, all results are printed in argument order.
 * Otherwise, only failures are printed. */
const reportResults = Effect.fnUntraced(
  function*(results: ReadonlyArray<Result.Result<unknown, CommandError>>, json: boolean) {
    const session = yield* Session
    const failures = results.filter(Result.isFailure)
    if (json) {
      const values = results.map((result) => Result.isSuccess(result) ? result.success : toJson(result.failure))
      yield* session.print(`${Formatter.formatJson(values, { space: 2 })}\n`)
    } else {
      yield* Effect.forEach(failures, ({ failure }) => session.printError(`${render(failure)}\n`), { discard: true })
    }
    if (failures.length === 0) return
    return yield* new CommandError({
      message: `${failures.length} of ${results.length} functions ${
        failures.length === 1 ? "was" : "were"
      } not deployed`,
      printed: true
    })
  }
)

/** Describes the new rollout, or explains why none was needed. */
const describeRollout = ({ name, rollout, version }: Deployed, style: Table.Style): string => {
  if (rollout === undefined) return `${name} has no previous version, so the new version receives all traffic`
  return rollout === null
    ? `${Report.shortVersion(version)} already receives all traffic`
    : Rollout.describe(rollout, style)
}

/** Formats a successful deploy, with the function's URL on the last line. */
const describe = (
  server: URL,
  { domains = [], name, started, version }: Deployed,
  { code, parcel }: Bundle
): string => {
  const count = (parcel?.files ?? 1) - 1
  const files = parcel === undefined || count === 0
    ? ""
    : ` and ${count} file${count === 1 ? "" : "s"} totaling ${parcel.bytes - code.byteLength} bytes`
  const where = started === undefined ? "" : `, started on ${started.node} in ${StartupReport.duration(started.tookMs)}`
  const urls = [...domains.map((domain) => Domains.urlOf(server, domain)), new URL(`/function/${name}`, server).href]
    .join("\n")
  return `deployed ${name} (${Report.shortVersion(version)}, ${code.byteLength} bytes${files})${where}\n${urls}\n`
}

const parseEnv = (given: ReadonlyArray<string>): Effect.Effect<Record<string, string>, UsageError> => {
  const env: Record<string, string> = {}
  for (const text of given) {
    const match = /^([A-Za-z_][A-Za-z0-9_]*)=([\s\S]*)$/.exec(text)
    if (match === null) return Effect.fail(new UsageError({ message: `--env: "${text}" is not NAME=VALUE` }))
    env[match[1] ?? ""] = match[2] ?? ""
  }
  return Effect.succeed(env)
}

const parseLimits = (flags: DeployFlags): Effect.Effect<Record<string, number>, UsageError> =>
  Effect.gen(function*() {
    const limits: Record<string, number> = {}
    const set = (flag: string, limit: keyof Manifest.Limits, value: number) => {
      limits[limit] = value
      return Effect.mapError(
        Schema.decodeEffect(Manifest.Limits.fields[limit])(value),
        ({ message }) => new UsageError({ message: `--${flag}: ${message}` })
      )
    }
    const whole = [["memory", "memoryMb"], ["concurrency", "concurrency"], ["instances", "instances"]] as const
    for (const [flag, limit] of whole) {
      const text = flags[flag]
      if (text === undefined) continue
      if (!/^[1-9]\d{0,8}$/.test(text)) {
        return yield* new UsageError({ message: `--${flag}: "${text}" is not a positive integer` })
      }
      yield* set(flag, limit, Number(text))
    }
    for (const [flag, limit] of [["timeout", "timeoutMs"], ["idle", "idleMs"]] as const) {
      const text = flags[flag]
      if (text === undefined) continue
      const duration = DurationText.parse(text)
      if (Option.isNone(duration)) {
        return yield* new UsageError({
          message: `--${flag}: "${text}" is not a duration; use a value such as 500ms, 30s or 5m`
        })
      }
      yield* set(flag, limit, Duration.toMillis(duration.value))
    }
    if (flags.minInstances !== undefined) {
      yield* set(
        "min-instances",
        "minInstances",
        /^\d{1,9}$/.test(flags.minInstances) ? Number(flags.minInstances) : -1
      )
    }
    if (flags.body !== undefined) {
      const text = /^\d+$/.test(flags.body) ? `${flags.body}B` : flags.body
      const size = Option.flatMap(ByteSize.fromString(text), ByteSize.toNumber)
      if (Option.isNone(size)) {
        return yield* new UsageError({
          message: `--body: "${flags.body}" is not a valid size; use a value such as 500kB or 10MiB`
        })
      }
      yield* set("body", "bodyBytes", size.value)
    }
    return limits
  })
