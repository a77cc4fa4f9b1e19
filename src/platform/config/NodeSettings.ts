/** Resolves a node's configuration from flags, SHOAL_* variables and the configuration file, in that order of
 * precedence. Errors say where the invalid value came from. PURE. */
import * as Result from "effect/Result"
import type * as Handler from "../../library/hooks/Handler.ts"
import * as MemberConfig from "../../library/settings/MemberConfig.ts"
import { each, oneOf } from "../../library/settings/Setting.ts"
import * as SettingReader from "../../library/settings/SettingReader.ts"
import * as AdminAuth from "./AdminAuth.ts"
import * as IsolationSettings from "./IsolationSettings.ts"
import type { Acme, NodeConfig, Releases } from "./NodeConfig.ts"
import * as PublicSettings from "./PublicSettings.ts"
import { type Key, rows } from "./SettingTable.ts"
import * as UpgradeSettings from "./UpgradeSettings.ts"

export { type File, parse as parseFile } from "../../library/settings/ConfigurationParser.ts"
export { severities } from "../../library/settings/MemberConfig.ts"
export { logLevels } from "../../library/settings/MemberTable.ts"

export interface UpConfig extends NodeConfig {
  readonly logLevel: MemberConfig.LogLevel
  readonly handlers?: Handler.Settings
}

/** Raw flag values. An omitted flag is undefined, or an empty array if it is repeatable. */
export type Flags = { readonly [K in Key]?: string | ReadonlyArray<string> | undefined }

export interface Input extends MemberConfig.Input {
  readonly flags: Flags
  readonly home: string | undefined
}

type Fields = SettingReader.Fields<typeof rows>

const reader = SettingReader.make(rows)
const { keysOf, read, readFields, sourceOf } = reader

export const { isGiven, lookUp } = reader

export const resolve = (input: Input): Result.Result<UpConfig, string> =>
  Result.gen(function*() {
    yield* checkPublic(input)
    const fields = yield* readFields(input)
    yield* MemberConfig.checkAdvertise(input, fields)
    const name = fields.name ?? (yield* MemberConfig.defaultName(input, fields.bind))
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
      ...yield* MemberConfig.readHandlers(input),
      ...yield* readAcme(input),
      ...yield* readReleases(input)
    }
    yield* checkSecurity(input, config)
    return config
  })

/** The settings of `Node.layerFromEnv`. */
export const environment = { rows, otherVariables: [PublicSettings.headersVariable], resolve } as const

const checkPublic = (input: Input): Result.Result<void, string> => {
  const listener = sourceOf(input, "publicTls", "public")
  const domain = sourceOf(input, "adminDomain")
  if (domain !== undefined && listener === undefined) {
    return Result.fail(`${domain}: the admin domain is served over HTTPS; add --public-tls :443`)
  }
  return Result.void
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

const checkSecurity = (input: Input, config: NodeConfig): Result.Result<void, string> => {
  if (config.grants !== undefined && IsolationSettings.resolve(config) === "off") {
    return Result.fail(`${sourceOf(input, "grant")}: this setting requires --isolation required`)
  }
  const conflict = AdminAuth.findConflict(config)
  return conflict === undefined ? Result.void : Result.fail(`${sourceOf(input, "adminAuth")}: ${conflict}`)
}

const defaultDataDir = ({ home }: Input, name: string): Result.Result<string, string> =>
  home === undefined
    ? Result.fail(
      "--data-dir: specify a data directory; the default, ~/.shoal/NAME, cannot be used because no home directory was found"
    )
    : Result.succeed(`${home}/.shoal/${name}`)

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
      return yield* Result.fail(
        `${lone}: this setting requires a release source, such as --releases npm:@your-scope/shoal`
      )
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
