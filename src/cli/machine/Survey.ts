/** Parses the facts that `Scripts.survey` prints about a machine, and rejects unsupported systems. PURE. */
import * as Base64 from "effect/encoding/Base64"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as SemVer from "effect/SemVer"
import * as NodeSettings from "../../platform/config/NodeSettings.ts"
import * as Policy from "../../platform/upgrade/sources/Policy.ts"
import { CommandError } from "../Failure.ts"
import { configFile } from "../service/SystemdUnits.ts"

export interface Release {
  readonly version: string
  readonly folder: string
}

export interface Keys {
  /** The node's current keys, primary first. Empty if no node has run here. */
  readonly keys: ReadonlyArray<string>
  /** The fingerprints of `keys`, and of the keys that a rotation has removed. */
  readonly keyIds: ReadonlyArray<string>
  readonly removedKeyIds: ReadonlyArray<string>
}

export interface Survey extends Keys {
  readonly hostname: string
  readonly arch: string
  /** The service's Node.js, or else the system's. */
  readonly node: { readonly path: string; readonly version: string } | undefined
  /** The service's entry point, if it is installed. */
  readonly entry: string | undefined
  /** The version of `entry`. */
  readonly installed: string | undefined
  /** The release that the node runs, which is not the installed one after an upgrade. */
  readonly release: Release | undefined
  readonly isActive: boolean
  /** Whether the service is running and enabled, and its last installation finished. */
  readonly isSettled: boolean
  /** The Node.js executables and the PostgreSQL driver that have been uploaded, among other paths. */
  readonly files: ReadonlyArray<string>
  readonly settings: NodeSettings.File["values"]
  /** The configuration file in base64, for detecting a concurrent change. */
  readonly settingsFile: string
  readonly system: {
    /** The version that is installed, or else the one that the package manager offers. */
    readonly bubblewrap: string | undefined
    /** The kernel setting that forbids user namespaces, if any. */
    readonly namespaceSetting: string | undefined
    readonly freeMb: number | undefined
    readonly missingTools: ReadonlyArray<string>
  }
  readonly addresses: ReadonlyArray<{ readonly device: string; readonly address: string }>
  /** The address from which the machine reaches the cluster. */
  readonly source: string | undefined
  readonly listening: ReadonlyArray<{ readonly host: string; readonly port: number; readonly owner: string }>
}

/** Orders `X.Y.Z` versions. A prerelease is older than its release. */
export const isNewer = (version: string, than: string): boolean =>
  Option.getOrElse(Option.zipWith(Policy.versionOf(version), Policy.versionOf(than), SemVer.isGreaterThan), () => false)

const json = <A, I>(schema: Schema.Codec<A, I>, text: string): A | undefined =>
  Option.getOrUndefined(Schema.decodeOption(Schema.fromJsonString(schema))(text))

const Manifest = Schema.Struct({ version: Schema.String })
const Served = Schema.Struct({ version: Schema.String, entry: Schema.String })

const releaseOf = (installed: string, served: string): Release | undefined => {
  const [folder = "", ...lines] = installed.split("\n")
  const own = json(Manifest, lines.join(""))
  const upgraded = json(Served, served)
  const cached = /^\/var\/lib\/(?:private\/)?shoal\/programs\/\d[\w.+-]*/.exec(upgraded?.entry ?? "")?.[0]
  if (own === undefined) return undefined
  return upgraded !== undefined && cached !== undefined && isNewer(upgraded.version, own.version)
    ? { version: upgraded.version, folder: cached }
    : { version: own.version, folder }
}

const architectures: Readonly<Record<string, string>> = { "Linux x86_64": "x64", "Linux aarch64": "arm64" }
/** The first version with `LoadCredential`. */
const minSystemd = 247

/** `readKeys` decodes a keyring file, and returns undefined if it is damaged. */
export const parse = (
  destination: string,
  output: string,
  readKeys: (file: Uint8Array) => Keys | undefined
): Result.Result<Survey, CommandError> => {
  const facts = new Map(Array.from(output.matchAll(/^(\w+)=(.*)$/gm), ([, name, value = ""]) => [name, value]))
  const bytes = (name: string) => Result.getOrElse(Base64.decode(facts.get(name) ?? ""), () => new Uint8Array())
  const fact = (name: string) => new TextDecoder().decode(bytes(name)).trim()
  const arch = architectures[fact("system")]
  const systemd = Number(/\d+/.exec(fact("systemd"))?.[0] ?? 0)
  if (arch === undefined || systemd < minSystemd) {
    const found = arch === undefined ? fact("system") : systemd === 0 ? "no systemd" : `systemd ${systemd}`
    return Result.fail(
      new CommandError({
        reason: "unsupported-machine",
        message: `${destination} runs ${found}, but Linux on x86_64 or aarch64 with systemd ${minSystemd}+ is needed`,
        remedy: "Use a system such as Debian 12 or Ubuntu 22.04, or run `shoal up` there under your own supervisor."
      })
    )
  }
  const damaged = (problem: string) =>
    Result.fail(new CommandError({ reason: "machine-failed", message: `on ${destination}, ${problem}` }))
  const file = NodeSettings.parseFile(configFile, fact("settings") || "{}")
  if (Result.isFailure(file)) return damaged(file.failure)
  const keys = bytes("keyring").length === 0 ? { keys: [], keyIds: [], removedKeyIds: [] } : readKeys(bytes("keyring"))
  if (keys === undefined) return damaged("the node's keyring file is damaged")
  const version = /^v(\d+\.\d+\.\d+)$/.exec(fact("nodeVersion"))?.[1]
  const files = fact("files")
  const release = releaseOf(fact("installed"), fact("served"))
  const free = Array.from(fact("free").matchAll(/ (\d+) +\d+% /g), ([, mb]) => Number(mb))
  return Result.succeed({
    hostname: fact("hostname"),
    arch,
    node: version === undefined ? undefined : { path: fact("node"), version },
    entry: release === undefined ? undefined : fact("entry"),
    installed: releaseOf(fact("installed"), "")?.version,
    release,
    isActive: fact("active") === "active",
    isSettled: fact("active") === "active" && fact("enabled") !== "disabled" && !files.includes("pending") &&
      files.includes("bin/shoal"),
    files: files.split("\n"),
    ...keys,
    settings: file.success.values,
    settingsFile: facts.get("settings") ?? "",
    system: {
      bubblewrap: /\d+\.\d+\.\d+/.exec(fact("bubblewrap"))?.[0],
      namespaceSetting: /^\/proc\/sys\/(.+)/.exec(fact("namespaces"))?.[1]?.replaceAll("/", "."),
      freeMb: free.length === 0 ? undefined : Math.min(...free),
      missingTools: fact("missing").match(/\S+/g) ?? []
    },
    addresses: Array.from(
      fact("addresses").matchAll(/^\d+: (\S+)\s+inet6? ([\da-f.:]+)/gm),
      ([, device = "", address = ""]) => ({ device, address })
    ),
    source: / src ([\da-f.:]+)/.exec(fact("route"))?.[1],
    listening: Array.from(
      fact("listening").matchAll(/^\S+ +\d+ +\d+ +\[?([^\s\]%]+)\S*:(\d+) +\S+(?: +users:\(\("([^"]+))?/gm),
      ([, host = "", port, owner = "another program"]) => ({ host, port: Number(port), owner })
    )
  })
}
