/** The gateway's telemetry hooks. This module has only types, so nothing is loaded unless a collector is configured. */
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

/** Hooks into the lifecycle of a call. They may modify its headers to propagate trace context. */
export interface Tracing {
  /** The call has arrived from a client or a peer. */
  readonly arrived: (call: Call) => void
  readonly rejected: (rejection: Rejection) => void
  /** The call is about to run on a local instance. */
  readonly runs: (call: Call) => void
  /** The call is about to be forwarded. */
  readonly leaves: (call: Call) => void
  /** The instance has finished the call or was lost. */
  readonly ran: (call: Call, outcome: string) => void
  readonly ended: (call: Call, outcome: string) => void
}

export interface Telemetry {
  readonly tracing: Tracing | undefined
  /** Samples the metrics periodically until `close` is called. */
  readonly measure: (read: () => ReadonlyArray<Family>) => void
  /** Flushes pending data and stops the exporters. */
  readonly close: () => Promise<void>
}
