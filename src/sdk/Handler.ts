/** The types of a plain handler and its arguments. `shoal types` writes a function's `Env`. PURE. */

import type * as Duration from "effect/Duration"
import type { JobState } from "../contract/JobState.ts"

export type { JobState } from "../contract/JobState.ts"

/** The options of `context.enqueue`. */
export interface EnqueueOptions {
  /** Sends the body as the payload of the `Job` with this name, which an Effect function handles. */
  readonly job?: string | undefined
  /** The path and query to call, relative to the function. Default: `/`. */
  readonly path?: string | undefined
  /** May be a request's headers. Those of its connection and its body's framing are dropped. */
  readonly headers?: Readonly<Record<string, string>> | undefined
  /** How long to wait before the first attempt, such as `"7 days"` or `"30s"`, up to 30 days. */
  readonly delay?: Duration.Input | `${number}${"ms" | "s" | "m" | "h" | "d"}` | undefined
  /** The same, in milliseconds. */
  readonly delayMs?: number | undefined
  /** Deduplicates a function's jobs. A key blocks a new job while its job can still run, or has succeeded. A dead or
   * cancelled job is replaced. */
  readonly idempotencyKey?: string | undefined
  /** Is called if the key has blocked this job, with the state of the key's job. */
  readonly onDuplicate?: ((state: JobState | undefined) => void) | undefined
}

/** Enqueues a job, and resolves to its call ID once the job is durable. `name` may end in `:alias` or `@version`. A
 * string, `Uint8Array`, `ArrayBuffer` or `Blob` is sent unchanged, and any other body is sent as JSON. */
export type Enqueue = (name: string, body?: unknown, options?: EnqueueOptions) => Promise<string>

/** Cancels one of a function's jobs by its call ID. Resolves to the state that the job had, or to null if it has expired.
 * Only a `waiting` job is sure not to run, because an attempt is not interrupted. */
export type Cancel = (name: string, callId: string) => Promise<JobState | null>

/** The third argument of a fetch handler. */
export interface Context {
  readonly callId: string
  /** When the call times out, as Unix time in milliseconds. */
  readonly deadline: number
  /** Aborted when the client disconnects or the call times out. */
  readonly signal: AbortSignal
  /** The function's path prefix, such as `/function/hello`, for building links. */
  readonly base: string
  /** The client's IP address, if known. */
  readonly client: string | undefined
  /** Keeps the instance alive for background work, for up to one call timeout. A rejection is logged. */
  waitUntil(work: Promise<unknown>): void
  readonly enqueue: Enqueue
  /** Only a context that you build yourself can lack it. */
  readonly cancel?: Cancel
}

/** The first argument of a scheduled handler. */
export interface Controller {
  readonly cron: string
  /** When the run was due, in milliseconds since the Unix epoch. */
  readonly scheduledTime: number
  /** Makes a failure of this run final. */
  noRetry(): void
}

/** Handles requests and jobs.
 *
 * @example
 * const hello: Handler.Fetch = (request, env, context) => new Response(context.callId) */
export type Fetch<Env = unknown> = (request: Request, env: Env, context: Context) => Response | Promise<Response>

/** Handles scheduled runs. */
export type Scheduled<Env = unknown> = (controller: Controller, env: Env, context: Context) => unknown

/** A default export with either handler, or both. */
export interface Module<Env = unknown> {
  readonly fetch?: Fetch<Env>
  readonly scheduled?: Scheduled<Env>
}
