/** The information passed to a replacement node in `SHOAL_LAUNCH`, as JSON or as the path to a JSON file.
 *
 * The old node and its replacement run different releases, so never remove or change a field. Unknown fields are
 * ignored. */
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Fs from "node:fs"
import * as Path from "node:path"
import type process from "node:process"

const Installed = Schema.Struct({ version: Schema.String, entry: Schema.String })

/** The operator's original configuration of the node, which every replacement inherits. */
export const Home = Schema.Struct({
  name: Schema.String,
  dataDir: Schema.String,
  /** The command-line arguments, excluding keys. */
  args: Schema.Array(Schema.String),
  /** The release that the operator installed on this machine. */
  installed: Installed,
  /** The configured cluster ports. Optional, so that any launcher's file decodes and can be declined. */
  ports: Schema.optionalKey(Schema.Struct({ bind: Schema.Int, rpc: Schema.Int, data: Schema.Int })),
  /** The dashboard token, which stays valid across upgrades. */
  pageToken: Schema.optionalKey(Schema.String)
})
export type Home = typeof Home.Type

export const LaunchInfo = Schema.Struct({
  id: Schema.String,
  replaces: Schema.String,
  /** Absent if the new node has its own machine or container, and therefore its own settings. */
  home: Schema.optionalKey(Home),
  /** The new node's name, if the driver cannot pass it as a setting. */
  name: Schema.optionalKey(Schema.String),
  /** The release that the operator installed. Used when `home` is absent. */
  installed: Schema.optionalKey(Installed),
  /** The file descriptor of the inherited HTTP listening socket. */
  socket: Schema.optionalKey(Schema.Finite),
  /** The file descriptors of the inherited public listening sockets. */
  publicSockets: Schema.optionalKey(
    Schema.Struct({ public: Schema.optionalKey(Schema.Finite), publicTls: Schema.optionalKey(Schema.Finite) })
  ),
  /** Whether the new node runs in the same process as the old one. */
  isInPlace: Schema.optionalKey(Schema.Boolean)
})
export type LaunchInfo = typeof LaunchInfo.Type

export const variable = "SHOAL_LAUNCH"

const isText = (given: string): boolean => given.startsWith("{")

const decode = Schema.decodeUnknownOption(Schema.fromJsonString(LaunchInfo))

/** Reads `SHOAL_LAUNCH` and unsets it so that child processes do not inherit it. Returns undefined if an operator
 * started the node. */
export const take = (env: typeof process.env): LaunchInfo | undefined => {
  const given = env[variable]
  if (given === undefined) return undefined
  Reflect.deleteProperty(env, variable)
  return read(given)
}

/** Decodes launch information. `given` is either JSON text or the path to a JSON file. */
export const read = (given: string): LaunchInfo | undefined => {
  try {
    return Option.getOrUndefined(decode(isText(given) ? given : Fs.readFileSync(given, "utf8")))
  } catch {
    return undefined
  }
}

const exitReasonFile = "words"

/** Saves the reason that this node is exiting, so that the node that launched it can report the reason. */
export const saveExitReason = (file: string | undefined, words: string): void => {
  if (file === undefined || isText(file)) return
  try {
    Fs.writeFileSync(Path.join(Path.dirname(file), exitReasonFile), words.slice(0, 2000))
  } catch {
    // Safe to ignore, because the reason is also in the log.
  }
}

export const readExitReason = (folder: string): string | undefined => {
  try {
    return Fs.readFileSync(Path.join(folder, exitReasonFile), "utf8").trim() || undefined
  } catch {
    return undefined
  }
}
