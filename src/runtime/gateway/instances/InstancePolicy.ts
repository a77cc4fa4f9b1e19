/** Admits every start of an instance, and every stop that only serves to run a function elsewhere. PURE.
 *
 * A start that no one asked for never runs code that should stay stopped, and an optional stop never ends work. Room and
 * backoff are separate questions, which `Eviction` and `InstanceSet` answer. */
import type * as Warm from "../../../contract/protocol/Warm.ts"
import type { Stage } from "../dispatch/FunctionIndex.ts"
import { lingerMs } from "./KeepWarm.ts"

/** Why an instance starts, apart from the moves in `Warm.Reason`.
 * - `call`: a call is waiting, or the instances on this node are busy.
 * - `deploy`: a deploy checks its version.
 * - `check`: a deploy warms up further nodes, or a restarted node proves that the version still starts.
 * - `spread`: a node has picked this one to take some of the calls.
 * - `distance`: the visitors are far from the other instances.
 * - `local`: the version has local placement, and its visitors call this node.
 * - `minimum`: this node has a share of `minInstances`.
 * - `schedule`: a run is about to be due.
 * - `replacement`: a running instance needs a successor at once.
 * - `rotation`: a secret has changed. */
export type StartReason =
  | Warm.Reason
  | "call"
  | "deploy"
  | "check"
  | "spread"
  | "distance"
  | "local"
  | "minimum"
  | "schedule"
  | "replacement"
  | "rotation"

export interface FunctionState {
  readonly stage: Stage
  readonly isStopped: boolean
  /** Whether this node is shutting down. */
  readonly isDraining: boolean
  /** Whether it has also told its peers. Until then, it may serve for minutes. */
  readonly hasLeft: boolean
  readonly isPinned: boolean
  /** Whether it is pinned to another node. */
  readonly isStandby: boolean
  /** Whether sessions or a reservation would start another instance here. */
  readonly isBound: boolean
  readonly isApp: boolean
  readonly hasDefaultIdle: boolean
  readonly allowsLingering: boolean
  readonly idleMs: number
}

/** The instance that a new one would continue. */
export type Predecessor = Pick<Warm.History, "idleMs" | "isDormant">

const obstacles = {
  stopped: ({ isStopped }) => isStopped,
  removed: ({ stage }) => stage === "removed",
  replaced: ({ stage }) => stage !== "current",
  expired: ({ allowsLingering, idleMs }, before) =>
    before !== undefined && before.idleMs >= (allowsLingering && before.isDormant === true ? lingerMs : idleMs),
  pinned: ({ isPinned }) => isPinned,
  standby: ({ isStandby }) => isStandby,
  "own-idle": ({ hasDefaultIdle }) => !hasDefaultIdle,
  draining: ({ isDraining }) => isDraining,
  left: ({ hasLeft }) => hasLeft
} satisfies Record<string, (state: FunctionState, before: Predecessor | undefined) => boolean>

export type Obstacle = keyof typeof obstacles

export const explanations: Readonly<Record<Obstacle, string>> = {
  stopped: "the function is stopped",
  removed: "the version has been removed",
  replaced: "the version has been replaced",
  expired: "its idle timeout has passed",
  pinned: "it runs on only one node",
  standby: "it belongs on another node",
  "own-idle": "it has an idle timeout of its own",
  draining: "the node is shutting down",
  left: "the node is shutting down"
}

const move: ReadonlyArray<Obstacle> = ["stopped", "replaced", "expired", "draining", "standby"]

const prevents: Readonly<Record<StartReason, ReadonlyArray<Obstacle>>> = {
  call: ["stopped"],
  // An operator who deploys to a stopped function still needs to know whether the new version starts.
  deploy: ["left"],
  check: ["stopped", "draining"],
  spread: ["stopped", "draining", "standby"],
  distance: ["stopped", "replaced", "draining", "pinned"],
  local: ["stopped", "replaced", "draining", "pinned"],
  minimum: ["stopped", "removed", "draining", "standby"],
  schedule: ["stopped", "replaced", "draining", "pinned", "own-idle"],
  replacement: ["stopped", "removed", "standby"],
  rotation: ["stopped", "removed", "expired", "draining", "standby"],
  handover: move,
  balance: move,
  restore: move,
  canary: move
}

/** Returns undefined if the instance may start. */
export const findObstacle = (reason: StartReason, state: FunctionState, before?: Predecessor): Obstacle | undefined =>
  prevents[reason].find((obstacle) => obstacles[obstacle](state, before))

/** Whether an instance is replaced if its first call fails. These starts follow a node's own, so they may have run before
 * the services that the function needs were up. */
export const needsProbation = (reason: StartReason): boolean => reason === "restore" || reason === "balance"

/** - `handover`: this node is stopping, and another one runs the function.
 * - `balance`: another node has less to do.
 * - `surplus`: another node's instance can take all of the calls. */
export type StopReason = "handover" | "balance" | "surplus"

/** - `connected`: the instance has WebSockets or streams.
 * - `active`: it may have work that Shoal cannot see, such as a timer.
 * - `dormant`: only a call can make it run code.
 * - `unused`: it started only for a check, and has had no call. */
export type Activity = "connected" | "active" | "dormant" | "unused"

/** - `stop`: stop it once its calls and `waitUntil` tasks have finished.
 * - `park`: send it no more calls, and leave the rest to its idle timeout. */
export type StopVerdict = "stop" | "park" | "keep"

export const admitStop = (reason: StopReason, state: FunctionState, activity: Activity): StopVerdict => {
  if (state.isBound) return "keep"
  if (reason === "handover") return "stop"
  if (activity === "connected") return "keep"
  if (activity === "dormant" && state.hasDefaultIdle && !state.isApp) return "stop"
  if (reason === "balance") return "keep"
  return activity === "unused" ? "stop" : "park"
}
