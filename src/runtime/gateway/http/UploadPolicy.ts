/** Decides whether a call starts before its request body is complete. PURE.
 *
 * Buffering protects a server that would spend a worker on a slow client, or that reads a body without a length as
 * empty. An event loop needs neither, so it gets bodies as they arrive, for as long as it has the memory to hold them.
 * Any other server gets a body early only if buffering would break the exchange: the client can resume the upload, or
 * is waiting for the response before it finishes. */
import type * as Link from "../../../contract/protocol/Link.ts"
import type { Pace } from "../dispatch/Pace.ts"
import * as ScalingPolicy from "../instances/ScalingPolicy.ts"
import type { Received } from "./Headers.ts"

/** How long the sender of a document must be silent before it is assumed to be waiting for the response. */
const silenceMs = 2000
/** How long a call waits for the end of a stream. */
const streamMs = 500
/** The share of the concurrency limit that unfinished uploads may occupy. */
const streamedShare = 1 / 2
/** The same for unanswered calls whose clients only seem to be waiting. */
const waitingShare = 1 / 4
/** The share of an instance's memory that unfinished uploads could fill if the function kept them. */
const memoryShare = 1 / 4
/** The memory that a call costs in addition to its body. */
const callBytes = 64 * 1024

const form = /^\s*(?:application\/x-www-form-urlencoded|multipart\/form-data)/i
const json = /^\s*application\/json\s*(?:;|$)/i

/** The known properties of a version's server. A field is undefined until it is known. */
export interface Server {
  readonly hasEventLoop: boolean | undefined
  /** Whether the server is one of Python's that block on a slow client, and ignore a body without a length. */
  readonly needsLength: boolean | undefined
  /** Whether the app has answered in a protocol for resumable uploads. */
  readonly resumes: boolean
}

export interface Upload {
  readonly headers: Received
  readonly length: number | undefined
  readonly received: number
  readonly pace: Pace
  /** True if there is no room to buffer more. */
  readonly isFull: boolean
}

/** The uploads to one function that are being streamed. */
export interface Usage {
  streamed: number
  unanswered: number
  bytes: number
}

/** Recognizes tus, the IETF's resumable uploads, and Google's two protocols. */
export const isResumable = (headers: Received): boolean =>
  (headers["upload-offset"] ?? headers["tus-resumable"] ?? headers["upload-complete"] ?? headers["content-range"] ??
    headers["x-goog-upload-offset"]) !== undefined

/** An app that can resume an upload stores it as it arrives. */
const memoryOf = ({ headers, length, received }: Upload): number =>
  callBytes + (isResumable(headers) ? 0 : length ?? received)

export const add = (usage: Usage, upload: Upload, isAnswered: boolean): void => {
  usage.streamed++
  usage.bytes += memoryOf(upload)
  if (!isAnswered) usage.unanswered++
}

export type Decision =
  | "hold"
  | "start"
  /** The body cannot be buffered, and the server cannot read it otherwise. */
  | "reject"
  /** Hold the body, and find out `Server.hasEventLoop` or `Server.needsLength`. */
  | "ask-runtime"
  | "ask-server"

export const decide = (upload: Upload, { limits, options }: Link.Version, server: Server, usage: Usage): Decision => {
  const { headers, isFull, length } = upload
  if (options?.buffering === "off" || (isFull && length !== undefined)) return "start"
  if (options?.buffering === "on") return isFull ? "reject" : "hold"
  const isApp = options?.runtime === "process"
  const isEventLoop = !isApp || (server.hasEventLoop === true && server.needsLength !== true)
  const needsLength = isEventLoop ? false : server.needsLength
  // Under the default limit, an event loop's slow uploads do not count as calls. See `Call.yieldSlot`.
  const hasPlace = (isEventLoop && ScalingPolicy.hasDefaultConcurrency(limits)) ||
    usage.streamed + 1 <= limits.concurrency * streamedShare
  const hasMemory = usage.streamed === 0 || usage.bytes + memoryOf(upload) <= limits.memoryMb * 2 ** 20 * memoryShare
  if (isEventLoop && hasPlace && hasMemory) return "start"
  if (isResumable(headers) && (hasPlace || usage.streamed === 0) && hasMemory) {
    if (length === undefined ? needsLength === false : needsLength !== true || server.resumes) return "start"
  }
  if (isApp && server.hasEventLoop === undefined && needsLength !== true && !isFull) return "ask-runtime"
  if (!isFull && !(usage.unanswered < limits.concurrency * waitingShare && mayBeWaiting(upload, isApp))) return "hold"
  if (needsLength === undefined) return "ask-server"
  return !needsLength ? "start" : isFull ? "reject" : "hold"
}

/** A client that streams in both directions waits for the response, and nothing in HTTP announces that. */
const mayBeWaiting = ({ headers, length, pace }: Upload, isApp: boolean): boolean => {
  const type = String(headers["content-type"] ?? "")
  if (form.test(type)) return false
  if (length !== undefined || json.test(type)) return pace.silentMs >= silenceMs
  return !isApp || pace.waitedMs >= streamMs
}
