/** Reads an embedded node's settings from SHOAL_* variables and the SHOAL_CONFIG file. A custom `ConfigProvider`
 * takes precedence over the process environment. */
import * as ConfigProvider from "effect/ConfigProvider"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import { homedir, hostname } from "node:os"
import process from "node:process"
import * as LibraryLog from "../membership/LibraryLog.ts"
import * as KeySettings from "./KeySettings.ts"
import { SettingsError } from "./SettingsError.ts"
import * as Interfaces from "../../os/Interfaces.ts"
import * as TextFile from "../../os/TextFile.ts"
import * as ConfigurationFile from "./ConfigurationFile.ts"
import * as NodeSettings from "../../platform/config/NodeSettings.ts"
import { headersVariable } from "../../platform/config/PublicSettings.ts"
import * as SettingTable from "../../platform/config/SettingTable.ts"

/** A copy of SHOAL_KEY. The variable is unset after it is read, so that functions and event handlers cannot inherit it.
 * This copy is used if the layer is built again. */
let savedKey: string | undefined

type Variables = Readonly<Record<string, string | undefined>>

const variables: Effect.Effect<Variables, SettingsError> = Effect.gen(function*() {
  const env = { ...process.env }
  savedKey = env["SHOAL_KEY"] ?? savedKey
  Reflect.deleteProperty(process.env, "SHOAL_KEY")
  const { mapUnsafe } = yield* Effect.context()
  // Only use a custom provider. The default provider caches the environment on first use, so it may be stale.
  const given = mapUnsafe.has(ConfigProvider.ConfigProvider.key) ? yield* provided : {}
  return { ...env, SHOAL_KEY: savedKey, ...given }
})

const settings: ReadonlyArray<Pick<SettingTable.Setting, "env" | "separator">> = [
  { env: "SHOAL_CONFIG" },
  { env: "SHOAL_KEY" },
  { env: "SHOAL_KEY_FILE" },
  { env: headersVariable },
  ...Object.values(SettingTable.settings)
]

const provided: Effect.Effect<Variables, SettingsError> = Effect.gen(function*() {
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
}).pipe(Effect.mapError(({ message }) => new SettingsError({ reason: "file", message })))

/** Reads the same settings as `shoal up` and passes them to `run`. SHOAL_LOG_LEVEL applies to the services that
 * `run` builds and to any Shoal layer that depends on those services. */
export const use = <A, E, R>(
  run: (config: Config) => Effect.Effect<Context.Context<A>, E, R>
): Effect.Effect<Context.Context<A>, E | SettingsError, R> =>
  Effect.flatMap(read, ({ logs, ...config }) => {
    const level = logs ? NodeSettings.severities[config.logLevel] : undefined
    return Effect.map(LibraryLog.at(level, run(config)), (services) => Context.add(services, LibraryLog.Level, level))
  })

type Config = Omit<Effect.Success<typeof read>, "logs">

const read = Effect.gen(function*() {
  const env = yield* variables
  const file = yield* ConfigurationFile.read(env["SHOAL_CONFIG"])
  const keys = yield* KeySettings.read({}, env, file?.values)
  yield* KeySettings.inspect({}, env, file?.values)
  const resolved = NodeSettings.resolve({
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
  return Result.isSuccess(resolved)
    ? {
      ...resolved.success,
      keys,
      hiddenPaths: KeySettings.privateFiles({}, env, file),
      logs: env["SHOAL_LOG_LEVEL"] !== undefined
    }
    : yield* new SettingsError({ reason: "usage", message: resolved.failure })
})
