/** Posts a job's final result to its `X-Callback-Url`, with the headers that OpenFaaS sends.
 *
 * Redirects are never followed, because they could lead to a host that the function does not allow. */
import { setTimeout as sleep } from "node:timers/promises"
import type * as JobLink from "../../../contract/protocol/JobLink.ts"
import type * as Link from "../../../contract/protocol/Link.ts"
import * as SystemError from "../../../os/SystemError.ts"
import * as JobPolicy from "../../../platform/jobs/JobPolicy.ts"
import * as CallError from "../dispatch/CallError.ts"
import { headerOf } from "../http/ResponseHeadCache.ts"
import type { Result } from "./JobCall.ts"

export interface Callback {
  readonly url: string
  readonly job: JobLink.Job
  readonly manifest: Link.Version
  readonly result: Result
  readonly durationMs: number
}

const timeoutMs = 5000
const retryDelaysMs = [500, 2500]

const toRequest = ({ durationMs, job, result }: Callback): RequestInit => {
  const headers: Record<string, string> = {
    "x-call-id": job.id,
    "x-function-name": job.function,
    "x-function-status": String(result._tag === "Failed" ? CallError.status(result.reason) : result.head.status),
    "x-duration-seconds": (durationMs / 1000).toFixed(6)
  }
  if (result._tag === "Failed") {
    headers["content-type"] = "application/json"
    return { headers, body: CallError.body(result.reason, job.id, result.detail) }
  }
  if (result.body === undefined) return { headers: { ...headers, "x-shoal-body-omitted": "true" } }
  for (const name of ["content-type", "content-encoding"]) {
    const value = headerOf(result.head, name)
    if (value !== undefined) headers[name] = value
  }
  return { headers, body: new Uint8Array(result.body) }
}

/** Resolves to the response status, or to an error message if there was no response. The message omits the URL, because
 * its query string may contain a token. */
const post = async (url: string, request: RequestInit): Promise<number | string> => {
  try {
    const signal = AbortSignal.timeout(timeoutMs)
    const response = await fetch(url, { ...request, method: "POST", redirect: "manual", signal })
    await response.body?.cancel()
    return response.status
  } catch (error) {
    const cause = error instanceof Error && error.cause instanceof Error ? error.cause : error
    return SystemError.messageOf(cause)
  }
}

/** Sends a callback, and retries it after a temporary failure. Resolves to an error message if delivery failed. */
export const send = async (callback: Callback): Promise<string | undefined> => {
  // Check again, because a deploy may have removed the host from the allowlist since the job was accepted.
  const refusal = JobPolicy.refuseCallback(callback.manifest, callback.url)
  if (refusal !== undefined) return refusal
  const request = toRequest(callback)
  let result = await post(callback.url, request)
  for (const delayMs of retryDelaysMs) {
    if (typeof result === "number" && !JobPolicy.isTemporary(result)) break
    await sleep(delayMs)
    result = await post(callback.url, request)
  }
  if (typeof result === "string") return result
  return result < 300 ? undefined : `${new URL(callback.url).host} responded with status ${result}`
}
