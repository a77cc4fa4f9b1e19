/** Resolves a node's configuration from flags, SHOAL_* variables and the configuration file, in that order of
 * precedence. Errors say where the invalid value came from. PURE. */
import * as Duration from "effect/Duration"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import type * as Handler from "../hooks/Handler.ts"
import * as DurationText from "../os/DurationText.ts"
import * as JsonText from "../os/JsonText.ts"
import * as AcmeSettings from "./AcmeSettings.ts"
import * as Endpoint from "./Endpoint.ts"
import * as HandlerSettings from "./HandlerSettings.ts"
import { maxLingerMs, type NodeConfig } from "./NodeConfig.ts"
import * as PublicSettings from "./PublicSettings.ts"
import * as QueueSetting from "./QueueSetting.ts"
import * as UpgradeSettings from "./UpgradeSettings.ts"

export interface UpConfig extends NodeConfig {
  readonly logLevel: LogLevel
  readonly handlers?: Handler.Settings
}

export const profiles: ReadonlyArray<NodeConfig["profile"]> = ["lan", "wan", "local"]

export type LogLevel = "trace" | "debug" | "info" | "warn" | "error" | "none"
export const logLevels: ReadonlyArray<LogLevel> = ["trace", "debug", "info", "warn", "error", "none"]

/** Maps log levels to Effect's names. */
export const severities = {
  trace: "Trace",
  debug: "Debug",
  info: "Info",
  warn: "Warn",
  error: "Error",
  none: "None"
} as const satisfies Record<LogLevel, string>

export interface Setting {
  readonly flag: string
  readonly env: string
  readonly metavar: string
  readonly description: string
  /** The default value, as shown in the help. */
  readonly default?: string
  /** The flag is repeatable, and its environment variable is a comma-separated list. */
  readonly repeated?: true
  /** Values in the environment variable are separated by newlines instead of commas. */
  readonly lines?: true
}

/** All `shoal up` settings, in the order that the help shows them. */
export const settings = {
  name: {
    flag: "name",
    env: "SHOAL_NAME",
    metavar: "NAME",
    description: "Node name, unique within the cluster",
    default: "host name and gossip port"
  },
  bind: {
    flag: "bind",
    env: "SHOAL_BIND",
    metavar: "HOST:PORT",
    description: "UDP and TCP address for gossip; HOST may be an interface (eth0) or a subnet (10.0.0.0/8)",
    default: "127.0.0.1:7946"
  },
  advertise: {
    flag: "advertise",
    env: "SHOAL_ADVERTISE",
    metavar: "HOST:PORT",
    description: "Gossip address to advertise to other members",
    default: "the bound address"
  },
  join: {
    flag: "join",
    env: "SHOAL_JOIN",
    metavar: "HOST:PORT",
    description: "Join the cluster through this gossip address, retrying until it responds; repeatable",
    repeated: true
  },
  http: {
    flag: "http",
    env: "SHOAL_HTTP",
    metavar: "HOST:PORT",
    description: "HTTP address for function calls and the admin API",
    default: "127.0.0.1:8080"
  },
  ...PublicSettings.settings,
  ...AcmeSettings.settings,
  adminAuth: {
    flag: "admin-auth",
    env: "SHOAL_ADMIN_AUTH",
    metavar: "MODE",
    description: "Whether local admin API requests need a token: optional or required (recommended in production)",
    default: "optional"
  },
  keepAlive: {
    flag: "keep-alive",
    env: "SHOAL_KEEP_ALIVE",
    metavar: "DURATION",
    description: "Idle timeout for HTTP connections; must exceed your load balancer's idle timeout",
    default: "620s"
  },
  fastHttp: {
    flag: "fast-http",
    env: "SHOAL_FAST_HTTP",
    metavar: "on|off",
    description: "Serve simple function calls on a fast path that bypasses node:http",
    default: "on"
  },
  trustProxy: {
    flag: "trust-proxy",
    env: "SHOAL_TRUST_PROXY",
    metavar: "ADDRESS",
    description:
      "Trust forwarding headers from this proxy: an IP address, a subnet, `loopback` or `none`; repeatable. Also " +
      "list `x-forwarded-host` or `x-forwarded-prefix` to trust that header on the public listeners",
    default: "loopback, except for X-Forwarded-Host",
    repeated: true
  },
  rpc: {
    flag: "rpc",
    env: "SHOAL_RPC",
    metavar: "HOST:PORT",
    description: "Address for control connections between nodes; use port 0 to pick a free port",
    default: "host of --bind, port 0"
  },
  data: {
    flag: "data",
    env: "SHOAL_DATA",
    metavar: "HOST:PORT",
    description: "Address for calls forwarded between nodes; use port 0 to pick a free port",
    default: "host of --bind, port 0"
  },
  datagramSize: {
    flag: "datagram-size",
    env: "SHOAL_DATAGRAM_SIZE",
    metavar: "BYTES",
    description: "Maximum gossip datagram size; adjust it for networks with an unusual MTU",
    default: "1400"
  },
  dataDir: {
    flag: "data-dir",
    env: "SHOAL_DATA_DIR",
    metavar: "DIR",
    description: "Directory for functions and cluster state; each node needs its own",
    default: "~/.shoal/NAME"
  },
  profile: {
    flag: "profile",
    env: "SHOAL_PROFILE",
    metavar: "lan|wan|local",
    description: "Failure detection preset",
    default: "lan"
  },
  tag: {
    flag: "tag",
    env: "SHOAL_TAG",
    metavar: "KEY=VALUE",
    description: "Tag to advertise to other members; repeatable",
    repeated: true
  },
  release: {
    flag: "release",
    env: "SHOAL_RELEASE",
    metavar: "VERSION",
    description: "Version to advertise to other members",
    default: "the Shoal version"
  },
  label: {
    flag: "label",
    env: "SHOAL_LABEL",
    metavar: "LABEL",
    description: "Label that identifies the cluster; nodes with a different label cannot join",
    default: "shoal"
  },
  membersFile: {
    flag: "members-file",
    env: "SHOAL_MEMBERS_FILE",
    metavar: "FILE",
    description: "Write the member list to this JSON file whenever the list changes"
  },
  linger: {
    flag: "linger",
    env: "SHOAL_LINGER",
    metavar: "DURATION",
    description: "How long to keep serving during shutdown, so load balancers can redirect traffic",
    default: "5s"
  },
  ...QueueSetting.settings,
  ...HandlerSettings.settings,
  ...UpgradeSettings.settings,
  logLevel: {
    flag: "log-level",
    env: "SHOAL_LOG_LEVEL",
    metavar: "LEVEL",
    description: `Minimum log level: ${logLevels.join(", ")}`,
    default: "info"
  }
} as const satisfies Record<string, Setting>

