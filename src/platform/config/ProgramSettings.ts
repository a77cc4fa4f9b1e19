/** Expands the `Settings` of an embedded node into a full `NodeConfig`, using the same defaults as `shoal up`. */
import * as Redacted from "effect/Redacted"
import * as Result from "effect/Result"
import { homedir } from "node:os"
import * as Path from "node:path"
import * as TagOptions from "../../library/peers/TagOptions.ts"
import * as Endpoint from "../../library/settings/Endpoint.ts"
import * as KeySettings from "../../library/settings/KeySettings.ts"
import { SettingsError } from "../../library/settings/SettingsError.ts"
import type { Address } from "../../library/swim/Member.ts"
import type { NodeConfig, Settings } from "./NodeConfig.ts"
import * as PublicSettings from "./PublicSettings.ts"
import * as QueueSetting from "./QueueSetting.ts"
import { rows } from "./SettingTable.ts"

const loopback = "127.0.0.1"

/** Applies the defaults and validates each setting separately. Conflicts between settings are detected when the node
 * starts. */
export const resolve = (settings: Settings): Result.Result<NodeConfig, SettingsError> =>
  Result.gen(function*() {
    const { adminDomain, advertise, data, keys = [], public: plain, publicTls, rpc, tags = {}, ...rest } = settings
    const bind = yield* address("bind", settings.bind ?? rows.bind.default)
    if (rest.queue !== undefined) {
      yield* Result.mapError(QueueSetting.parse(Redacted.value(rest.queue)), (why) => toSettingsError("queue", why))
    }
    if (rest.kvMaxBytes !== undefined && !(Number.isSafeInteger(rest.kvMaxBytes) && rest.kvMaxBytes > 0)) {
      return yield* Result.fail(toSettingsError("kvMaxBytes", "expected a positive number of bytes"))
    }
    const peerDefault = { host: bind.host, port: 0 }
    return {
      ...rest,
      bind,
      ...(advertise === undefined ? {} : { advertise: yield* address("advertise", advertise) }),
      http: yield* address("http", settings.http ?? rows.http.default),
      ...(plain === undefined ? {} : { public: yield* publicAddress("public", plain) }),
      ...(publicTls === undefined ? {} : { publicTls: yield* publicAddress("publicTls", publicTls) }),
      ...(adminDomain === undefined ? {} : { adminDomain: yield* host("adminDomain", adminDomain) }),
      rpc: yield* address("rpc", rpc ?? peerDefault),
      data: yield* address("data", data ?? peerDefault),
      keys: yield* Result.mapError(KeySettings.parse(keys), (problem) => toSettingsError("keys", problem)),
      join: settings.join ?? [],
      dataDir: settings.dataDir ?? (yield* resolveDataDir(settings.name)),
      profile: settings.profile ?? rows.profile.default,
      tags: yield* Result.mapError(TagOptions.texts(tags), ({ message }) => toSettingsError("tags", message)),
      release: settings.release ?? "0",
      label: settings.label ?? rows.label.default
    }
  })

const toSettingsError = (setting: keyof NodeConfig, problem: string): SettingsError =>
  new SettingsError({ reason: "usage", message: `setting "${setting}": ${problem}` })

const address = (setting: keyof NodeConfig, given: Address | string): Result.Result<Address, SettingsError> => {
  if (typeof given !== "string") return Result.succeed(given)
  return Result.mapBoth(Endpoint.parse(given.trim()), {
    onFailure: (problem) => toSettingsError(setting, problem),
    onSuccess: (at) => at.host.toLowerCase() === "localhost" ? { ...at, host: loopback } : at
  })
}

const publicAddress = (setting: keyof NodeConfig, given: Address | string): Result.Result<Address, SettingsError> =>
  address(setting, typeof given === "string" ? PublicSettings.parseBarePort(given) ?? given : given)

const host = (setting: keyof NodeConfig, given: string): Result.Result<string, SettingsError> =>
  Result.mapError(PublicSettings.parseAdminDomain(given), (problem) => toSettingsError(setting, problem))

/** Returns the default data directory, `~/.shoal/NAME`. */
const resolveDataDir = (name: string): Result.Result<string, SettingsError> => {
  const home = findHome()
  if (home === "") {
    return Result.fail(
      toSettingsError(
        "dataDir",
        "specify a directory; the default cannot be used because no home directory was found"
      )
    )
  }
  return /^[A-Za-z0-9][A-Za-z0-9._-]*$/.test(name)
    ? Result.succeed(Path.join(home, ".shoal", name))
    : Result.fail(
      toSettingsError(
        "dataDir",
        `specify a directory; the node name "${name.slice(0, 128)}" is not a valid directory name`
      )
    )
}

const findHome = (): string => {
  try {
    return homedir()
  } catch {
    return ""
  }
}
