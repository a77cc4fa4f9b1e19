/** Resolves a node's configuration from flags, SHOAL_* variables and the configuration file, in that order of
 * precedence. Errors say where the invalid value came from. PURE. */
import * as Record from "effect/Record"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import type * as Handler from "../../library/hooks/Handler.ts"
import type { Endpoint } from "../../library/settings/Endpoint.ts"
import { type Context, each, oneOf, type Row } from "../../library/settings/Setting.ts"
import * as JsonText from "../../os/JsonText.ts"
import type { Acme, NodeConfig, Releases } from "./NodeConfig.ts"
import * as PublicSettings from "./PublicSettings.ts"
import { type Key, type logLevels, rows, settings } from "./SettingTable.ts"
import * as UpgradeSettings from "./UpgradeSettings.ts"

export { logLevels } from "./SettingTable.ts"

export interface UpConfig extends NodeConfig {
  readonly logLevel: LogLevel
  readonly handlers?: Handler.Settings
}

export type LogLevel = typeof logLevels[number]

/** Maps log levels to Effect's names. */
export const severities = {
  trace: "Trace",
  debug: "Debug",
  info: "Info",
  warn: "Warn",
  error: "Error",
  none: "None"
} as const satisfies Record<LogLevel, string>

/** Raw flag values. An omitted flag is undefined, or an empty array if it is repeatable. */
export type Flags = { readonly [K in Key]?: string | ReadonlyArray<string> | undefined }

/** A parsed configuration file, keyed by flag name. */
export interface File {
  readonly path: string
  readonly values: Readonly<Record<string, string | ReadonlyArray<string>>>
}

export interface Input extends Omit<Context, "from"> {
  readonly flags: Flags
  readonly file?: File | undefined
  readonly env: Readonly<Record<string, string | undefined>>
  readonly hostname: string
  readonly home: string | undefined
  readonly version: string
}

type Sources = Pick<Input, "flags" | "env" | "file">
type Rows = typeof rows

/** A setting's parsed value. It may be undefined unless the row has a default. */
type Value<K extends Key> =
  | Result.Result.Success<ReturnType<Rows[K]["parse"]>>
  | (Rows[K] extends { default: string } ? never : undefined)

/** The values of all ungrouped settings, by `NodeConfig` field. */
type Fields = {
  readonly [
    K in Key as Rows[K] extends { group: string } ? never : Rows[K] extends { field: infer F extends string } ? F
    : K
  ]: Value<K>
}

export const resolve = (input: Input): Result.Result<UpConfig, string> =>
  Result.gen(function*() {
    yield* checkPublic(input)
    const fields = yield* readFields(input)
    yield* checkAdvertise(input, fields)
    yield* checkIsolation(input, fields)
    const name = fields.name ?? (yield* defaultName(input, fields.bind))
    const peerDefault = { ...fields.bind, port: 0 }
    const config: UpConfig = {
      ...fields,
      name,
      join: fields.join ?? [],
      rpc: fields.rpc ?? peerDefault,
      data: fields.data ?? peerDefault,
      dataDir: fields.dataDir ?? (yield* defaultDataDir(input, name)),
      tags: fields.tags ?? {},
      release: fields.release ?? input.version,
      ...yield* addProxyHeaders(input, fields),
      ...yield* readHandlers(input),
      ...yield* readAcme(input),
      ...yield* readReleases(input)
    }
    return PublicSettings.secure(config)
  })

const isValue = Schema.is(Schema.Union([Schema.String, Schema.Array(Schema.String)]))

/** `KeySettings` validates these settings. */
const keySettings = new Set(["key", "key-file"])

/** Returns a number exactly as it is written in the file, so that `"release": 1.10` does not become 1.1. */
const numberAsWritten = (text: string, { at, value }: JsonText.Value): string => {
  const written = /^[^:]*:\s*([\w.+-]+)/.exec(text.slice(at))?.[1]
  return written !== undefined && Number(written) === value ? written : String(value)
}

