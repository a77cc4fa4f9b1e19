/** Builds the environment for a replacement node that runs on its own machine or in its own container. */
import * as Effect from "effect/Effect"
import * as Semaphore from "effect/Semaphore"
import type { ClusterKey } from "../../../library/membership/ClusterKey.ts"
import { formatAddress } from "../../../library/membership/Transport.ts"
import type { Address } from "../../../library/swim/Member.ts"
import type { NodeConfig } from "../../config/NodeConfig.ts"
import * as SettingTable from "../../config/SettingTable.ts"
import { Infrastructure, InfrastructureError, type Launch } from "../Infrastructure.ts"
import * as Release from "../Release.ts"
import * as LaunchInfo from "./LaunchInfo.ts"
import * as Processes from "./Processes.ts"

/** The node that performs the launch. */
export interface Options {
  readonly config: NodeConfig
  /** The release that the operator installed, as a path or an image reference. */
  readonly installed: LaunchInfo.Home["installed"]
  readonly gossip: Address
  /** The cluster's current keys, which differ from those in `config` after a rotation. */
  readonly ring?: { readonly primary: () => Pick<ClusterKey, "secret"> } | undefined
}

export const variables = (
  { config, gossip, installed }: Options,
  { id, name, replaces }: Pick<Launch, "id" | "name" | "replaces">
): Readonly<Record<string, string>> => {
  const launched: LaunchInfo.LaunchInfo = { id, replaces, installed }
  return {
    [LaunchInfo.variable]: JSON.stringify(launched),
    SHOAL_NAME: name,
    SHOAL_JOIN: [formatAddress(gossip), ...config.join].slice(0, 16).join(","),
    ...SettingTable.toVariables(config)
  }
}

/** Builds a driver that runs one launch at a time. To keep other operations from overlapping with a launch, pass the
 * semaphore that guards them. */
export const infrastructure = (
  { launch, ...rest }: Omit<Infrastructure["Service"], "successor">,
  turns = Semaphore.makeUnsafe(1)
): Infrastructure["Service"] =>
  Infrastructure.of({
    ...rest,
    successor: Processes.successor,
    launch: (one) => turns.withPermits(1)(launch(one))
  })

/** Whether `entry` is a local path rather than an image reference. */
export const isFile = (entry: string): boolean => entry.startsWith("/")

/** Returns the image to launch. The release that the operator installed may have no recorded image, in which case this
 * node's own image is used. */
export const imageOf = (
  { installed }: Pick<Launch, "installed">,
  own: string,
  kind: string
): Effect.Effect<string, InfrastructureError> => {
  const { entry, release } = installed
  if (entry !== "" && !isFile(entry)) return Effect.succeed(entry)
  if (Release.isInstalled(release)) return Effect.succeed(own)
  return Effect.fail(
    new InfrastructureError({
      reason: "unsupported",
      message:
        `release ${release.version} is not a container image, but ${kind} can only run images: point --releases to an OCI image repository`
    })
  )
}