export type Key = keyof typeof settings

/** Raw flag values. An omitted flag is undefined, or an empty array if it is repeatable. */
export type Flags = { readonly [K in Key]?: string | ReadonlyArray<string> | undefined }

/** A parsed configuration file, keyed by flag name. */
export interface File {
  readonly path: string
  readonly values: Readonly<Record<string, string | ReadonlyArray<string>>>
}

export interface Input {
  readonly flags: Flags
  readonly file?: File | undefined
  /** Whether a cluster key is configured. Without a key, the node can only use loopback addresses. */
  readonly keyed?: boolean
  readonly env: Readonly<Record<string, string | undefined>>
  readonly hostname: string
  /** Looks up this machine's address on a network interface or subnet. */
  readonly addressOn?: (place: string) => string | undefined
  /** Reads a small text file, or returns undefined if it is unreadable. */
  readonly textOf?: (path: string) => string | undefined
  readonly home: string | undefined
  readonly version: string
}

export const resolve = (input: Input): Result.Result<UpConfig, string> =>
  Result.gen(function*() {
    const bind = yield* listener(input, "bind", "127.0.0.1:7946")
    const peerDefault = Endpoint.format({ ...bind, port: 0 }) // RPC and data default to the gossip host.
    const advertise = yield* resolveAdvertise(input, bind)
    const http = yield* listener(input, "http", "127.0.0.1:8080")
    const rpc = yield* listener(input, "rpc", peerDefault)
    const data = yield* listener(input, "data", peerDefault)
    const join = yield* seeds(input)
    const name = yield* nodeName(input, bind)
    const dataDir = yield* resolveDataDir(input, name)
    const profile = yield* choice(input, "profile", profiles, "lan")
    const logLevel = yield* choice(input, "logLevel", logLevels, "info")
    const tags = yield* tagsOf(input)
    const release = yield* parseIdentifier(input, "release", input.version)
    const label = yield* parseIdentifier(input, "label", "shoal")
    const membersFile = yield* path(input, "membersFile")
    const keepAliveMs = yield* keepAlive(input)
    const fastHttp = yield* choice(input, "fastHttp", ["on", "off"], "on")
    const adminAuth = yield* choice(input, "adminAuth", ["optional", "required"], "optional")
    const publicSettings = yield* PublicSettings.resolve({
      get: (key) => getLast(input, key),
      parseAddress: (given) => parseLocalAddress(input, given),
      keyed: input.keyed === true
    })
    const trustProxy = yield* proxies(input)
    const lingerMs = yield* linger(input)
    const datagramBytes = yield* datagramSize(input)
    const handlers = yield* HandlerSettings.resolve((key) => getAll(input, key))
    const acme = yield* AcmeSettings.resolve((key) => getLast(input, key), input)
    const releases = yield* UpgradeSettings.resolve((key) => getLast(input, key), input.textOf ?? (() => undefined))
    return {
      name,
      bind,
      ...(advertise === undefined ? {} : { advertise }),
      join,
      http,
      rpc,
      data,
      dataDir,
      profile,
      tags,
      release,
      label,
      ...(membersFile === undefined ? {} : { membersFile }),
      ...(keepAliveMs === undefined ? {} : { keepAliveMs }),
      ...(fastHttp === "on" ? {} : { fastHttp: false }),
      ...(adminAuth === "optional" ? {} : { adminAuth }),
      ...publicSettings,
      ...yield* QueueSetting.resolve(getLast(input, "queue")),
      ...(trustProxy === undefined ? {} : { trustProxy }),
      ...(lingerMs === undefined ? {} : { lingerMs }),
      ...(datagramBytes === undefined ? {} : { datagramBytes }),
      ...(handlers === undefined ? {} : { handlers }),
      ...(acme === undefined ? {} : { acme }),
      ...(releases === undefined ? {} : { releases }),
      logLevel
    }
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
    const setting: Setting | undefined = Object.values(settings).find(({ flag }) => flag === name)
    if (keySettings.has(name)) continue
    if (setting === undefined) return Result.fail(`${path}: unknown setting "${name}"`)
    if (typeof value !== "string" && setting.repeated !== true) return Result.fail(`${path}: ${name} takes one value`)
  }
  return Result.succeed({ path, values })
}

