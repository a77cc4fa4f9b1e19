/** Checks at startup that the node can keep the promises of `--isolation required`. */
import * as Effect from "effect/Effect"
import * as Fs from "node:fs"
import { tmpdir } from "node:os"
import * as Path from "node:path"
import process from "node:process"
import { formatGrant } from "../config/IsolationSettings.ts"
import type { NodeConfig, PathGrant } from "../config/NodeConfig.ts"
import { keyAdvice } from "../config/Setting.ts"
import { SettingsError } from "../config/SettingsError.ts"
import * as SystemMounts from "../executor/sandbox/SystemMounts.ts"
import type { Isolation, Mount } from "../functions/protocol/Isolation.ts"
import * as SystemError from "../os/SystemError.ts"
import * as CacheDirectory from "./CacheDirectory.ts"

const refuse = (message: string): SettingsError => new SettingsError({ reason: "usage", message })

const contains = (outer: string, inner: string): boolean => Path.join(inner, "/").startsWith(Path.join(outer, "/"))

const resolveExisting = (paths: ReadonlyArray<string | undefined>): ReadonlyArray<string> => [
  ...new Set(paths.flatMap((path) => path !== undefined && Fs.existsSync(path) ? Fs.realpathSync(path) : []))
]

const servicePaths = (): ReadonlyArray<string | undefined> => [process.env["CREDENTIALS_DIRECTORY"], "/etc/shoal"]

const toMount = (grant: PathGrant): Effect.Effect<Mount, SettingsError> =>
  Effect.try({
    try: () => ({
      function: grant.function,
      path: Path.resolve(grant.path),
      source: Fs.realpathSync(grant.path),
      writable: grant.writable === true
    }),
    catch: (cause) =>
      refuse(
        `--grant ${formatGrant(grant)}: ${SystemError.explainFile(cause, grant.path)}; ` +
          "create the path and give the node's user access to it, or remove the grant"
      )
  })

/** Explains how a mount would let a function out of its sandbox. */
const findEscape = ({ source, writable }: Mount, { grants, hidden }: Isolation): string | undefined => {
  const overlaps = (path: string) => contains(source, path) || contains(path, source)
  const secret = [...hidden, "/proc"].find(overlaps)
  if (secret !== undefined) return `it would expose ${secret}, which is private to the node`
  const shared = resolveExisting([tmpdir(), "/tmp", "/dev", "/run"]).find((path) => contains(source, path))
  if (shared !== undefined) return `it would expose other programs' files and sockets in ${shared}`
  const program = resolveExisting([process.execPath, Path.dirname(import.meta.dirname)]).find(overlaps)
  if (writable && program !== undefined) return `the function could change ${program}, which the node runs`
  const outer = grants.find((other) => other.writable && other.source !== source && contains(other.source, source))
  return outer && `${outer.function} can write to ${outer.path}, so it could replace this path with a symlink`
}

export const prepare = Effect.fnUntraced(function*(
  { cgroup, dataDir, grants = [], hiddenPaths = [] }: NodeConfig,
  { hasKey, homeDir }: { readonly hasKey: boolean; readonly homeDir: string | undefined }
): Effect.fn.Return<Isolation, SettingsError> {
  if (!hasKey) {
    return yield* refuse(
      `--isolation required: without a cluster key, any function could join the cluster over loopback; ${keyAdvice}`
    )
  }
  const cache = CacheDirectory.locate({ dataDir, grants })
  const isolation = {
    dataDir: cache,
    cgroup: cgroup === "delegated",
    grants: yield* Effect.forEach(grants, toMount),
    hidden: resolveExisting([dataDir, cache, homeDir, ...servicePaths(), ...hiddenPaths])
  }
  for (const mount of isolation.grants) {
    const escape = findEscape(mount, isolation)
    if (escape !== undefined) return yield* refuse(`--grant ${formatGrant(mount)}: ${escape}; grant a separate path`)
  }
  // A file can later take the place of a symlink.
  const names = hiddenPaths.flatMap((path) =>
    resolveExisting([Path.dirname(path)]).map((parent) => Path.join(parent, Path.basename(path)))
  )
  const hidden = [...new Set([...isolation.hidden, ...names])]
  for (const path of SystemMounts.planCovers(SystemMounts.paths(), hidden).weak) {
    yield* Effect.annotateLogs(Effect.logWarning("functions can read a private file once it is replaced"), { path })
  }
  return { ...isolation, hidden }
})
