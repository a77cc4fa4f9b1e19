/** Checks that the node can keep the promises of `--isolation required`. */
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import type * as Scope from "effect/Scope"
import * as Fs from "node:fs"
import { tmpdir } from "node:os"
import * as Path from "node:path"
import process from "node:process"
import type { Isolation, Mount } from "../../contract/protocol/Isolation.ts"
import * as Background from "../../library/actor/Background.ts"
import * as Problems from "../../library/actor/Problems.ts"
import { keyAdvice } from "../../library/settings/Setting.ts"
import { SettingsError } from "../../library/settings/SettingsError.ts"
import * as SystemError from "../../os/SystemError.ts"
import { explainFailure, formatGrant } from "../../platform/config/IsolationSettings.ts"
import type { NodeConfig, PathGrant } from "../../platform/config/NodeConfig.ts"
import * as SystemMounts from "../../runtime/executor/sandbox/SystemMounts.ts"
import * as CacheDirectory from "../storage/CacheDirectory.ts"

const refuse = (message: string): SettingsError => new SettingsError({ reason: "usage", message })

const contains = (outer: string, inner: string): boolean => Path.join(inner, "/").startsWith(Path.join(outer, "/"))

const resolveExisting = (paths: ReadonlyArray<string | undefined>): ReadonlyArray<string> => [
  ...new Set(paths.flatMap((path) => path !== undefined && Fs.existsSync(path) ? Fs.realpathSync(path) : []))
]

const servicePaths = (): ReadonlyArray<string | undefined> => [process.env["CREDENTIALS_DIRECTORY"], "/etc/shoal"]

/** Resolves the part of `path` that exists. A sandbox checks the rest each time it starts. */
const resolveSource = (path: string): string => {
  try {
    return Fs.realpathSync(path)
  } catch (cause) {
    if (SystemError.codeOf(cause) !== "ENOENT") throw cause
    return Path.join(resolveSource(Path.dirname(path)), Path.basename(path))
  }
}

const toMount = (grant: PathGrant): Effect.Effect<Mount, SettingsError> =>
  Effect.try({
    try: () => ({
      function: grant.function,
      path: Path.resolve(grant.path),
      source: resolveSource(Path.resolve(grant.path)),
      writable: grant.writable === true
    }),
    catch: (cause) =>
      refuse(
        `--grant ${formatGrant(grant)}: ${SystemError.explainFile(cause, grant.path)}; ` +
          "give the node's user access to it, or remove the grant"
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

/** Explains why a function may be unable to use a mount. This must not stop the node, because a path can appear later,
 * as a database's socket directory does after a reboot. */
const findProblem = ({ function: name, path, source, writable }: Mount): string | undefined => {
  const stats = Fs.statSync(source, { throwIfNoEntry: false })
  if (stats === undefined) {
    // systemd decides which paths are writable when it starts the node.
    return `${name} cannot start until ${path} exists; create it${writable ? " and restart the node" : ""}`
  }
  return stats.isSocket()
    ? `${name} loses this socket when its server restarts; grant its directory instead`
    : undefined
}

export const prepare = Effect.fnUntraced(function*(
  { cgroup, dataDir, grants = [], hiddenPaths = [] }: NodeConfig,
  { hasKey, homeDir }: { readonly hasKey: boolean; readonly homeDir: string | undefined }
): Effect.fn.Return<Isolation, SettingsError> {
  if (!hasKey) {
    return yield* refuse(
      explainFailure(`without a cluster key, any function could join the cluster over loopback; ${keyAdvice}`)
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
    const problem = findProblem(mount)
    if (problem !== undefined) yield* Effect.logWarning(`--grant ${formatGrant(mount)}: ${problem}`)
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

const checkGrant = ({ function: name, path, writable }: Mount): Effect.Effect<void> =>
  Effect.tryPromise(() => Fs.promises.access(path, writable ? Fs.constants.W_OK : Fs.constants.F_OK)).pipe(
    Problems.track(`grant ${name}=${path}`, ({ cause }) => {
      const code = SystemError.codeOf(cause)
      return {
        check: "grants",
        message: code === "ENOENT"
          ? `${name} cannot start until ${path} exists`
          : `${name} cannot ${writable ? "write to" : "use"} ${path} (${code})`,
        remedy: "Create the path and give the node's user access to it. Under systemd, then restart the node.",
        // The function may need to write only to the entries of the directory.
        isWarning: code === "EACCES"
      }
    }),
    Effect.ignore
  )

/** Tells `shoal doctor` about granted paths that functions cannot use, for as long as the scope is open. */
export const watchGrants = ({ grants }: Isolation): Effect.Effect<void, never, Scope.Scope> =>
  grants.length === 0 ? Effect.void : Effect.forEach(grants, checkGrant, { discard: true }).pipe(
    Effect.repeat(Schedule.spaced("5 seconds")),
    (checks) => Background.fork("grant checks", checks),
    Effect.asVoid
  )
