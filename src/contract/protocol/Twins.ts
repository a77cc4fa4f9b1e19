/** Relates nodes to machines. Two nodes that share a machine and its disk during an upgrade are twins. */

/** During an upgrade, a node can be replaced by one that shares its disk, and whose name differs by this suffix. */
export const machineOf = (node: string): string => node.replace(/\.b$/, "")

/** Finds the other node that runs on the machine of the node `self`. */
export const findTwin = <N extends { readonly id: string; readonly status: string }>(
  members: ReadonlyArray<N>,
  self: string
): N | undefined =>
  members.find(({ id, status }) =>
    id !== self && machineOf(id) === machineOf(self) && (status === "alive" || status === "suspect")
  )

/** Picks the oldest of `nodes` that has the disk of the node `holder`. */
export const findOwner = <N extends { readonly id: string; readonly startedAt?: number | undefined }>(
  nodes: ReadonlyArray<N>,
  holder: string
): N | undefined =>
  nodes.filter(({ id }) => machineOf(id) === machineOf(holder))
    .sort((a, b) => (a.startedAt ?? 0) - (b.startedAt ?? 0))[0]
