/** What a gateway shows of its calls to a collector of traces, and of its numbers to one of metrics.
 *
 * Boundary: types only, so that the gateway loads nothing for it. Without a collector there is none of this, and a call pays one
 * comparison at each of these places. */
import type { Call } from "../dispatch/Call.ts"
import type * as CallError from "../dispatch/CallError.ts"
import type { Family } from "./GatewayMetrics.ts"

/** A function request that was rejected before it became a call. */
export interface Rejection {
  readonly reason: CallError.Reason
  readonly callId: string
  readonly arrivedAt: number
  readonly method: string
  readonly origin: string | undefined
  readonly url: string
  readonly traceparent: string | undefined
}

/** Follows calls. What it adds to a call's headers makes the next one part of its trace. */
export interface Tracing {
  /** The call has arrived, from a client or another node. */
  readonly arrived: (call: Call) => void
  readonly rejected: (rejection: Rejection) => void
  /** It is about to run on an instance here. */
  readonly runs: (call: Call) => void
  /** It is about to be sent to another node. */
  readonly leaves: (call: Call) => void
  /** The instance is done with it, or lost it. */
  readonly ran: (call: Call, outcome: string) => void
  /** It has ended. */
  readonly ended: (call: Call, outcome: string) => void
}

export interface Telemetry {
  readonly tracing: Tracing | undefined
  /** Reads the numbers again and again, until it is closed. */
  readonly measure: (read: () => ReadonlyArray<Family>) => void
  /** Sends what is left. */
  readonly close: () => Promise<void>
}
