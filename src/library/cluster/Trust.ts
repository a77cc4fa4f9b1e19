/** Says whether a node has reason to trust the state on its disk. The cluster may have moved on while the node was
 * away: jobs may have finished, schedules may have run, and keys may have been removed. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"

/** - `current`: the node has synced with a peer since it started, or had no live peers when it last ran.
 * - `starting`: the node had peers, and is still looking for them. This lasts for at most ten seconds.
 * - `waiting`: the node has not reached a peer. It serves calls and runs recent jobs, but does not catch up on schedules.
 * - `isolated`: the node has waited for five minutes, and resumes any work that needs no majority.
 * - `rejected`: its peers reject its cluster key. It runs no jobs or schedules. This can follow any other standing. */
export type Standing = "current" | "starting" | "waiting" | "isolated" | "rejected"

export class Trust extends Context.Service<Trust, {
  readonly standing: Effect.Effect<Standing>
  /** Emits the standing, and then every change. */
  readonly changes: Stream.Stream<Standing>
  /** The nodes that this one knew before it restarted, and that gossip has not mentioned since. */
  readonly unheard: ReadonlySet<string>
  /** Whether the node is still trying to reach its first seed. It may belong to a cluster that it has never seen. */
  readonly isJoining: () => boolean
}>()("shoal/cluster/Trust") {}

/** For a member that stores nothing that could be out of date, such as an agent. */
export const alwaysCurrent: Trust["Service"] = {
  standing: Effect.succeed("current"),
  changes: Stream.concat(Stream.succeed("current"), Stream.never),
  unheard: new Set(),
  isJoining: () => false
}
