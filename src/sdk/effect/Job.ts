/** Typed background jobs. One declaration serves both the sender and the handler. */
import type * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import type * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as JobHeaders from "../../contract/protocol/JobHeaders.ts"
import * as TypedJobs from "../../contract/protocol/TypedJobs.ts"
import * as Checks from "../EnqueueOptions.ts"
import type { JobState } from "../Handler.ts"
import * as KnownOptions from "../KnownOptions.ts"
import { Call } from "./Call.ts"
import { Platform } from "./Platform.ts"
import * as Reporting from "./Reporting.ts"
import * as Triggers from "./Triggers.ts"

/** A job was not accepted, or not cancelled. `reason` is `invalid` for a wrong option, `bad-request` for an invalid
 * payload, and otherwise the platform's, such as `not-found` or `no-capacity`. After `unavailable`, the job may have been stored anyway. If `retryable` is true, a
 * retry may succeed and cannot create a duplicate. */
export class EnqueueError extends Schema.TaggedError<EnqueueError>()("EnqueueError", {
  job: Schema.String,
  reason: Schema.String,
  retryable: Schema.Boolean,
  message: Schema.String
}) {}

/** The options of `make`. */
export interface Options<A> {
  /** Is stored as JSON, in up to 1 MiB. */
  readonly payload: Schema.Codec<A, unknown>
  /** The function that handles the job. Default: the function that enqueues it. */
  readonly function?: string | undefined
}

/** The options of `enqueue`. */
export interface EnqueueOptions {
  /** The time before the first attempt, up to 30 days. */
  readonly delay?: Duration.Input | undefined
  /** While a job of the same name with this key can still run, or has succeeded, enqueuing returns its ID instead. A dead
   * or cancelled job is replaced. */
  readonly idempotencyKey?: string | undefined
  /** Is called if the key has blocked this job, with the state of the key's job. */
  readonly onDuplicate?: ((state: JobState | undefined) => void) | undefined
}

/** The second argument of a handler. */
export interface Attempt {
  /** Is the same for every attempt. */
  readonly id: string
  /** Starts at 1. */
  readonly attempt: number
}

/** A kind of job, with a payload of type `A`. */
export interface Job<A> {
  readonly name: string
  /** Succeeds with the job's ID once it is on disk. */
  readonly enqueue: (payload: A, options?: EnqueueOptions) => Effect.Effect<string, EnqueueError, Platform>
  /** Handles the job in `Functions.run`. It runs at least once. Any failure is logged and retried, and a payload that
   * cannot be decoded makes the job dead at once. */
  readonly toLayer: <X, E, R>(
    handler: (payload: A, attempt: Attempt) => Effect.Effect<X, E, R>
  ) => Layer.Layer<never, never, Triggers.Requirements<R>>
  /** Cancels a job by its ID. Succeeds with the state that it had, or with `None` if it has expired. Only a `waiting` job
   * is sure not to run, because an attempt is not interrupted. */
  readonly cancel: (id: string) => Effect.Effect<Option.Option<JobState>, EnqueueError, Platform>
}

const makeOptions: KnownOptions.KnownOptions<Options<unknown>> = {
  payload: KnownOptions.unchecked,
  function: KnownOptions.text
}
const enqueueOptions: KnownOptions.KnownOptions<EnqueueOptions> = Checks.shared

/** Declares a job. Queued jobs refer to its name, which has up to 100 letters, digits, dots, hyphens and underscores.
 *
 * @example
 * const Welcome = Job.make("welcome", { payload: Schema.Struct({ to: Schema.String }) })
 * const handler = Welcome.toLayer(({ to }) => Effect.log(`welcoming ${to}`))
 * const send = Welcome.enqueue({ to: "Ada" }, { delay: "1 hour" }) */
export const make = <A>(name: string, options: Options<A>): Job<A> => {
  if (!TypedJobs.isName(name)) throw new TypeError(`"${name}" is not a job name: use ${TypedJobs.nameRule}`)
  const problem = KnownOptions.findProblem("Job.make()", makeOptions, [options])
  if (problem !== undefined) throw new TypeError(problem)

  const key = Triggers.jobKey(name)
  const codec = Schema.fromJsonString(Schema.toCodecJson(options.payload))
  const invalid = (problem: string, reason = "bad-request"): EnqueueError =>
    new EnqueueError({
      job: name,
      reason,
      retryable: false,
      message: `cannot enqueue ${key}: ${problem}`
    })

  const toError = (isRepeatable: boolean) => (cause: unknown): EnqueueError => {
    const { message, reason = "unavailable", retryable = isRepeatable } = Object(cause)
    return new EnqueueError({ job: name, reason, retryable, message: String(message) })
  }
  const findTarget = Platform.use(({ name: own }) => {
    const target = options.function ?? own
    return target === undefined
      ? invalid(`set "function" in Job.make, or provide Functions.layerAs`)
      : Effect.succeed(target)
  })

  const enqueue = Effect.fn(`enqueue ${name}`, { kind: "producer" })(
    function*(payload: A, wanted?: EnqueueOptions, ...more: ReadonlyArray<unknown>) {
      const problem = KnownOptions.findProblem("enqueue()", enqueueOptions, [wanted, ...more])
      if (problem !== undefined) return yield* invalid(problem, "invalid")

      const { delay, idempotencyKey, onDuplicate } = wanted || {}
      const platform = yield* Platform
      const target = yield* findTarget
      if (idempotencyKey === "") return yield* invalid("the idempotency key is empty")
      const body = yield* Effect.mapError(Schema.encodeEffect(codec)(payload), ({ message }) => invalid(message))

      const hasKey = ![undefined, null, false].includes(idempotencyKey as never)
      const traceparent = yield* Effect.withFiber((fiber) => Effect.succeed(Reporting.traceparentOf(fiber)))
      const delayMs = Checks.toDelayMs(delay) ?? 0
      return yield* Effect.tryPromise({
        try: () =>
          platform.enqueue(target, body, {
            ...onDuplicate && { onDuplicate },
            path: TypedJobs.prefix + name,
            headers: { "content-type": "application/json", ...traceparent && { traceparent } },
            delayMs,
            idempotencyKey: hasKey ? TypedJobs.keyOf(name, String(idempotencyKey)) : undefined
          }),
        catch: toError(hasKey)
      })
    }
  )

  const cancel = Effect.fn(`cancel ${name}`)(function*(id: string) {
    const { cancel: send } = yield* Platform
    const target = yield* findTarget
    return Option.fromNullOr(yield* Effect.tryPromise({ try: () => send(target, id), catch: toError(true) }))
  })

  const toLayer = <X, E, R>(handler: (payload: A, attempt: Attempt) => Effect.Effect<X, E, R>) =>
    Triggers.layer<E, R | Call>(
      key,
      Effect.fnUntraced(function*(request) {
        const payload = yield* Effect.result(Schema.decodeEffect(codec)(yield* Effect.orDie(request.text)))
        if (Result.isFailure(payload)) {
          return yield* Triggers.refuse(
            422,
            `the payload of ${key} does not match its schema: ${payload.failure.message}`
          )
        }

        const attempt = { id: (yield* Call).callId, attempt: Number(request.headers[JobHeaders.attempt]) }
        return yield* Effect.asVoid(
          Effect.withSpan(handler(payload.success, attempt), `job ${name}`, { kind: "consumer" })
        )
      })
    )

  return { name, enqueue, cancel, toLayer }
}
