/** The inputs and outputs of `HandoverState`. PURE. */
import type { Run } from "../../swim/Member.ts"
import type * as Reign from "../election/Reign.ts"
import type { Message, Need } from "./HandoverMessage.ts"

export type Event =
  /** Starts a handover to a target that the caller has validated. */
  | { readonly _tag: "Start"; readonly target: Run; readonly need: Need }
  | { readonly _tag: "Cancel"; readonly reason: string }
  | { readonly _tag: "Received"; readonly from: Run; readonly message: Message }
  /** The target has loaded the required state. */
  | { readonly _tag: "Loaded"; readonly attempt: number; readonly sealed: boolean }
  | { readonly _tag: "LoadFailed"; readonly attempt: number; readonly reason: string }
  /** The master has tried to persist the successor's epoch. */
  | { readonly _tag: "Reserved"; readonly attempt: number; readonly epoch: number }
  /** The master's in-flight writes have finished. */
  | { readonly _tag: "Drained"; readonly attempt: number; readonly need: Need }
  /** A member died, left or restarted. */
  | { readonly _tag: "Gone"; readonly run: Run }
  /** Time has passed or the reign has changed. */
  | { readonly _tag: "Settle" }

export interface Context {
  readonly now: number
  readonly reign: Reign.Reign | undefined
  /** Returns a member's start time, or undefined if it is not active. */
  readonly startOf: (run: Run) => number | undefined
}

export type Outcome =
  | { readonly _tag: "Done"; readonly reign: Reign.Reign }
  | { readonly _tag: "Aborted"; readonly reason: string }

export type Output =
  | { readonly _tag: "Send"; readonly to: Run; readonly message: Message }
  /** Load state from the master, then report `Loaded` or `LoadFailed`. */
  | {
    readonly _tag: "Load"
    readonly from: Run
    readonly attempt: number
    readonly sealed: boolean
    readonly need: Need
  }
  /** Save an epoch higher than any seen so far, then report `Reserved`. */
  | { readonly _tag: "Reserve"; readonly attempt: number }
  /** Pause new writes and finish the pending ones, then report `Drained`. */
  | { readonly _tag: "Close"; readonly attempt: number }
  /** Resume writes on whichever node is now master. */
  | { readonly _tag: "Open" }
  | { readonly _tag: "Obey"; readonly reign: Reign.Reign }
  /** Claim the master role again, with an epoch higher than `above`. */
  | { readonly _tag: "Reclaim"; readonly above: number }
  | { readonly _tag: "Ended"; readonly attempt: number; readonly outcome: Outcome }