export interface RawValue {
  readonly text: string
  /** The flag, variable or file to mention in errors. */
  readonly from: string
}

export const getAll = (
  { env, file, flags }: Pick<Input, "flags" | "env" | "file">,
  key: Key
): ReadonlyArray<RawValue> => {
  const setting: Setting = settings[key]
  const given = list(flags[key])
  if (given.length > 0) return given.map((text) => ({ text: text.trim(), from: `--${setting.flag}` }))
  const variable = env[setting.env]
  if (variable !== undefined && variable !== "") {
    const texts = setting.repeated === true ? variable.split(setting.lines === true ? "\n" : ",") : [variable]
    return texts.map((text) => ({ text: text.trim(), from: setting.env }))
  }
  return list(file?.values[setting.flag]).map((text) => ({ text: text.trim(), from: `${file?.path}: ${setting.flag}` }))
}

const list = (value: string | ReadonlyArray<string> | undefined): ReadonlyArray<string> =>
  value === undefined ? [] : typeof value === "string" ? [value] : value

const getLast = (input: Pick<Input, "flags" | "env" | "file">, key: Key): RawValue | undefined =>
  getAll(input, key).at(-1)

const endpoint = (given: RawValue): Result.Result<Endpoint.Endpoint, string> =>
  Result.mapError(Endpoint.parse(given.text), (why) => {
    const isFolder = given.from === "--data" && given.text.includes("/")
    return `${given.from}: ${why}${isFolder ? "; did you mean --data-dir?" : ""}`
  })

/** Parses a local address whose host may be an interface name or a subnet. */
const parseLocalAddress = ({ addressOn }: Input, given: RawValue): Result.Result<Endpoint.Endpoint, string> => {
  const [, bracketed, plain, port = ""] = /^(?:\[([^[\]]+)\]|([^[\]:]+)):(\d{1,5})$/.exec(given.text) ?? []
  const place = bracketed ?? plain ?? ""
  const isSubnet = place.includes("/") && isNetwork(place)
  const host = isSubnet || plain !== undefined && !Endpoint.isIPv4(plain) ? addressOn?.(place) : undefined
  return isSubnet && host === undefined
    ? Result.fail(`${given.from}: no local address is in the subnet ${place}`)
    : endpoint(host === undefined ? given : { ...given, text: Endpoint.format({ host, port: Number(port) }) })
}

