/** Decides whether a node that was given no `--isolation` isolates its functions, and records it in the data directory.
 *
 * A node that other machines can call does, unless it ran without isolation before that became the default. Its
 * functions may depend on the host, and it may be unable to create sandboxes, so an upgrade would strand it. Every node
 * writes the file, because only its absence identifies the directory of an earlier release. */
import * as Effect from "effect/Effect"
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as Problems from "../../library/actor/Problems.ts"
import * as FeatureLevel from "../../library/cluster/state/FeatureLevel.ts"
import { isLoopback } from "../../library/membership/Loopback.ts"
import { SettingsError } from "../../library/settings/SettingsError.ts"
import * as DataDirectory from "../../os/DataDirectory.ts"
import * as SystemError from "../../os/SystemError.ts"
import * as TextFile from "../../os/text/TextFile.ts"
import * as IsolationSettings from "../../platform/config/IsolationSettings.ts"
import type { NodeConfig } from "../../platform/config/NodeConfig.ts"
import * as StoredDirectory from "../../platform/stored/Directory.ts"

export interface Choice {
  readonly isolation: "off" | "required"
  /** Whether it is off only because the node is older than the default. */
  readonly isKeptOff: boolean
  /** Set if it is off only because the node's addresses are on loopback. */
  readonly ifReachable?: Choice | undefined
  readonly file: string
}

export interface Options {
  readonly homeDir: string
  /** For a node that an upgrade has launched, the release that the operator installed. Its directory may be new. */
  readonly installed?: string | undefined
}

const fileName = "isolation"

const hasRunWithout = (file: string, { homeDir, installed }: Options): boolean => {
  if (Fs.existsSync(file)) return TextFile.readSync(file)?.trim() === "off"
  return StoredDirectory.hasState(homeDir) ||
    (installed !== undefined && FeatureLevel.predates(installed, FeatureLevel.v10))
}

/** Call it before the node writes to its directory. */
export const read = (config: NodeConfig, options: Options): Choice => {
  const file = Path.join(options.homeDir, fileName)
  if (config.isolation !== undefined) return { isolation: config.isolation, isKeptOff: false, file }

  const isKeptOff = hasRunWithout(file, options)
  const ifReachable: Choice = { isolation: isKeptOff ? "off" : "required", isKeptOff, file }
  return IsolationSettings.resolve(config) === "required"
    ? ifReachable
    : { isolation: "off", isKeptOff: false, file, ifReachable }
}

const keptOff: Problems.Problem = {
  check: "isolation",
  message: "isolation was left off when this node was upgraded, although other machines can call it",
  remedy: "Restart it with --isolation required, or with --isolation off to confirm that you trust its functions.",
  isWarning: true
}

export const save = Effect.fnUntraced(function*({ file, isKeptOff, isolation }: Choice) {
  if (isKeptOff) yield* Problems.report("isolation choice", keptOff)

  const text = isKeptOff ? "off\n" : "default\n"
  if (TextFile.readSync(file) === text) return

  const write = Effect.tryPromise({
    try: () => DataDirectory.put(file, text),
    catch: (cause) => SystemError.explainFile(cause, file)
  })
  // A full disk must not stop a node, unless its next start would mistake it for an old one and drop its sandboxes.
  yield* Effect.catch(write, (cause) =>
    isolation === "required" && !Fs.existsSync(file)
      ? Effect.fail(new SettingsError({ reason: "usage", message: `cannot write ${file}: ${cause}` }))
      : Effect.annotateLogs(Effect.logWarning("cannot record the node's isolation"), { file, cause }))
})

/** An inherited socket may listen on another host than `--http` names, which is known only once the gateway is open. */
export const confirm = ({ ifReachable }: Choice, host: string): Effect.Effect<void, SettingsError> => {
  if (ifReachable === undefined || isLoopback(host)) return Effect.void
  if (ifReachable.isKeptOff) return save(ifReachable)

  const message = `the inherited HTTP socket listens on ${host}, where other machines can call it; ` +
    "start the node with --isolation required, or with --isolation off"
  return Effect.fail(new SettingsError({ reason: "usage", message }))
}
