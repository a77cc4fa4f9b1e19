/** The operations through which `LocalDispatch`, `RouteLookup` and `Forwarder` report back to the `Dispatcher`. */
import type { Options as SecretOptions } from "../secrets/SecretInjector.ts"
import type { Call, Pool } from "./Call.ts"
import type * as CallError from "./CallError.ts"
import type * as DispatchState from "./DispatchState.ts"
import type { FunctionIndex } from "./FunctionIndex.ts"
import type { InFlightCalls } from "./InFlightCalls.ts"

export interface CallLifecycle {
  readonly calls: InFlightCalls
  readonly connections: { forEach(visit: (call: Call) => void): void }
  readonly pools: ReadonlyMap<string, Pool>
  readonly functions: FunctionIndex
  readonly draining: boolean
  readonly hasLeft: boolean
  readonly sticky: { isElsewhere(manifest: Pool["manifest"]): boolean }
  readonly moves: { readonly rotations: Pick<SecretOptions, "onChange"> }
  pool(manifest: Pool["manifest"]): Pool
  /** Feeds an event to the call's state machine and carries out the resulting action. */
  step(call: Call, event: DispatchState.Event): void
  /** Detaches the call from its stream, queue and instance. */
  release(call: Call): void
  /** Records that a valid response head has arrived. */
  replied(call: Call, now: number): void
  complete(call: Call, trailer: Uint8Array): void
  fail(call: Call, reason: CallError.Reason, detail?: CallError.Detail): void
}