const listener = (input: Input, key: "bind" | "http" | "rpc" | "data", fallback: string) => {
  const given = getLast(input, key) ?? { text: fallback, from: `--${settings[key].flag}` }
  return Result.flatMap(parseLocalAddress(input, given), (at): Result.Result<Endpoint.Endpoint, string> => {
    if (!Endpoint.isLoopback(at.host) && input.keyed !== true) {
      return Result.fail(
        `${given.from}: ${at.host} is reachable from other machines, so the node needs a cluster key; create one with ` +
          "`shoal key generate` and pass it with --key-file or SHOAL_KEY, or use a loopback address such as " +
          Endpoint.format({ ...at, host: "127.0.0.1" })
      )
    }
    return Result.succeed(at.host.toLowerCase() === "localhost" ? { ...at, host: "127.0.0.1" } : at)
  })
}

const connectable = (given: RawValue, parsed = endpoint(given)): Result.Result<Endpoint.Endpoint, string> =>
  Result.flatMap(
    parsed,
    (at) =>
      at.port === 0
        ? Result.fail(`${given.from}: "${given.text}" must have a non-zero port`)
        : Result.succeed(at)
  )

/** Whether the host is a wildcard address, which can be bound but not advertised. */
const isUnspecified = ({ host }: Endpoint.Endpoint): boolean => host === "0.0.0.0" || /^[0:]+$/.test(host)

const resolveAdvertise = (
  input: Input,
  bind: Endpoint.Endpoint
): Result.Result<Endpoint.Endpoint | undefined, string> => {
  const given = getLast(input, "advertise")
  const example = `such as eth0:${bind.port || 7946} or 10.0.0.0/8:${bind.port || 7946}`
  if (given === undefined) {
    return isUnspecified(bind)
      ? Result.fail(`--advertise: specify the address that other members use to reach this machine, ${example}`)
      : Result.succeed(undefined)
  }
  return Result.flatMap(
    connectable(given, parseLocalAddress(input, given)),
    (at) => {
      if (isUnspecified(at)) {
        return Result.fail(`${given.from}: other members cannot reach ${at.host}; use a specific address, ${example}`)
      }
      return Endpoint.isIPv4(at.host) || Endpoint.isIPv6(at.host)
        ? Result.succeed(at)
        : Result.fail(`${given.from}: "${at.host}" must be an IP address, not a host name`)
    }
  )
}

const seeds = (input: Input): Result.Result<ReadonlyArray<string>, string> => {
  const given = getAll(input, "join").filter(({ text }) => text !== "")
  if (given.length > 64) {
    return Result.fail(`${given[0]?.from}: ${given.length} addresses given, but at most 64 are allowed`)
  }
  return Result.all(given.map((seed) => Result.map(connectable(seed), Endpoint.format)))
}

const namePattern = /^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$/

const nodeName = (input: Input, bind: Endpoint.Endpoint): Result.Result<string, string> => {
  const given = getLast(input, "name")
  if (given !== undefined) {
    return namePattern.test(given.text) ? Result.succeed(given.text) : Result.fail(
      `${given.from}: "${given.text}" is not a valid node name; use 1 to 63 letters, digits, dots, dashes or underscores`
    )
  }
  if (bind.port === 0) {
    return Result.fail("--name: required when the gossip port is 0, because the default name includes the port")
  }
  const host = input.hostname.replace(/[^A-Za-z0-9._-]/g, "-").replace(/^[^A-Za-z0-9]+/, "").slice(0, 57)
  return Result.succeed(`${host === "" ? "node" : host}-${bind.port}`)
}

const resolveDataDir = (input: Input, name: string): Result.Result<string, string> =>
  Result.flatMap(path(input, "dataDir"), (given) => {
    if (given !== undefined) return Result.succeed(given)
    return input.home === undefined
      ? Result.fail(
        "--data-dir: specify a data directory; the default, ~/.shoal/NAME, cannot be used because no home directory was found"
      )
      : Result.succeed(`${input.home}/.shoal/${name}`)
  })

const path = (input: Pick<Input, "flags" | "env" | "file">, key: Key): Result.Result<string | undefined, string> => {
  const given = getLast(input, key)
  if (given === undefined) return Result.succeed(undefined)
  return given.text === "" ? Result.fail(`${given.from}: the path must not be empty`) : Result.succeed(given.text)
}

