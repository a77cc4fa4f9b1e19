/** Which node takes the place of which, until every node runs one certain version. PURE.
 *
 * Job: looks for the next nodes to start and for those that may leave, from what the record says and which nodes there are. It is the same
 * for the way forth and the way back.
 * Invariants: P1 (a node leaves only when another one serves in its place), P2 (the node that was master leaves last). */
import * as Upgrade from "./Upgrade.ts"

/** A node that serves functions, as the master sees it. */
export interface Node {
  readonly name: string
  readonly run: number
  readonly version: string
  /** may become master */
  readonly eligible: boolean
  /** false for one that does not answer at the moment */
  readonly isAlive: boolean
}

export interface Seen {
  readonly at: number
  readonly nodes: ReadonlyArray<Node>
  /** the name of the node that takes the place of this one */
  readonly successor: (name: string) => string
}

/** Attempts to replace a node, until somebody says retry. */
export const maxTries = 3
const tryAgainMs = 5000

export const isInPlace = ({ successor }: Seen, name: string): boolean => successor(name) === name

const isLeaving = ({ leaving }: Upgrade.Upgrade, { name, run }: Node): boolean =>
  leaving.some((one) => one.name === name && one.run === run)

export const isPending = ({ state }: Upgrade.Launch): boolean => state === "asked" || state === "ready"

/** Lists the nodes to replace. A version that no upgrade has involved was installed by an operator, and is left alone. */
export const othersThan = (version: string, upgrade: Upgrade.Upgrade, { nodes }: Seen): ReadonlyArray<Node> => {
  const known = Upgrade.knownVersions(upgrade)
  return nodes.filter((node) => node.version !== version && known.includes(node.version))
}

/** Whether a node of the wanted version serves where this one does. */
const isReplaced = (node: Node, version: string, upgrade: Upgrade.Upgrade, seen: Seen): boolean =>
  seen.nodes.some((other) => {
    if (other.name === node.name || other.version !== version || !other.isAlive || isLeaving(upgrade, other)) {
      return false
    }
    const { launches } = upgrade
    const launch = launches.findLast(({ name, version }) => name === other.name && version === other.version)
    // a node that was launched may not be master before it serves: this tells of one that the record has forgotten
    if (launch === undefined ? !other.eligible : launch.state !== "serving") return false
    return seen.successor(node.name) === other.name ||
      launches.some(({ name, replaces }) =>
        (replaces === node.name && name === other.name) || (replaces === other.name && name === node.name)
      )
  })

const failedOf = ({ launches }: Upgrade.Upgrade, { name }: Node, version: string): ReadonlyArray<Upgrade.Launch> =>
  launches.filter((launch) => launch.replaces === name && launch.version === version && launch.state === "failed")

/** After a failure nothing is started again at once; each time twice as late. */
export const isTooSoon = (failed: ReadonlyArray<Upgrade.Launch>, now: number): boolean =>
  failed.length > 0 && now < Math.max(...failed.map(({ at }) => at)) + tryAgainMs * 2 ** (failed.length - 1)

/** The node that was master goes last; the others by name. */
const inOrder = ({ last }: Upgrade.Upgrade, nodes: ReadonlyArray<Node>): ReadonlyArray<Node> =>
  [...nodes].sort((a, b) =>
    Number(a.name === last) - Number(b.name === last) || (a.name < b.name ? -1 : a.name > b.name ? 1 : 0)
  )

/** Nodes that are replaced at the same time. */
const breadth = (upgrade: Upgrade.Upgrade, seen: Seen): number =>
  seen.nodes.some(({ name }) => isInPlace(seen, name))
    ? Math.max(1, Math.floor(upgrade.size / 5))
    : Math.min(8, Math.max(2, Math.ceil(upgrade.size / 5)))

/** Nodes of which nobody has begun to start a successor, and that can have one. */
export const toLaunch = (version: string, upgrade: Upgrade.Upgrade, seen: Seen): ReadonlyArray<Node> =>
  inOrder(upgrade, othersThan(version, upgrade, seen)).filter((node) => {
    const name = seen.successor(node.name)
    const failed = failedOf(upgrade, node, version)
    return !isLeaving(upgrade, node) && !isReplaced(node, version, upgrade, seen) &&
      !upgrade.launches.some((launch) =>
        launch.replaces === node.name && launch.version === version && launch.state !== "failed"
      ) &&
      !isStuck(node, version, upgrade) && !isTooSoon(failed, seen.at) &&
      (name === node.name || !seen.nodes.some((other) => other.name === name))
  })

/** It has been tried often enough. */
export const isStuck = (node: Node, version: string, upgrade: Upgrade.Upgrade): boolean =>
  failedOf(upgrade, node, version).length >= maxTries

/** How many nodes can be begun now. */
export const roomFor = (version: string, upgrade: Upgrade.Upgrade, seen: Seen): number => {
  const begun = upgrade.launches.filter((launch) => {
    if (launch.name !== launch.replaces) {
      // a canary that is ready waits for the verdict
      return launch.version === version && isPending(launch) &&
        (launch.state === "asked" || upgrade.release.verdict !== undefined)
    }
    return launch.state === "asked" &&
      (launch.version === version || seen.nodes.every(({ name }) => name !== launch.name))
  })
  return Math.max(0, breadth(upgrade, seen) - begun.length)
}

/** What to do next so that every node runs this version. */
export const next = (version: string, upgrade: Upgrade.Upgrade, seen: Seen): {
  readonly launch: ReadonlyArray<Node>
  readonly leave: ReadonlyArray<Node>
} => {
  const others = othersThan(version, upgrade, seen)
  const isLast = ({ name }: Node): boolean =>
    name !== upgrade.last || others.every((other) => other.name === name || isStuck(other, version, upgrade))
  const leaving = others.filter((node) => isLeaving(upgrade, node))
  const leave = inOrder(upgrade, others)
    .filter((node) => !isLeaving(upgrade, node) && isLast(node) && isReplaced(node, version, upgrade, seen))
    .slice(0, Math.max(0, breadth(upgrade, seen) - leaving.length))
  const launch = toLaunch(version, upgrade, seen).filter(isLast).slice(0, roomFor(version, upgrade, seen))
  return { launch, leave }
}
