/** Decides whether a request can become a job, and what an attempt's result means. `TestFunctions` shares it. */
import * as Duration from "effect/Duration"
import * as Option from "effect/Option"
import * as HeaderBlock from "../../../contract/protocol/HeaderBlock.ts"
import * as JobHeaders from "../../../contract/protocol/JobHeaders.ts"
import type * as JobLink from "../../../contract/protocol/JobLink.ts"
import * as TransportHeaders from "../../../contract/protocol/TransportHeaders.ts"
import * as WorkflowJob from "../../../contract/protocol/WorkflowJob.ts"
import * as DurationText from "../../../os/text/DurationText.ts"
import * as JobPolicy from "../../../platform/jobs/JobPolicy.ts"
import * as CallError from "../dispatch/CallError.ts"
import { type Head, headerOf } from "../http/ResponseHeadCache.ts"
import type { Result } from "./JobCall.ts"

type Version = JobPolicy.Settings & { readonly name: string }

const maxKeyLength = 255

/** Parses a number of seconds or a duration with a unit. Returns undefined if the delay is invalid. */
export const parseDelay = (text: string): number | undefined => {
  const parsed = DurationText.parse(/^\d+$/.test(text) ? `${text}s` : text, { allowZero: true })
  return Option.getOrUndefined(Option.filter(Option.map(parsed, Duration.toMillis), (ms) => ms <= JobPolicy.maxDelayMs))
}

/** Explains why a request cannot become a job, or returns undefined if it can. */
export const findProblem = (manifest: Version, header: (name: string) => string | undefined): string | undefined => {
  if (manifest.options?.static !== undefined) return `${manifest.name} is a static site, so it cannot run jobs`
  const delay = header("x-shoal-delay")
  if (delay !== undefined && parseDelay(delay) === undefined) {
    return "X-Shoal-Delay must be a duration of up to 30 days, such as 500ms, 30s, 5m, 2h or 1d"
  }
  const key = header("idempotency-key")
  if (key === "" || (key?.length ?? 0) > maxKeyLength) {
    return `Idempotency-Key must have 1 to ${maxKeyLength} characters`
  }
  if ((header(JobHeaders.requeue) ?? "dead") !== "dead") return `X-Shoal-Requeue must be "dead"`
  const callback = header("x-callback-url")
  return callback === undefined ? undefined : JobPolicy.refuseCallback(manifest, callback)
}

export const wrongMethod: CallError.Detail = {
  message: "async calls must use POST; to cancel a job, send DELETE with its call ID as the path"
}

/** Returns the ID in a request that cancels a job. Knowing it is the permission, so this excludes a scheduled run, whose
 * ID anyone can compute. */
export const findCancelled = (method: string | undefined, url: string): string | undefined =>
  method === "DELETE" ? /^\/((?:key|job|[a-z\d]{8,9})-[a-z\d]+)$/.exec(url)?.[1] : undefined

/** Returns the body of the 202 response. */
export const describeReceipt = (callId: string, { duplicate, shortfall }: JobLink.Receipt): object => ({
  callId,
  ...duplicate && { duplicate: true, ...duplicate },
  ...shortfall && {
    copies: shortfall.copies,
    warnings: [
      `the job is stored on only ${shortfall.copies === 1 ? "1 node" : `${shortfall.copies} nodes`}, because ` +
      `${shortfall.degraded.join(", ")} cannot store jobs; run \`shoal doctor\``
    ]
  }
})

/** `--body` limits what callers send. A workflow's own jobs carry its payloads and results, so only the queue limits them. */
export const bodyLimitOf = ({ limits }: Version, url: string): number =>
  url === WorkflowJob.path ? WorkflowJob.maxBytes : Math.min(limits.bodyBytes, JobPolicy.maxBodyBytes)

export const tooLarge = (limit: number): CallError.Detail => ({
  message: `the body of an async call is limited to ${limit} bytes; store the data elsewhere and send a reference`
})

/** Returns the headers to store. However its body was framed, a job has the length of the bytes that arrived. */
export const headersOf = (received: HeaderBlock.HeaderBlock, body: Uint8Array): Array<HeaderBlock.Pair> => [
  ...TransportHeaders.remove(HeaderBlock.toPairs(received)),
  ["content-length", String(body.length)]
]

export interface Attempt extends JobPolicy.Attempt {
  /** The job's path and query. */
  readonly url: string
}

const toWorkflowOutcome = (attempt: Attempt, head: Head): JobLink.Outcome => {
  if (head.status < 300 && headerOf(head, WorkflowJob.handledHeader) !== undefined) return { _tag: "Done" }

  const isMissing = head.failure === undefined || head.status === 501
  const message = isMissing ? "the live version runs no workflows" : head.failure
  return JobPolicy.onWorkflowFailure(attempt, message)
}

const judge = (manifest: Version, attempt: Attempt, result: Result, now: number): JobLink.Outcome => {
  const isWorkflow = attempt.url === WorkflowJob.path
  if (result._tag === "Responded") {
    if (isWorkflow) return toWorkflowOutcome(attempt, result.head)

    const { failure, status } = result.head
    const retryAfter = status < 400 ? undefined : headerOf(result.head, "retry-after")
    return JobPolicy.onResponse(manifest, attempt, { status, failure, retryAfter, now })
  }

  const { detail, reason } = result
  const message = CallError.describe(reason, detail) ?? reason
  if (CallError.kinds[reason].retryable && detail.begun !== true) return { _tag: "Shed", cause: message }
  return isWorkflow ? JobPolicy.onWorkflowFailure(attempt, message) : JobPolicy.onFailure(manifest, attempt, message)
}

export const toOutcome = (manifest: Version, attempt: Attempt, result: Result, now: number): JobLink.Outcome => {
  const outcome = judge(manifest, attempt, result, now)
  const { exception = "" } = result
  return "message" in outcome && exception !== "" ? { ...outcome, exception } : outcome
}