/** Parses a configuration file: a JSON object keyed by flag name, with arrays for repeatable flags. */
export const parseFile = (path: string, text: string): Result.Result<File, string> => {
  // Parse leniently only if the text is not valid JSON. Valid JSON may repeat a key, but lenient mode rejects that.
  const root = JsonText.parse(text, { lenient: JsonText.mistake(text) !== undefined })
  if ("cause" in root) return Result.fail(`${path}, line ${root.line}: ${root.cause}`)
  if (root.fields === undefined) {
    return Result.fail(
      `${path}: expected a JSON object of settings, such as { "bind": "127.0.0.1:7946", "join": ["127.0.0.1:7947"] }`
    )
  }
  const values: Record<string, string | ReadonlyArray<string>> = {}
  for (const [name, field] of root.fields) {
    const value = typeof field.value === "number" ? numberAsWritten(text, field) : field.value
    if (!isValue(value)) {
      return Result.fail(`${path}: the value of "${name}" must be a string, a number or an array of strings`)
    }
    values[name] = value
    const setting = Object.values(settings).find(({ flag }) => flag === name)
    if (keySettings.has(name)) continue
    if (setting === undefined) return Result.fail(`${path}: unknown setting "${name}"`)
    if (typeof value !== "string" && setting.separator === undefined) {
      return Result.fail(`${path}: ${name} takes one value`)
    }
  }
  return Result.succeed({ path, values })
}

/** Returns a setting's texts from the source with the highest precedence, and that source's name for errors. */
export const lookUp = (
  { env, file, flags }: Sources,
  key: Key
): { readonly texts: ReadonlyArray<string>; readonly from: string } | undefined => {
  const { env: name, flag, separator } = settings[key]
  const variable = env[name] || undefined
  const found = [
    { value: flags[key], from: `--${flag}` },
    { value: separator === undefined ? variable : variable?.split(separator), from: name },
    { value: file?.values[flag], from: `${file?.path}: ${flag}` }
  ].map(({ from, value = [] }) => ({ texts: [value].flat().map((text) => text.trim()), from }))
  return found.find(({ texts }) => texts.length > 0)
}

/** Whether a setting was set explicitly by a flag, a variable or the file. */
export const isGiven = (input: Sources, key: Key): boolean => lookUp(input, key) !== undefined

/** Returns the name of the source that sets the first of these settings. */
const sourceOf = (input: Sources, ...keys: ReadonlyArray<Key>): string | undefined =>
  keys.map((key) => lookUp(input, key)).find((given) => given !== undefined)?.from

const keysOf = (group: Row["group"]): ReadonlyArray<Key> =>
  Record.toEntries<Key, Row>(rows).flatMap(([key, row]) => row.group === group ? [key] : [])

const nonEmptyTexts = (input: Sources, key: Key): ReadonlyArray<string> =>
  lookUp(input, key)?.texts.filter((text) => text !== "") ?? []

/** Parses one setting, or its default. */
const read = <K extends Key>(input: Input, key: K): Result.Result<Value<K>, string> => {
  const row: Row = rows[key]
  const { from, texts } = lookUp(input, key) ?? { from: `--${settings[key].flag}`, texts: [] }
  const context = { ...input, from }
  let parsed: Result.Result<unknown, string> = Result.succeed(undefined)
  if (row.separator === undefined) {
    const text = texts.at(-1) ?? row.default
    if (text !== undefined) parsed = row.parse(text, context)
  } else {
    const values = nonEmptyTexts(input, key)
    if (values.length > 0) parsed = row.parse(values, context)
  }
  return Result.mapError(parsed, (why) => `${from}: ${why}`) as Result.Result<Value<K>, string>
}

const readFields = (input: Input): Result.Result<Fields, string> =>
  Result.gen(function*() {
    const fields: Record<string, unknown> = {}
    for (const key of keysOf(undefined)) {
      const row: Row = rows[key]
      const value = yield* read(input, key)
      if (value !== undefined) fields[row.field ?? key] = value
    }
    return fields as Fields
  })

const checkPublic = (input: Input): Result.Result<void, string> => {
  const [listener, domain] = [sourceOf(input, "publicTls", "public"), sourceOf(input, "adminDomain")]
  if (domain !== undefined && listener === undefined) {
    return Result.fail(`${domain}: the admin domain is served over HTTPS; add --public-tls :443`)
  }
  const auth = lookUp(input, "adminAuth")
  return listener !== undefined && auth?.texts.at(-1) === "optional"
    ? Result.fail(`${auth.from}: must be "required" on a node with a public listener (${listener})`)
    : Result.void
}

/** Has no effect without --trust-proxy, because the public listeners then trust no proxy. */
const addProxyHeaders = (
  { env }: Input,
  { trustProxy }: Fields
): Result.Result<Pick<NodeConfig, "trustProxy">, string> => {
  const from = PublicSettings.headersVariable
  const names = (env[from] ?? "").toLowerCase().split(/[\s,]+/).filter((name) => name !== "")
  return Result.mapBoth(each(oneOf(PublicSettings.proxyHeaders))(names, { from }), {
    onFailure: (why) => `${from}: ${why}`,
    onSuccess: (headers) => trustProxy === undefined ? {} : { trustProxy: [...trustProxy, ...headers] }
  })
}

