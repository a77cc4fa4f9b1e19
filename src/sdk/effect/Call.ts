/** The service that describes the current call. */
import * as Context from "effect/Context"
import type { Enqueue } from "../Handler.ts"

/** Metadata about the current call. Plain fetch handlers receive the same data as their third argument. */
export class Call extends Context.Service<Call, {
  readonly callId: string
  /** When the call times out, in milliseconds since the Unix epoch. */
  readonly deadline: number
  /** The path prefix that the caller used, such as `/function/orders`. */
  readonly base: string
  /** The caller's IP address. */
  readonly client: string | undefined
  /** Only a `Call` that you provide yourself can lack it. Prefer `Job`. */
  readonly enqueue?: Enqueue
  /** Only a `Call` that you provide yourself can lack it. Prefer `Functions.waitUntil`. */
  readonly waitUntil?: (work: Promise<unknown>) => void
}>()("shoal/functions/Call") {}
