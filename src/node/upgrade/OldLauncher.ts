/** Declines a launch by a node that is older than `Floor.release`, before any data is opened. That node records the
 * reason, and rolls its upgrade back. */
import * as Effect from "effect/Effect"
import * as Floor from "../../library/cluster/state/Floor.ts"
import { formatAddress } from "../../library/membership/Transport.ts"
import type { NodeConfig } from "../../platform/config/NodeConfig.ts"
import * as ActiveRelease from "../../platform/upgrade/drivers/ActiveRelease.ts"
import * as Arguments from "../../platform/upgrade/drivers/Arguments.ts"
import * as LaunchInfo from "../../platform/upgrade/drivers/LaunchInfo.ts"
import { OldCluster } from "./OldPeers.ts"
import * as Resume from "./Resume.ts"

export interface Launch {
  readonly info: LaunchInfo.LaunchInfo
  /** The value of `LaunchInfo.variable`. */
  readonly file: string | undefined
}

/** A launch does not name its author's release, but a node runs the newer of the installed and the last active one. */
const findLauncher = async ({ dataDir, installed }: LaunchInfo.Home): Promise<string> =>
  ActiveRelease.newest(installed, await ActiveRelease.read(dataDir)).version

/** Fails if an old node launched this one beside itself. If that node has restarted as this one, it gets the process
 * and its sockets back instead, because nothing else may be there to start it again. A node in its own container or
 * machine knows nothing of its launcher, so `OldPeers` stops it. */
export const decline = Effect.fnUntraced(function*(
  config: NodeConfig,
  { file, info: { home, isInPlace, replaces } }: Launch,
  { env, sockets }: Pick<Resume.Invocation, "env" | "sockets">
): Effect.fn.Return<void, OldCluster> {
  if (home === undefined) return
  const version = yield* Effect.promise(() => findLauncher(home))
  if (!Floor.isTooOld(version)) return

  const message = Floor.explain(replaces, version)
  if (isInPlace !== true) return yield* new OldCluster({ message })

  LaunchInfo.saveExitReason(file, message)
  // The original command finds the last active release by itself. Its gossip port may have been chosen at random.
  const args = Arguments.replace(home.args, { bind: formatAddress(config.bind) })
  const problem = yield* Effect.promise(() => Resume.exec(config, { entry: home.installed.entry, args, env, sockets }))
  return yield* new OldCluster({ message: `${message} (and ${version} could not be started again: ${problem})` })
})
