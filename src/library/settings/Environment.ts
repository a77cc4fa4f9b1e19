/** Reads the settings of a member or an embedded node from SHOAL_* variables and the SHOAL_CONFIG file. A custom `ConfigProvider`
 * takes precedence over the process environment. */
import * as ConfigProvider from "effect/ConfigProvider"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import { homedir, hostname } from "node:os"
import process from "node:process"
import * as Interfaces from "../../os/net/Interfaces.ts"
import * as TextFile from "../../os/text/TextFile.ts"
import type * as ClusterKey from "../membership/ClusterKey.ts"
import * as LibraryLog from "../membership/LibraryLog.ts"
import * as ConfigurationFile from "./ConfigurationFile.ts"
import * as KeySettings from "./KeySettings.ts"
import * as MemberConfig from "./MemberConfig.ts"
import { namesOf, type Row } from "./Setting.ts"
import { SettingsError } from "./SettingsError.ts"

/** A copy of SHOAL_KEY. The variable is unset after it is read, so that functions and event handlers cannot inherit it.
 * This copy is used if the layer is built again. */
let savedKey: string | undefined

type Variables = Readonly<Record<string, string | undefined>>

/** A program's settings. */
export interface Settings<Config> {
  readonly rows: Readonly<Record<string, Row>>
  /** The variables that it reads and that have no row. */
  readonly otherVariables?: ReadonlyArray<string>
  readonly resolve: (input: MemberConfig.Input & { readonly home: string }) => Result.Result<Config, string>
}

export interface Keys {
  readonly keys: ReadonlyArray<ClusterKey.Secret>
  /** The files that may contain credentials. */
  readonly hiddenPaths: ReadonlyArray<string>
}

const variables = Effect.fnUntraced(function*(settings: Settings<unknown>): Effect.fn.Return<Variables, SettingsError> {
  const env = { ...process.env }
  savedKey = env["SHOAL_KEY"] ?? savedKey
  Reflect.deleteProperty(process.env, "SHOAL_KEY")
  const { mapUnsafe } = yield* Effect.context()
  // Only use a custom provider. The default provider caches the environment on first use, so it may be stale.
  const given = mapUnsafe.has(ConfigProvider.ConfigProvider.key) ? yield* provided(settings) : {}
  return { ...env, SHOAL_KEY: savedKey, ...given }
})

const provided = Effect.fnUntraced(function*({ otherVariables = [], rows }: Settings<unknown>) {
  const settings = [
    ...["SHOAL_CONFIG", "SHOAL_KEY", "SHOAL_KEY_FILE", ...otherVariables].map((env) => ({ env, separator: undefined })),
    ...Object.values(rows).map((row) => ({ env: namesOf(row).env, separator: row.separator }))
  ]
  const provider = yield* ConfigProvider.ConfigProvider
  const found: Record<string, string> = {}
  for (const { env, separator = "," } of settings) {
    const node = yield* provider.load([env])
    if (node?.value !== undefined) found[env] = node.value
    else if (node?._tag === "Array") {
      const texts: Array<string> = []
      for (let i = 0; i < node.length; i++) texts.push((yield* provider.load([env, i]))?.value ?? "")
      found[env] = texts.join(separator)
    }
  }
  return found
}, Effect.mapError(({ message }) => new SettingsError({ reason: "file", message })))

/** Reads the settings and passes them to `run`. SHOAL_LOG_LEVEL applies to the services that `run` builds and to any
 * Shoal layer that depends on those services. */
export const use = Effect.fnUntraced(function*<Config extends { readonly logLevel: MemberConfig.LogLevel }, A, E, R>(
  settings: Settings<Config>,
  run: (config: Config & Keys) => Effect.Effect<Context.Context<A>, E, R>
): Effect.fn.Return<Context.Context<A>, E | SettingsError, R> {
  const env = yield* variables(settings)
  const file = yield* ConfigurationFile.read(env["SHOAL_CONFIG"])
  const keys = yield* KeySettings.read({}, env, file?.values)
  yield* KeySettings.inspect({}, env, file?.values)
  const resolved = settings.resolve({
    flags: {},
    env,
    file,
    hostname: hostname(),
    addressOn: Interfaces.find,
    textOf: TextFile.readSync,
    home: homedir(),
    version: "0",
    keyed: keys.length > 0
  })
  if (Result.isFailure(resolved)) return yield* new SettingsError({ reason: "usage", message: resolved.failure })
  const config = { ...resolved.success, keys, hiddenPaths: KeySettings.privateFiles({}, env, file) }
  const level = env["SHOAL_LOG_LEVEL"] === undefined ? undefined : MemberConfig.severities[config.logLevel]
  return Context.add(yield* LibraryLog.at(level, run(config)), LibraryLog.Level, level)
})
