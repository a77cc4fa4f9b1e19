/** Describes the key-value store's health to operators. PURE. */
import type { Problem } from "../../library/actor/Problem.ts"
import type { ClusterView } from "../../library/cluster/state/ClusterView.ts"
import * as FeatureLevel from "../../library/cluster/state/FeatureLevel.ts"
import * as CopyState from "./CopyState.ts"
import type { Status } from "./KvSchemas.ts"
import * as Layout from "./Layout.ts"
import type { Survey } from "./Quorum.ts"

export const unused: Status = { holders: [], bytes: 0, maxBytes: 0, conflicts: 0 }

export const make = ({ latest, peers }: Survey, obstacle: string | undefined): Status => {
  if (latest === undefined) return { ...unused, obstacle }
  const seats = [
    ...Layout.holders(latest).filter(({ copy }) => !Layout.includes(latest.diverged, copy)),
    ...latest.diverged
  ]
  const holders = seats.map(({ copy, node }, i): Status["holders"][number] => {
    const { isLeaving = false, state } = peers.find((peer) => peer.copy === copy) ?? {}
    if (Layout.includes(latest.diverged, copy)) return { node, isLeaving, state: "diverged" }
    if (state?.layout?.id !== latest.id) return { node, isLeaving, state: "missing" }
    return { node, isLeaving, state: !CopyState.isComplete(state) ? "copying" : i === 0 ? "primary" : "current" }
  })
  const [{ bytes, conflicts, maxBytes } = unused] = seats.flatMap(({ copy }) =>
    peers.filter((peer) => peer.copy === copy)
  )
  return { layout: latest, obstacle, holders, bytes, maxBytes, conflicts }
}

export const problems = (
  { bytes, conflicts, holders, maxBytes, obstacle }: Status,
  { members }: ClusterView
): ReadonlyArray<Problem> => {
  const missing = holders.filter(({ state }) => state === "missing").map(({ node }) => node)
  const old = FeatureLevel.lagging(members.filter(({ status }) => status === "alive"), FeatureLevel.v6)
  return [
    old.length > 0 && {
      subject: "releases",
      message: `functions have no key-value bindings on ${old.join(", ")}, because the release there is too old`,
      remedy: `Stop each node, or upgrade it to Shoal ${FeatureLevel.v6.since} or later.`
    },
    obstacle !== undefined && {
      subject: "availability",
      message: `the key-value store rejects writes: ${obstacle}`,
      remedy: "Run `shoal kv status` to see its holders."
    },
    obstacle === undefined && missing.length > 0 && {
      subject: "copies",
      message: `the key-value store lacks its copy on ${missing.join(" and ")}`,
      remedy: "Bring the node back, add another, or run `shoal forget NAME`.",
      isWarning: holders.some(({ state }) => state === "current")
    },
    bytes > 0.9 * maxBytes && {
      subject: "size",
      message: `the key-value store is ${Math.floor(100 * bytes / maxBytes)}% full`,
      remedy: "Delete keys, or raise --kv-size on every node.",
      isWarning: bytes < 0.99 * maxBytes
    },
    conflicts > 0 && {
      subject: "conflicts",
      message: `a merge of the key-value store discarded ${conflicts} ${conflicts === 1 ? "write" : "writes"}`,
      remedy: "Export the values with `shoal kv conflicts --json`, and then run `shoal kv conflicts --clear`."
    }
  ].flatMap((problem) => problem === false ? [] : [{ check: "kv", ...problem }])
}
