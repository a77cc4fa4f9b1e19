/** Restarts a node with the name, data directory and release that were recorded by its last upgrade.
 *
 * As a result, the original `shoal up` command line keeps working after an upgrade. If the node was upgraded to a
 * release newer than the one that the operator installed, this process re-executes itself as that newer release. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import * as Fs from "node:fs"
import * as Path from "node:path"
import type process from "node:process"
import * as ClusterKey from "../../library/membership/ClusterKey.ts"
import type { Sockets } from "../../os/process/ServiceManager.ts"
import * as SystemError from "../../os/SystemError.ts"
import type { NodeConfig } from "../../platform/config/NodeConfig.ts"
import * as ActiveRelease from "../../platform/upgrade/drivers/ActiveRelease.ts"
import * as Arguments from "../../platform/upgrade/drivers/Arguments.ts"
import * as LaunchInfo from "../../platform/upgrade/drivers/LaunchInfo.ts"
import * as Reexec from "../../platform/upgrade/drivers/Reexec.ts"
import * as DashboardAccess from "../../runtime/gateway/admin/DashboardAccess.ts"
import * as CrashLoop from "./CrashLoop.ts"

/** This environment variable tells the re-executed process which release is installed. It also prevents a re-exec
 * loop. */
const variable = "SHOAL_RESUMED"

const decode = Schema.decodeUnknownOption(Schema.fromJsonString(LaunchInfo.Home.fields.installed))

/** `counted` is set if the installed release counted this start (see `CrashLoop`) before re-executing. Counting that
 * early catches a new release that crashes while loading. The installed release may be of any age, and may omit it. */
const decodeCounted = Schema.decodeUnknownOption(
  Schema.fromJsonString(Schema.Struct({ counted: Schema.Literal(true) }))
)

export interface Invocation {
  readonly program: LaunchInfo.Home["installed"]
  readonly args: ReadonlyArray<string>
  readonly env: typeof process.env
  readonly sockets: Sockets
}

const homeOf = (
  { bind, data, dataDir, name, rpc }: NodeConfig,
  { args, env, program }: Invocation
): LaunchInfo.Home => ({
  name,
  dataDir: Path.resolve(dataDir),
  args: [...Arguments.without(args, new Set(["key"]))],
  installed: Option.getOrElse(decode(env[variable]), () => program),
  ports: { bind: bind.port, rpc: rpc.port, data: data.port },
  pageToken: DashboardAccess.make()
})

const encodeCounted = (installed: Invocation["program"]): string => JSON.stringify({ ...installed, counted: true })

/** Replaces this process with `entry`. Returns only on failure, with the reason. */
export const exec = async (
  config: NodeConfig,
  { args, entry, env, sockets }: Reexec.Next & Pick<Invocation, "sockets">
): Promise<string> => {
  if (!Fs.existsSync(entry)) return `${entry} does not exist`
  const key = config.keys?.[0]
  const socketEnv = await Reexec.hold(sockets)()
  try {
    return Reexec.exec({
      entry,
      args,
      env: {
        ...env,
        ...socketEnv,
        ...(key === undefined ? {} : { SHOAL_KEY: ClusterKey.format(key) })
      }
    })
  } catch (cause) {
    return SystemError.messageOf(cause)
  }
}

export interface Resumed<C> {
  readonly config: C
  readonly home: LaunchInfo.Home
  readonly launch?: string | undefined
  /** The version that kept crashing, if this node has fallen back to an earlier release. */
  readonly crashed?: string | undefined
  /** The caller must fork this effect once the node is ready. */
  readonly onReady?: Effect.Effect<void>
}

/** Returns the settings to run the node with. Never returns if another release takes over the process. The caller
 * must close the scope with the node's `Exit`, so that a crash can be distinguished from a clean shutdown. */
export const resume = Effect.fnUntraced(function*<C extends NodeConfig>(
  config: C,
  started: Invocation
): Effect.fn.Return<Resumed<C>, never, Scope.Scope> {
  const home = homeOf(config, started)
  const { dataDir: root, installed } = home
  const resumedBy = started.env[variable]
  Reflect.deleteProperty(started.env, variable)
  const last = yield* Effect.promise(() => ActiveRelease.read(root))
  if (last === undefined) return { config, home }
  const mustCount = ActiveRelease.isNewer(last, installed) && Option.isNone(decodeCounted(resumedBy))
  const served = mustCount ? yield* CrashLoop.countStart(root, last) : last
  const { entry, version } = ActiveRelease.newest(installed, served)
  if (version !== started.program.version && (resumedBy === undefined || served !== last)) {
    const env = { ...started.env, [variable]: encodeCounted(installed) }
    const problem = yield* Effect.promise(() => exec(config, { ...started, entry, env }))
    yield* Effect.annotateLogs(
      Effect.logWarning("cannot start the last active release; falling back to the installed release"),
      { version, problem }
    )
  }
  const { crashed, dataDir, fallback, launch, name } = served
  const resumed = { config: { ...config, name, dataDir }, home, launch, crashed }
  if (fallback === undefined) return resumed
  yield* Effect.addFinalizer((exit) => CrashLoop.onExit(root, exit))
  return { ...resumed, onReady: CrashLoop.onReady(root) }
})
