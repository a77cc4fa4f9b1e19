/** What a release of the platform asks of one node. PURE.
 *
 * Job: each node reads the record and does its own part, again until the record says that it is done.
 * Boundary: what is wanted is `Order`'s.
 * Invariants: P5 (a node that the record does not name ends itself), P6 (a canary is not master while a former node is there). */
import * as Result from "effect/Result"
import type { Release } from "./Release.ts"
import type { Node } from "./Replacement.ts"
import * as Upgrade from "./Upgrade.ts"
import type * as UpgradeRecord from "./UpgradeRecord.ts"

/** What a node remembers as long as its process runs. */
export interface Memory {
  /** it has taken the address of the node that it replaces */
  readonly hasAddress: boolean
  /** since when the record has not named it; its start, at first */
  readonly unnamedSince: number
  /** since when it has seen no node of another version that it leaves the lead to */
  readonly aloneSince: number | undefined
}

export interface Own extends Memory {
  readonly name: string
  readonly run: number
  readonly version: string
  readonly launch: string | undefined
  /** takes the place of another node without being one beside it */
  readonly isInPlace: boolean
  readonly isMaster: boolean
}

export interface Seen {
  readonly at: number
  readonly nodes: ReadonlyArray<Node>
  /** who starts the successor of a node */
  readonly by: "node" | "master"
}

export type Duty =
  | { readonly _tag: "Launch"; readonly launch: Upgrade.Launch; readonly program: Release }
  /** Write down that it is ready. */
  | { readonly _tag: "Ready"; readonly id: string }
  /** Take the address, then write that down. */
  | { readonly _tag: "Serve"; readonly id: string }
  /** End what was started by it, if it still runs. */
  | { readonly _tag: "End"; readonly id: string }
  | { readonly _tag: "Leave"; readonly why: string }

/** For the record to reach a node that was started by it. */
export const namedWithinMs = 10_000
const aloneForMs = 5000
/** A node that was given up leaves by itself; one that cannot is ended. Others may still hear of it behind a partition. */
const leftWithinMs = 60_000

export const launchOf = (
  { upgrade }: UpgradeRecord.UpgradeRecord,
  { launch }: Pick<Own, "launch">
): Upgrade.Launch | undefined => launch === undefined ? undefined : upgrade?.launches.find(({ id }) => id === launch)

/** Of two versions that have no node to lead them, the wanted one does. */
const isLeftTo =
  ({ upgrade }: UpgradeRecord.UpgradeRecord, { version }: Pick<Own, "version">) => (node: Node): boolean =>
    node.version !== version &&
    (node.eligible || upgrade === undefined || Upgrade.wantedBy(upgrade) !== version)

export const start = (at: number): Memory => ({ hasAddress: false, unnamedSince: at, aloneSince: undefined })

/** What it remembers after a look at the record and the others. */
export const remembered = (
  platform: UpgradeRecord.UpgradeRecord,
  own: Memory & Pick<Own, "launch" | "version">,
  { at, nodes }: Seen
): Memory => ({
  hasAddress: own.hasAddress,
  unnamedSince: launchOf(platform, own) === undefined ? own.unnamedSince : at,
  aloneSince: nodes.some(isLeftTo(platform, own)) ? undefined : own.aloneSince ?? at
})

/** No node of another version is there to do what this one would. */
const isAlone = ({ upgrade }: UpgradeRecord.UpgradeRecord, { aloneSince, isInPlace }: Own, at: number): boolean =>
  aloneSince !== undefined && (at - aloneSince >= aloneForMs || (isInPlace && upgrade?.size === 1))

/** Whether a node that was launched may become master. */
export const isEligible = (platform: UpgradeRecord.UpgradeRecord, own: Own, at: number): boolean =>
  own.hasAddress || isAlone(platform, own, at)

const leaving = (platform: UpgradeRecord.UpgradeRecord, own: Own, { at, nodes }: Seen): string | undefined => {
  const { upgrade } = platform
  if (upgrade?.leaving.some(({ name, run }) => name === own.name && run === own.run) === true) {
    return "a replacement is serving"
  }
  if (own.launch === undefined || own.isInPlace) return undefined
  const launch = launchOf(platform, own)
  if (launch === undefined) {
    return !own.hasAddress && at - own.unnamedSince >= namedWithinMs
      ? "this node is not part of any upgrade"
      : undefined
  }
  const isNeeded = own.hasAddress && !nodes.some(({ name }) => name === launch.replaces)
  return launch.state === "failed" && !isNeeded ? "this node's launch was canceled" : undefined
}

const launches = ({ upgrade }: UpgradeRecord.UpgradeRecord, own: Own, { at, by, nodes }: Seen): ReadonlyArray<Duty> => {
  if (upgrade === undefined) return []
  const { dismissed = [], former, launches, program } = upgrade
  const isOwn = ({ replaces }: { readonly replaces: string }) => by === "master" ? own.isMaster : replaces === own.name
  const asked = launches.filter((launch) =>
    isOwn(launch) && launch.state === "asked" && (launch.name !== own.name || launch.version !== own.version) &&
    launch.version === (Upgrade.wantedBy(upgrade) ?? program.version)
  )
  const stuck = dismissed.filter((one) =>
    isOwn(one) && one.name !== one.replaces && at - one.at >= leftWithinMs &&
    (one.isOther || !nodes.some(({ isAlive, name }) => isAlive && name === one.name))
  )
  return [
    ...asked.map((launch) => ({
      _tag: "Launch" as const,
      launch,
      program: launch.version === program.version ? program : former
    })),
    ...stuck.map(({ id }) => ({ _tag: "End" as const, id }))
  ]
}

/** What this node is to do now. */
export const of = (platform: UpgradeRecord.UpgradeRecord, own: Own, seen: Seen): ReadonlyArray<Duty> => {
  const why = leaving(platform, own, seen)
  if (why !== undefined) return [{ _tag: "Leave", why }]
  const { upgrade } = platform
  const launch = launchOf(platform, own)
  const duties = launches(platform, own, seen)
  if (upgrade === undefined || launch === undefined || launch.version !== own.version) return duties
  if (launch.state === "asked") return [...duties, { _tag: "Ready", id: launch.id }]
  const isWanted = Upgrade.wantedBy(upgrade) === own.version || isAlone(platform, own, seen.at)
  return launch.state === "ready" && isWanted ? [...duties, { _tag: "Serve", id: launch.id }] : duties
}

const order = ["asked", "ready", "serving", "failed"] as const

/** The record with what has become of a launch; fails where it says that or more already. */
export const told = (
  platform: UpgradeRecord.UpgradeRecord,
  news: Pick<Upgrade.Launch, "id" | "state" | "at" | "detail">
): Result.Result<UpgradeRecord.UpgradeRecord, "known"> => {
  const { upgrade } = platform
  const launch = upgrade?.launches.find(({ id }) => id === news.id)
  if (upgrade === undefined || launch === undefined || order.indexOf(news.state) <= order.indexOf(launch.state)) {
    return Result.fail("known")
  }
  const texts = {
    asked: "is starting",
    ready: "is ready",
    serving: launch.name === launch.replaces ? "is serving again" : `is serving at the address of ${launch.replaces}`,
    failed: `failed: ${news.detail}`
  }
  const next = { ...upgrade, launches: upgrade.launches.map((one) => one === launch ? { ...one, ...news } : one) }
  return Result.succeed({ ...platform, upgrade: Upgrade.noted(next, news.at, `${launch.name} ${texts[news.state]}`) })
}
