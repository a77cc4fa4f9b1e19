/** Stores a function's rollout in the catalog. Gateways derive the traffic split from the stored value. PURE. */
import * as Manifest from "../../contract/Manifest.ts"
import type * as Link from "../../contract/protocol/Link.ts"
import * as Aliases from "../catalog/Aliases.ts"
import * as CatalogState from "../catalog/CatalogState.ts"
import * as Kind from "../catalog/Kind.ts"
import * as Stamp from "../catalog/Stamp.ts"
import * as RolloutState from "./RolloutState.ts"

/** The alias of the latest canary. It lets clients call the canary directly, even after the rollout has ended. */
export const alias = Aliases.rollout

/** Begins a rollout. If two rollouts begin concurrently, every version of Shoal keeps the one with the higher serial
 * number. The serial number is based on the clock, so the later rollout wins. */
export const begin = (options: Parameters<typeof RolloutState.begin>[0]): RolloutState.RolloutState => {
  const release = RolloutState.begin(options)
  return { ...release, serial: Math.max(release.serial, Math.floor(options.now)) }
}

/** Returns the stamp of the deploy that started a rollout. */
const deployOf = (record: CatalogState.FunctionRecord, { to }: RolloutState.RolloutState): Stamp.Stamp | undefined =>
  record.aliases[alias]?.find(({ version }) => version === to)?.stamp

/** Whether a user redeployed the baseline or rolled back to it after the rollout began. */
export const isOverruled = (record: CatalogState.FunctionRecord, release: RolloutState.RolloutState): boolean => {
  const live = CatalogState.current(record, Manifest.live)
  const deploy = deployOf(record, release)
  return live !== undefined && deploy !== undefined && live.version === release.from && release.from !== release.to &&
    Stamp.compare(live.stamp, deploy) > 0
}

/** Returns the sequence number to use when moving the `live` alias to apply a verdict. The move is backdated so that
 * later writes take precedence. A manual verdict uses the time of the operator's command. An automatic verdict uses the
 * time of the deploy that started the rollout. */
export const rankOf = (record: CatalogState.FunctionRecord, release: RolloutState.RolloutState): number => {
  const deploy = deployOf(record, release)
  const began = deploy === undefined ? Stamp.sequenceAt(release.startedAt) : Stamp.following(deploy, "promotion")
  return release.verdict?.reason === "by-hand" ? Math.max(began, Stamp.sequenceAt(release.verdict.at)) : began
}

/** Returns the key that groups call statistics for the current stage. */
export const stageOf = ({ serial, stage, to }: RolloutState.RolloutState): string =>
  `${to.slice(0, 32)}/${serial}/${stage}`

/** Returns the names of a stage's baseline and canary counters. */
export const countsOf = (stage: string): readonly [former: string, next: string] => [`${stage}/former`, `${stage}/next`]

const splitOf = (release: RolloutState.RolloutState): Link.Split | undefined => {
  const share = RolloutState.shareOf(release)
  const { from, to } = release
  return share === 0 ? undefined : { from, to, share, stage: stageOf(release) }
}

export const kind = Kind.make({
  name: "rollout",
  schema: RolloutState.RolloutState,
  merge: RolloutState.merge,
  isOver: RolloutState.isOver,
  splitOf
})
