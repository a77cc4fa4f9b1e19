/** Chooses which nodes to launch and retire next, for both upgrades and rollbacks. PURE.
 *
 * Invariants: P1 (a node leaves only once its replacement is serving), P2 (the original master leaves last). */
import * as Upgrade from "./Upgrade.ts"

/** The master's view of a node. */
export interface Node {
  readonly name: string
  readonly run: number
  readonly version: string
  /** Whether the node may become master. */
  readonly eligible: boolean
  /** False while the node is suspect. */
  readonly isAlive: boolean
}

export interface Observation {
  readonly at: number
  readonly nodes: ReadonlyArray<Node>
  /** Returns the name of a node's replacement. */
  readonly successor: (name: string) => string
}

/** Maximum attempts to replace a node before an operator must retry. */
export const maxTries = 3
const retryDelayMs = 5000

export const isInPlace = ({ successor }: Observation, name: string): boolean => successor(name) === name

const isLeaving = ({ leaving }: Upgrade.Upgrade, { name, run }: Node): boolean =>
  leaving.some((one) => one.name === name && one.run === run)

export const isPending = ({ state }: Upgrade.Launch): boolean => state === "asked" || state === "ready"

/** Lists the nodes to replace. If a node runs a version that was never part of an upgrade, an operator must have
 * installed it manually, so that node is skipped. */
export const nodesToReplace = (
  version: string,
  upgrade: Upgrade.Upgrade,
  { nodes }: Observation
): ReadonlyArray<Node> => {
  const known = Upgrade.knownVersions(upgrade)
  return nodes.filter((node) => node.version !== version && known.includes(node.version))
}

/** Whether the node has a replacement that runs the target version and is serving. */
const isReplaced = (node: Node, version: string, upgrade: Upgrade.Upgrade, view: Observation): boolean =>
  view.nodes.some((other) => {
    if (other.name === node.name || other.version !== version || !other.isAlive || isLeaving(upgrade, other)) {
      return false
    }
    const { launches } = upgrade
    const launch = launches.findLast(({ name, version }) => name === other.name && version === other.version)
    // Finished launches are pruned from the record. In that case, rely on `eligible`: a replacement becomes eligible to
    // be master only once it is serving.
    if (launch === undefined ? !other.eligible : launch.state !== "serving") return false
    return view.successor(node.name) === other.name ||
      launches.some(({ name, replaces }) =>
        (replaces === node.name && name === other.name) || (replaces === other.name && name === node.name)
      )
  })

const failedOf = ({ launches }: Upgrade.Upgrade, { name }: Node, version: string): ReadonlyArray<Upgrade.Launch> =>
  launches.filter((launch) => launch.replaces === name && launch.version === version && launch.state === "failed")

/** Whether the exponential backoff after failed launches is still in effect. */
export const isBackingOff = (failed: ReadonlyArray<Upgrade.Launch>, now: number): boolean =>
  failed.length > 0 && now < Math.max(...failed.map(({ at }) => at)) + retryDelayMs * 2 ** (failed.length - 1)

/** Sorts nodes by name, with the original master last. */
const inOrder = ({ last }: Upgrade.Upgrade, nodes: ReadonlyArray<Node>): ReadonlyArray<Node> =>
  [...nodes].sort((a, b) =>
    Number(a.name === last) - Number(b.name === last) || (a.name < b.name ? -1 : a.name > b.name ? 1 : 0)
  )

const concurrencyFor = (upgrade: Upgrade.Upgrade, view: Observation): number =>
  view.nodes.some(({ name }) => isInPlace(view, name))
    ? Math.max(1, Math.floor(upgrade.size / 5))
    : Math.min(8, Math.max(2, Math.ceil(upgrade.size / 5)))

/** Lists the nodes whose replacements can be launched now. */
export const toLaunch = (version: string, upgrade: Upgrade.Upgrade, view: Observation): ReadonlyArray<Node> =>
  inOrder(upgrade, nodesToReplace(version, upgrade, view)).filter((node) => {
    const name = view.successor(node.name)
    const failed = failedOf(upgrade, node, version)
    return !isLeaving(upgrade, node) && !isReplaced(node, version, upgrade, view) &&
      !upgrade.launches.some((launch) =>
        launch.replaces === node.name && launch.version === version && launch.state !== "failed"
      ) &&
      !isStuck(node, version, upgrade) && !isBackingOff(failed, view.at) &&
      (name === node.name || !view.nodes.some((other) => other.name === name))
  })

/** Whether all attempts to replace the node have failed. */
export const isStuck = (node: Node, version: string, upgrade: Upgrade.Upgrade): boolean =>
  failedOf(upgrade, node, version).length >= maxTries

/** Returns how many more launches the concurrency limit allows. */
export const freeSlots = (version: string, upgrade: Upgrade.Upgrade, view: Observation): number => {
  const begun = upgrade.launches.filter((launch) => {
    if (launch.name !== launch.replaces) {
      // A ready canary that is waiting for the verdict does not count toward the limit.
      return launch.version === version && isPending(launch) &&
        (launch.state === "asked" || upgrade.release.verdict !== undefined)
    }
    return launch.state === "asked" &&
      (launch.version === version || view.nodes.every(({ name }) => name !== launch.name))
  })
  return Math.max(0, concurrencyFor(upgrade, view) - begun.length)
}

/** Returns the nodes to launch replacements for (`launch`) and the nodes that may now leave (`leave`). */
export const next = (version: string, upgrade: Upgrade.Upgrade, view: Observation): {
  readonly launch: ReadonlyArray<Node>
  readonly leave: ReadonlyArray<Node>
} => {
  const others = nodesToReplace(version, upgrade, view)
  const isLast = ({ name }: Node): boolean =>
    name !== upgrade.last || others.every((other) => other.name === name || isStuck(other, version, upgrade))
  const leaving = others.filter((node) => isLeaving(upgrade, node))
  const leave = inOrder(upgrade, others)
    .filter((node) => !isLeaving(upgrade, node) && isLast(node) && isReplaced(node, version, upgrade, view))
    .slice(0, Math.max(0, concurrencyFor(upgrade, view) - leaving.length))
  const launch = toLaunch(version, upgrade, view).filter(isLast).slice(0, freeSlots(version, upgrade, view))
  return { launch, leave }
}
