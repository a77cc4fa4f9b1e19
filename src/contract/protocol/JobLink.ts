/** The jobs that the gateway and the control plane exchange. The gateway accepts and runs jobs, and the control plane
 * stores them. PURE. */
import * as Predicate from "effect/Predicate"
import type { JobState } from "../JobState.ts"

/** The stored HTTP request of a job. The method is always POST. */
export interface Request {
  /** An alias, or `@` plus a version prefix. It is resolved for each attempt, and defaults to the live version. */
  readonly ref?: string | undefined
  /** The path and query, relative to the function. */
  readonly url: string
  /** Passed to the function unchanged, so headers from clients must be filtered before they are stored. */
  readonly headers: ReadonlyArray<readonly [name: string, value: string]>
  /** The body, in Base64. */
  readonly body: string
  readonly origin?: string | undefined
  readonly client?: string | undefined
  /** The caller's `X-Shoal-Version-Key`. */
  readonly versionKey?: string | undefined
  /** The URL that receives the job's result. */
  readonly callback?: string | undefined
  /** A shell command to run instead of the request. Only a schedule sets it. */
  readonly command?: string | undefined
  /** When the version that `ref` resolved to at the time of the request was deployed. */
  readonly deployedAt?: number | undefined
}

export const encodeRequest = (request: Request): string => JSON.stringify(request)

const isPair = (value: unknown): boolean =>
  Array.isArray(value) && value.length === 2 && value.every(Predicate.isString)

const isRequest = (value: unknown): value is Request =>
  Predicate.isObject(value) && Predicate.isString(value["url"]) && Predicate.isString(value["body"]) &&
  Array.isArray(value["headers"]) && value["headers"].every(isPair) &&
  ["ref", "origin", "client", "versionKey", "callback", "command"].every((key) => Predicate.isString(value[key] ?? ""))

/** Returns undefined if the stored text is corrupt. Unknown fields are ignored, so later releases can add some. */
export const decodeRequest = (text: string): Request | undefined => {
  try {
    const value: unknown = JSON.parse(text)
    return isRequest(value) ? value : undefined
  } catch {
    return undefined
  }
}

export interface Job {
  /** Unique across functions. It is also the call ID of every attempt. */
  readonly id: string
  readonly function: string
  /** The encoded `Request`. The control plane passes it on without parsing it. */
  readonly request: string
}

export interface Cancellation extends Omit<Job, "request"> {
  /** Whether a function sent it, rather than the holder of a token. */
  readonly isFromInstance: boolean
}

export interface Offer extends Job {
  readonly delayMs?: number | undefined
  /** True if the same ID may be offered again, in which case it replaces only a dead or cancelled job. */
  readonly isCustomId: boolean
}

export interface Receipt {
  readonly shortfall?: Shortfall | undefined
  /** Set if a job had the ID already. Its state is unknown if the store failed just then. */
  readonly duplicate?: { readonly state?: JobState } | undefined
}

/** The state that a job had before it was cancelled, or null if its function has no job with that ID. */
export interface Cancelled {
  readonly state: JobState | null
}

/** The job may not be cancelled, and nothing was changed. */
export interface Forbidden {
  readonly reason: "forbidden"
  readonly message: string
}

export interface Refusal {
  readonly reason: "no-capacity" | "body-too-large" | "unavailable"
  readonly message: string
  /** True if the job may run despite the error. */
  readonly mayBeStored: boolean
}

/** A job was accepted with fewer copies than usual, because the disks of the `degraded` nodes cannot store it. */
export interface Shortfall {
  readonly copies: number
  readonly degraded: ReadonlyArray<string>
}

/** Describes a version that the gateway could not find. */
export type Missing = Pick<Request, "deployedAt" | "ref">

interface Failure {
  readonly message: string
  /** The first line of the function's exception, with its secrets masked. */
  readonly exception?: string | undefined
}

/** The result of one delivery. */
export type Outcome =
  | { readonly _tag: "Done" }
  /** The function did not run, so the attempt does not count. `cause` is set unless the job is just waiting its turn. */
  | { readonly _tag: "Shed"; readonly cause?: string; readonly delayMs?: number }
  | Failure & { readonly _tag: "Retry"; readonly delayMs: number }
  /** If `missing` is set, the job is dead only if the catalog shows that the version was removed. */
  | Failure & { readonly _tag: "Dead"; readonly missing?: Missing }

export const shed: Outcome = { _tag: "Shed" }

/** Returns the error that a job stores. */
export const errorOf = ({ exception, message }: Failure): string => exception ?? message
