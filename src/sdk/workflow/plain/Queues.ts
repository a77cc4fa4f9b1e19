/** Cloudflare's queues, on jobs. Each message is a job, so each batch has one message. */
import * as JobHeaders from "../../../contract/protocol/JobHeaders.ts"
import * as TypedJobs from "../../../contract/protocol/TypedJobs.ts"
import type { Enqueue } from "../../Handler.ts"
import { checkSize } from "../Records.ts"
import { type Consumer, maxDelaySeconds, type Producer } from "./Declared.ts"
import * as Values from "./Values.ts"
import type { MessageBatch, Queue, QueueSendOptions } from "./Workflows.ts"

/** The body of a message's job. */
export interface Envelope {
  readonly queue: string
  readonly id: string
  readonly at: number
  /** The attempts of its earlier jobs. */
  readonly attempts: number
  readonly json?: unknown
  /** See `Values.encode`. */
  readonly encoded?: unknown
}

export interface Delivery {
  readonly envelope: Envelope
  /** The job's own attempt, which counts the instances that have stopped meanwhile. */
  readonly attempt: number
  readonly consumers: Readonly<Record<string, Consumer>>
  readonly handle: (batch: MessageBatch) => Promise<unknown>
  /** Enqueues the message's next job, at most once. */
  readonly resend: (envelope: Envelope, delayMs: number) => Promise<unknown>
}

type Retry = Pick<QueueSendOptions, "delaySeconds">

/** No job of an app can have this path. */
export const path: string = `${TypedJobs.prefix}.queue`

const maxBatch = 100
const contentTypes = ["json", "text", "bytes", "v8"]

const toDelayMs = (seconds: number): number => {
  if (typeof seconds === "number" && seconds >= 0 && seconds <= maxDelaySeconds) return seconds * 1000
  throw new TypeError(`delaySeconds must be a number from 0 to ${maxDelaySeconds}`)
}

/** An unknown option is a mistake, such as a transaction, which a job cannot join. */
const checkOptions = (options: object = {}, rest: ReadonlyArray<unknown>): void => {
  const isKnown = Object.keys(options).every((key) => key === "contentType" || key === "delaySeconds")
  if (isKnown && !("put" in options) && rest.length === 0) return
  throw new TypeError("a queue takes only the options contentType and delaySeconds, and cannot join a transaction")
}

/** `target` is the function that consumes the queue. */
export const makeProducer = (enqueue: Enqueue, target: string, { delaySeconds: usual = 0, queue }: Producer): Queue => {
  const prepare = (body: unknown, { contentType = "json", delaySeconds = usual }: QueueSendOptions = {}) => {
    if (["undefined", "function", "symbol"].includes(typeof body)) {
      throw new TypeError("a message needs data as its body")
    }
    if (!contentTypes.includes(contentType)) {
      throw new TypeError(`contentType must be one of ${contentTypes.join(", ")}`)
    }
    const content = contentType === "json"
      ? { json: JSON.parse(checkSize("a message", JSON.stringify(body))) }
      : { encoded: JSON.parse(Values.encode("a message", body)) }
    const envelope: Envelope = { queue, id: crypto.randomUUID(), at: Date.now(), attempts: 0, ...content }
    const delayMs = toDelayMs(delaySeconds)
    return () => enqueue(target, envelope, { path, delayMs })
  }

  return {
    send: async (body, options, ...rest) => {
      checkOptions(options, rest)
      await prepare(body, options)()
    },
    sendBatch: async (messages, options, ...rest) => {
      checkOptions(options, rest)
      const all = Iterator.from(messages).take(maxBatch + 1).toArray()
      if (all.length > maxBatch) throw new TypeError(`sendBatch() takes up to ${maxBatch} messages`)
      const prepared = all.map(({ body, contentType, delaySeconds = options?.delaySeconds }) =>
        prepare(body, { contentType, delaySeconds })
      )
      await Promise.all(prepared.map((send) => send()))
    }
  }
}

interface Result {
  /** The delay of a retry, or undefined if the handler has acknowledged the message. */
  readonly delayMs: number | undefined
  /** The handler's exception. See `JobHeaders.exception`. */
  readonly exception?: string | undefined
}

const refuse = (status: number, reason: string, exception?: string): Response =>
  new Response(null, {
    status,
    headers: {
      [JobHeaders.failure]: JobHeaders.toReason(reason),
      ...exception && { [JobHeaders.exception]: exception }
    }
  })

const deliver = async (
  { envelope, handle }: Delivery,
  attempts: number,
  usualSeconds: number
): Promise<Result> => {
  const { at, encoded, id, json, queue } = envelope
  // A message's own verdict wins over its batch's.
  const verdicts: Partial<Record<"batch" | "message", number | "ack">> = {}
  const decide = (level: keyof typeof verdicts) => ({
    ack: (): void => void (verdicts[level] ??= "ack"),
    retry: ({ delaySeconds = usualSeconds }: Retry = {}): void => void (verdicts[level] ??= toDelayMs(delaySeconds))
  })
  const { ack: ackAll, retry: retryAll } = decide("batch")
  const body = encoded === undefined ? json : Values.decode(encoded)
  let exception: string | undefined
  try {
    await handle({
      queue,
      messages: [{ id, timestamp: new Date(at), attempts, body, ...decide("message") }],
      ackAll,
      retryAll
    })
  } catch (error) {
    console.error(`the consumer of ${queue} failed in attempt ${attempts}:`, error)
    exception = JobHeaders.encodeException(error)
    retryAll()
  }

  const verdict = verdicts.message ?? verdicts.batch ?? "ack"
  return { delayMs: verdict === "ack" ? undefined : verdict, exception }
}

/** A message without attempts left goes to the dead-letter queue if this function consumes that. Otherwise, it becomes
 * a dead job. */
export const consume = async (delivery: Delivery): Promise<Response> => {
  const { attempt, consumers, envelope, resend } = delivery
  const { queue } = envelope
  if (!Object.hasOwn(consumers, queue)) return refuse(501, `the function does not consume the queue ${queue}`)

  const { deadLetterQueue = "", retries = 3, retryDelaySeconds = 0 } = consumers[queue] ?? {}
  const attempts = envelope.attempts + attempt
  // A handler that timed out, or stopped its instance, may have used the last attempt.
  const { delayMs, exception }: Result = attempts > retries + 1
    ? { delayMs: 0 }
    : await deliver(delivery, attempts, retryDelaySeconds)
  if (delayMs === undefined) return new Response(null, { status: 204 })

  if (attempts <= retries) await resend({ ...envelope, attempts }, delayMs)
  else if (Object.hasOwn(consumers, deadLetterQueue)) {
    await resend({ ...envelope, queue: deadLetterQueue, attempts: 0 }, 0)
  } else return refuse(422, `a message of the queue ${queue} has failed ${retries + 1} times`, exception)
  return new Response(null, { status: 204 })
}