const checkIsolation = (input: Input, { grants, isolation }: Fields): Result.Result<void, string> => {
  if (isolation === undefined) {
    return grants === undefined
      ? Result.void
      : Result.fail(`${sourceOf(input, "grant")}: this setting requires --isolation required`)
  }
  const auth = lookUp(input, "adminAuth")
  return auth?.texts.at(-1) === "optional"
    ? Result.fail(
      `${auth.from}: must be "required" on a node that isolates functions (${sourceOf(input, "isolation")})`
    )
    : Result.void
}

/** Rejects a wildcard address, which can be bound but not advertised. */
const checkAdvertise = (input: Input, { advertise, bind }: Fields): Result.Result<void, string> => {
  const { host } = advertise ?? bind
  if (host !== "0.0.0.0" && !/^[0:]+$/.test(host)) return Result.void
  const example = `such as eth0:${bind.port || 7946} or 10.0.0.0/8:${bind.port || 7946}`
  return Result.fail(
    advertise === undefined
      ? `--advertise: specify the address that other members use to reach this machine, ${example}`
      : `${sourceOf(input, "advertise")}: other members cannot reach ${host}; use a specific address, ${example}`
  )
}

const defaultName = (input: Input, bind: Endpoint): Result.Result<string, string> => {
  if (bind.port === 0) {
    return Result.fail("--name: required when the gossip port is 0, because the default name includes the port")
  }
  const host = input.hostname.replace(/[^A-Za-z0-9._-]/g, "-").replace(/^[^A-Za-z0-9]+/, "").slice(0, 57)
  return Result.succeed(`${host === "" ? "node" : host}-${bind.port}`)
}

const defaultDataDir = ({ home }: Input, name: string): Result.Result<string, string> =>
  home === undefined
    ? Result.fail(
      "--data-dir: specify a data directory; the default, ~/.shoal/NAME, cannot be used because no home directory was found"
    )
    : Result.succeed(`${home}/.shoal/${name}`)

const maxHandlers = 32

const readHandlers = (input: Input): Result.Result<{ handlers?: Handler.Settings }, string> =>
  Result.gen(function*() {
    const limitMs = yield* read(input, "handlerTimeout")
    const onCount = nonEmptyTexts(input, "on").length
    if (onCount + nonEmptyTexts(input, "eventHandler").length > maxHandlers) {
      const from = sourceOf(input, onCount > maxHandlers ? "on" : "eventHandler")
      return yield* Result.fail(`${from}: at most ${maxHandlers} event handlers are allowed`)
    }
    const handlers = [...(yield* read(input, "on")) ?? [], ...(yield* read(input, "eventHandler")) ?? []]
    return handlers.length === 0 ? {} : { handlers: { handlers, limitMs } }
  })

const readAcme = (input: Input): Result.Result<{ acme?: Acme }, string> =>
  Result.gen(function*() {
    const email = yield* read(input, "acmeEmail")
    if (email !== undefined) {
      return { acme: { email, directory: yield* read(input, "acmeDirectory"), ca: yield* read(input, "acmeCa") } }
    }
    const lone = sourceOf(input, ...keysOf("acme"))
    return lone === undefined ? {} : yield* Result.fail(`${lone}: this setting requires --acme-email`)
  })

const readReleases = (input: Input): Result.Result<{ releases?: Releases }, string> =>
  Result.gen(function*() {
    const lone = isGiven(input, "releases") ? undefined : sourceOf(input, ...keysOf("releases"))
    if (lone !== undefined) {
      return yield* Result.fail(`${lone}: this setting requires a release source, such as --releases npm:shoal`)
    }
    const source = yield* read(input, "releases")
    if (source === undefined) return {} // Upgrades are disabled, so the other settings are ignored.
    const policy = yield* read(input, "releasePolicy")
    const key = yield* read(input, "releaseKey")
    const steps = {
      shares: yield* read(input, "releaseShares"),
      holdMs: yield* read(input, "releaseHold"),
      calls: yield* read(input, "releaseCalls")
    }
    const plan = yield* Result.mapError(
      UpgradeSettings.makePlan(steps, yield* read(input, "releaseDeadline")),
      (why) => `${sourceOf(input, "releaseDeadline", "releaseHold")}: ${why}`
    )
    const infrastructure = yield* read(input, "infrastructure")
    return { releases: { source, policy, ...(key && { key }), plan, ...(infrastructure && { infrastructure }) } }
  })