const linger = (input: Input): Result.Result<number | undefined, string> => {
  const given = getLast(input, "linger")
  if (given === undefined) return Result.succeed(undefined)
  const duration = DurationText.parse(given.text === "0" ? "0s" : given.text, { allowZero: true })
  return Option.isSome(duration) && Duration.toMillis(duration.value) <= maxLingerMs
    ? Result.succeed(Duration.toMillis(duration.value))
    : Result.fail(`${given.from}: "${given.text}" must be a duration of at most one hour, such as 0s, 500ms or 30s`)
}

const datagramSize = (input: Input): Result.Result<number | undefined, string> => {
  const given = getLast(input, "datagramSize")
  if (given === undefined) return Result.succeed(undefined)
  const bytes = /^\d{4,5}$/.test(given.text) ? Number(given.text) : 0
  return bytes >= 1200 && bytes <= 65_507
    ? Result.succeed(bytes)
    : Result.fail(`${given.from}: "${given.text}" must be between 1200 and 65507 bytes`)
}

/** Whether a setting was set explicitly by a flag, a variable or the file. */
export const isGiven = (input: Pick<Input, "flags" | "env" | "file">, key: Key): boolean =>
  getLast(input, key) !== undefined

const choice = <const A extends string>(input: Input, key: Key, options: ReadonlyArray<A>, fallback: A) => {
  const given = getLast(input, key)
  if (given === undefined) return Result.succeed(fallback)
  const found = options.find((option) => option === given.text)
  return found === undefined
    ? Result.fail(`${given.from}: "${given.text}" is not one of ${options.join(", ")}`)
    : Result.succeed(found)
}

/** The size limit for all tags combined. Tags share the 512 bytes of member metadata with the node's addresses. */
const tagBytes = 256

const tagsOf = (input: Input): Result.Result<Record<string, string>, string> => {
  const tags: Record<string, string> = {}
  let size = 0
  for (const { from, text } of getAll(input, "tag")) {
    if (text === "") continue
    const at = text.indexOf("=")
    const key = text.slice(0, at)
    if (at < 1 || !/^[A-Za-z0-9][A-Za-z0-9._/-]{0,62}$/.test(key)) {
      return Result.fail(`${from}: "${text}" is not KEY=VALUE, such as zone=a`)
    }
    tags[key] = text.slice(at + 1)
    size += new TextEncoder().encode(text).length
    if (size > tagBytes) return Result.fail(`${from}: the tags exceed the limit of ${tagBytes} bytes`)
  }
  return Result.succeed(tags)
}

const maxKeepAlive = Duration.days(1)

const keepAlive = (input: Input): Result.Result<number | undefined, string> => {
  const given = getLast(input, "keepAlive")
  if (given === undefined) return Result.succeed(undefined)
  const duration = DurationText.parse(given.text)
  return Option.isSome(duration) && Duration.isLessThanOrEqualTo(duration.value, maxKeepAlive)
    ? Result.succeed(Duration.toMillis(duration.value))
    : Result.fail(`${given.from}: "${given.text}" must be a duration of at most 24 hours, such as 75s or 10m`)
}

/** Whether the text is an IP address or a subnet such as `10.0.0.0/8`. */
const isNetwork = (text: string): boolean => {
  const [address = "", bits, ...more] = text.split("/")
  const maxBits = Endpoint.isIPv4(address) ? 32 : Endpoint.isIPv6(address) ? 128 : -1
  return maxBits > 0 && more.length === 0 && (bits === undefined || (/^\d{1,3}$/.test(bits) && Number(bits) <= maxBits))
}

const proxies = (input: Input): Result.Result<ReadonlyArray<string> | undefined, string> => {
  const given = getAll(input, "trustProxy").filter(({ text }) => text !== "")
  const keywords = ["loopback", "none", "x-forwarded-host", "x-forwarded-prefix"]
  const wrong = given.find(({ text }) => !keywords.includes(text) && !isNetwork(text))
  if (wrong !== undefined) {
    return Result.fail(
      `${wrong.from}: "${wrong.text}" is not an IP address, a subnet (such as 10.0.0.0/8) or one of ${
        keywords.join(", ")
      }`
    )
  }
  return Result.succeed(given.length === 0 ? undefined : given.map(({ text }) => text))
}

const parseIdentifier = (input: Input, key: "release" | "label", fallback: string): Result.Result<string, string> => {
  const given = getLast(input, key)
  if (given === undefined) return Result.succeed(fallback)
  return /^[\x21-\x7e]{1,64}$/.test(given.text)
    ? Result.succeed(given.text)
    : Result.fail(`${given.from}: "${given.text}" must be 1 to 64 printable characters without spaces`)
}
