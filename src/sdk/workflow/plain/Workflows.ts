/** The classes and types of workflows and queues in plain JavaScript. They follow Cloudflare's API. PURE. */
import type { Context } from "../../Handler.ts"
import type { Transaction } from "../../kv/Namespace.ts"

/** A number of milliseconds, or text such as `"5 minutes"`. */
export type WorkflowDuration =
  | number
  | `${number} ${"second" | "minute" | "hour" | "day" | "week" | "month" | "year"}${"s" | ""}`

/** The first argument of `run`. */
export interface WorkflowEvent<Params = unknown> {
  readonly payload: Readonly<Params>
  /** When the instance was created. */
  readonly timestamp: Date
  readonly instanceId: string
  readonly workflowName: string
}

/** The argument of a step's callback. */
export interface WorkflowStepContext {
  /** `count` tells repeated names apart, starting at 1. */
  readonly step: { readonly name: string; readonly count: number }
  /** Starts at 1. */
  readonly attempt: number
  readonly config: WorkflowStepConfig
  /** Aborts when the attempt times out. */
  readonly signal: AbortSignal
}

/** How often, and for how long, a step is attempted. */
export interface WorkflowStepConfig {
  /** Default: five retries, the first after ten seconds, with exponential backoff. */
  readonly retries?: {
    readonly limit?: number
    readonly delay?:
      | WorkflowDuration
      | ((
        input: { readonly ctx: WorkflowStepContext; readonly error: Error }
      ) => WorkflowDuration | Promise<WorkflowDuration>)
    readonly backoff?: "constant" | "linear" | "exponential"
  }
  /** For each attempt. Default: ten minutes. */
  readonly timeout?: WorkflowDuration
}

/** Undoes a step that has begun, if the workflow fails. `output` is undefined unless the step has succeeded. */
export interface WorkflowRollback<A> {
  readonly rollback: (
    input: {
      readonly ctx: WorkflowStepContext
      readonly error: Error
      readonly output: A | undefined
      readonly stepName: string
    }
  ) => unknown
  readonly rollbackConfig?: WorkflowStepConfig
}

/** An event that `waitForEvent` has received. */
export interface WorkflowStepEvent<Payload = unknown> {
  readonly type: string
  readonly payload: Readonly<Payload>
  readonly timestamp: Date
}

/** The second argument of `run`. Each method records its outcome, so a replay does not repeat it. */
export interface WorkflowStep {
  /** Runs a callback until it succeeds or has no attempts left. Its result can be anything that `structuredClone`
   * copies, up to 256 KiB. */
  do<A>(
    name: string,
    callback: (ctx: WorkflowStepContext) => A | Promise<A>,
    rollback?: WorkflowRollback<A>
  ): Promise<A>
  do<A>(
    name: string,
    config: WorkflowStepConfig,
    callback: (ctx: WorkflowStepContext) => A | Promise<A>,
    rollback?: WorkflowRollback<A>
  ): Promise<A>
  sleep(name: string, duration: WorkflowDuration): Promise<void>
  /** A time in the past ends the sleep at once. */
  sleepUntil(name: string, time: Date | number): Promise<void>
  /** Takes the next event of a type. It rejects after `timeout`, which is 24 hours by default. */
  waitForEvent<Payload = unknown>(
    name: string,
    options: { readonly type: string; readonly timeout?: WorkflowDuration }
  ): Promise<WorkflowStepEvent<Payload>>
}

/** The base of a workflow's class, which implements `run`. */
export abstract class WorkflowEntrypoint<Env = unknown, Params = unknown> {
  protected readonly ctx: Context
  protected readonly env: Env

  constructor(ctx: Context, env: Env) {
    this.ctx = ctx
    this.env = env
  }

  abstract run(event: WorkflowEvent<Params>, step: WorkflowStep): Promise<unknown>
}

/** Fails a step at once. It is a result that the program expects, so `shoal doctor` does not report it. */
export class NonRetryableError extends Error {
  /** Identifies the class in any copy of this module. */
  readonly isNonRetryable: boolean = true

  constructor(message: string, name = "NonRetryableError") {
    super(message)
    this.name = name
  }
}

/** The result of `status`. */
export interface InstanceStatus {
  readonly status: "running" | "waiting" | "waitingForPause" | "paused" | "complete" | "errored" | "terminated"
  readonly output: unknown
  readonly error?: { readonly name: string; readonly message: string } | undefined
}

/** One execution of a workflow. */
export interface WorkflowInstance {
  readonly id: string
  status(): Promise<InstanceStatus>
  /** The event waits until the workflow asks for its type. */
  sendEvent(event: { readonly type: string; readonly payload?: unknown }): Promise<void>
  /** Lets the running steps finish, and begins no others until `resume`. */
  pause(): Promise<void>
  resume(): Promise<void>
  /** Ends it at once. With `rollback`, its running steps finish first, and its rollbacks run. */
  terminate(options?: { readonly rollback?: boolean }): Promise<void>
  /** Runs it again from its start. One that has failed can instead continue `from` a step. */
  restart(
    options?: {
      readonly from?: {
        readonly name: string
        readonly count?: number
        readonly type?: "do" | "sleep" | "waitForEvent"
      }
    }
  ): Promise<void>
}

/** The options of `create`. */
export interface WorkflowInstanceCreateOptions<Params = unknown> {
  /** Up to 100 letters, digits, hyphens and underscores. Default: a random one. */
  readonly id?: string
  readonly params?: Params
}

/** The binding of a workflow, such as `env.ORDERS`. */
export interface Workflow<Params = unknown> {
  /** Rejects if the ID exists. With `tx`, a transaction of the workflow's `store`, it starts only if that commits. */
  create(options?: WorkflowInstanceCreateOptions<Params>, tx?: Transaction): Promise<WorkflowInstance>
  /** Creates up to 100, and leaves out those whose IDs exist. */
  createBatch(
    batch: ReadonlyArray<WorkflowInstanceCreateOptions<Params>>,
    tx?: Transaction
  ): Promise<Array<WorkflowInstance>>
  /** Rejects if the ID does not exist. */
  get(id: string): Promise<WorkflowInstance>
}

/** The options of `send`. */
export interface QueueSendOptions {
  /** Default: `json`. The others keep dates, maps and bytes. */
  readonly contentType?: "json" | "text" | "bytes" | "v8" | undefined
  readonly delaySeconds?: number | undefined
}

/** The binding of a queue, such as `env.MAIL`. Its methods resolve once their messages are durable. */
export interface Queue<Body = unknown> {
  send(body: Body, options?: QueueSendOptions): Promise<void>
  /** Sends up to 100. If it rejects, some may have been sent. */
  sendBatch(
    messages: Iterable<QueueSendOptions & { readonly body: Body }>,
    options?: Pick<QueueSendOptions, "delaySeconds">
  ): Promise<void>
}

/** A message in a batch. The first call of `ack` or `retry` stands. */
export interface Message<Body = unknown> {
  readonly id: string
  readonly timestamp: Date
  readonly body: Body
  /** Starts at 1. */
  readonly attempts: number
  ack(): void
  retry(options?: Pick<QueueSendOptions, "delaySeconds">): void
}

/** The first argument of a `queue` handler. It has one message, which is acknowledged unless the handler throws. */
export interface MessageBatch<Body = unknown> {
  readonly queue: string
  readonly messages: ReadonlyArray<Message<Body>>
  ackAll(): void
  retryAll(options?: Pick<QueueSendOptions, "delaySeconds">): void
}
