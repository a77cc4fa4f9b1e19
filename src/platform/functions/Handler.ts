/** The types of a plain handler and its arguments. `shoal types` writes a function's `Env`. PURE. */

/** The options of `context.enqueue`. */
export interface EnqueueOptions {
  /** The path and query to call, relative to the function. Default: `/`. */
  readonly path?: string | undefined
  /** May be a request's headers. Those of its connection and its body's framing are dropped. */
  readonly headers?: Readonly<Record<string, string>> | undefined
  /** How long to wait before the first attempt, in milliseconds. */
  readonly delayMs?: number | undefined
  /** Deduplicates jobs. If several jobs for the same function have the same key, only one is queued. */
  readonly idempotencyKey?: string | undefined
}

/** Enqueues a job, and resolves to its call ID once the job is durable. `name` may end in `:alias` or `@version`. A
 * string, `Uint8Array`, `ArrayBuffer` or `Blob` is sent unchanged, and any other body is sent as JSON. */
export type Enqueue = (name: string, body?: unknown, options?: EnqueueOptions) => Promise<string>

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
