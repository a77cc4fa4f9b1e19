/** Decides how many jobs run at once, when a job is retried, and where its result may be sent. PURE. */
import * as DateTime from "effect/DateTime"
import * as Option from "effect/Option"
import type { Manifest } from "../../contract/Manifest.ts"
import * as OptionDefaults from "../../contract/options/OptionDefaults.ts"
import type { Outcome } from "../../contract/protocol/JobLink.ts"
import * as Versions from "../stored/Versions.ts"

export const defaults = OptionDefaults.jobs

/** The maximum size of a job's request body, and of the response body that a callback receives. */
export const maxBodyBytes = 1024 * 1024
export const maxDelayMs = 30 * 86_400_000
const maxBackoffMs = 3_600_000

/** The share of a function's capacity that jobs may use by default. The rest is left for synchronous calls. */
const jobShare = 0.75

export type Settings = Pick<Manifest, "limits" | "options">

export const concurrency = ({ limits, options }: Settings): number => {
  const instances = options?.singleInstance === true || Versions.isExclusive({ limits, options })
    ? 1
    : limits.instances
  const share = Math.max(1, Math.floor(limits.concurrency * instances * jobShare))
  return options?.jobs?.concurrency ?? Math.min(defaults.concurrency, share)
}

export const attempts = ({ options }: Settings): number => options?.jobs?.attempts ?? defaults.attempts

/** A job survives the failure of its node even during its last attempt, but not this many times in a row. */
const maxInterruptions = 3

/** Whether a job must not start again. From the last attempt on, any failure is final, so the job can only have come
 * this far through attempts that ended with their node. `versions` are those that may have run it. */
export const isExhausted = (versions: ReadonlyArray<Settings>, attempt: number): boolean =>
  versions.every((settings) => attempt >= attempts(settings) + maxInterruptions)

export const exhausted = `the job has no attempts left, and its node stopped during the last ${maxInterruptions}`

export interface Attempt {
  /** Starts at 1. */
  readonly attempt: number
  /** A random number from 0 to 1. Jitter spreads out the retries of jobs that failed together, for example when an
   * instance crashed. */
  readonly jitter: number
}

/** Returns the outcome of a retryable failure. */
export const onFailure = (
  settings: Settings,
  { attempt, jitter }: Attempt,
  message: string,
  minDelayMs = 0
): Outcome => {
  if (attempt >= attempts(settings)) return { _tag: "Dead", message }
  const backoffMs = (settings.options?.jobs?.backoffMs ?? defaults.backoffMs) * 2 ** (attempt - 1)
  const delayMs = Math.max(minDelayMs, Math.min(maxBackoffMs, backoffMs) * (1 + jitter / 2))
  return { _tag: "Retry", message, delayMs: Math.round(Math.min(delayMs, maxDelayMs)) }
}

const maxWorkflowBackoffMs = 300_000
/** Further attempts do not count, or the queue's own limit would end the job. */
const maxWorkflowAttempts = 20

/** A workflow's job never becomes a dead letter, because its execution would then never continue. */
export const onWorkflowFailure = ({ attempt, jitter }: Attempt, message: string): Outcome => {
  const delayMs = Math.round(Math.min(maxWorkflowBackoffMs, defaults.backoffMs * 2 ** (attempt - 1)) * (1 - jitter / 3))
  return attempt < maxWorkflowAttempts ? { _tag: "Retry", message, delayMs } : { _tag: "Shed", delayMs }
}

/** Whether a response status calls for a retry. */
export const isTemporary = (status: number): boolean => status >= 500 || status === 408 || status === 429

/** Converts a number of seconds or an HTTP date to a delay. */
const parseRetryAfter = (text: string, now: number): number => {
  if (/^\d+$/.test(text)) return Number(text) * 1000
  const date = /^\w{3}, \d\d \w{3} \d{4} [\d:]{8} GMT$/.test(text) ? DateTime.make(text) : Option.none()
  return Option.isSome(date) ? DateTime.toEpochMillis(date.value) - now : 0
}

const done: Outcome = { _tag: "Done" }

/** Returns the outcome of a response. A redirect is a failure, because it usually means that the work was not done. */
export const onResponse = (
  settings: Settings,
  attempt: Attempt,
  { failure, now = 0, retryAfter = "", status }: {
    readonly status: number
    readonly retryAfter: string | undefined
    readonly now?: number
    /** The reason that the function gave. */
    readonly failure?: string | undefined
  }
): Outcome => {
  if (status < 300) return done
  const message = `the function responded with status ${status}`
  const reason = failure === undefined ? "" : `: ${failure}`
  if (!isTemporary(status)) return { _tag: "Dead", message: `${message}, which is not retried${reason}` }
  return onFailure(settings, attempt, message + reason, parseRetryAfter(retryAfter, now))
}

/** Explains why a function may not send results to a URL, or returns undefined if it may. If an allowed host is listed
 * without a port, only the scheme's default port is allowed. */
export const refuseCallback = ({ options }: Settings, text: string): string | undefined => {
  const url = text.length <= 2048 ? URL.parse(text) : null
  if (url === null || !/^https?:$/.test(url.protocol) || url.username !== "" || url.password !== "") {
    return "X-Callback-Url must be an http or https URL without a user name or password"
  }
  const hosts = [url.host, `${url.hostname}:${url.port || (url.protocol === "https:" ? 443 : 80)}`]
  const isAllowed = options?.jobs?.callbackHosts?.some((allowed) =>
    hosts.some((host) =>
      host === allowed || allowed === `*.${host.slice(host.indexOf(".") + 1)}` && host.indexOf(".") > 0
    )
  )
  return isAllowed === true
    ? undefined
    : `the function does not allow callbacks to ${url.host}; deploy it with --callback-host ${url.host}`
}
