/** Turns ACME problem documents (RFC 8555, section 6.7) into errors that an operator can act on. PURE. */
import * as DateTime from "effect/DateTime"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"

/** An ACME request or order failed. Retry after a backoff of at least `retryAfterMs`. */
export class AcmeError extends Schema.TaggedError<AcmeError>()("AcmeError", {
  /** `rejected`: the CA refused the request. `unavailable`: the CA gave no definite answer, so the order may still be
   * usable. */
  reason: Schema.Literals(["rejected", "unavailable"]),
  message: Schema.String,
  /** The last part of the problem type, such as `rateLimited`, or the code of a network error. */
  type: Schema.optional(Schema.String),
  retryAfterMs: Schema.optional(Schema.Finite)
}) {}

/** The wait after a rate limit response that has no `Retry-After` header. */
const defaultRetryAfterMs = 3_600_000

const Problem = Schema.Struct({ type: Schema.optional(Schema.String), detail: Schema.optional(Schema.String) })

/** Sanitizes text from a remote server so that it is safe to store and print. */
export const clean = (text: string): string => text.replace(/[\p{Cc}\s]+/gu, " ").trim().slice(0, 400)

const readProblem = (body: unknown) => {
  const { detail, type } = Schema.is(Problem)(body) ? body : { detail: undefined, type: undefined }
  return { type: type?.split(":").at(-1), detail: detail === undefined ? undefined : clean(detail) }
}

/** Parses an HTTP or ISO 8601 date into Unix time in milliseconds. */
export const parseDate = (text: unknown): number | undefined =>
  typeof text === "string" ? Option.getOrUndefined(Option.map(DateTime.make(text), DateTime.toEpochMillis)) : undefined

/** Reads `Retry-After`. A date is compared with the CA's own clock if the response includes it. */
export const retryAfterOf = ({ headers }: Response, now: number): number | undefined => {
  const header = headers["retry-after"]
  if (typeof header === "string" && /^\d+$/.test(header)) {
    return Math.min(Number(header) * 1000, Number.MAX_SAFE_INTEGER)
  }
  const at = parseDate(header)
  return at === undefined ? undefined : Math.max(0, at - (parseDate(headers["date"]) ?? now))
}

export const isAccountLost = ({ type }: AcmeError): boolean => type === "accountDoesNotExist"

/** Whether this node's clock puts the CA's own TLS certificate outside its validity period. */
export const isOutOfDate = ({ type }: AcmeError): boolean =>
  type === "CERT_HAS_EXPIRED" || type === "CERT_NOT_YET_VALID"

export interface Response {
  readonly status: number
  readonly headers: Readonly<Record<string, unknown>>
  readonly data: unknown
}

export const fromResponse = (response: Response, now: number): AcmeError => {
  const { data, status } = response
  const { detail = `HTTP status ${status}`, type } = readProblem(data)
  const retryAfterMs = retryAfterOf(response, now)
  if (status === 429 || type === "rateLimited") {
    const message = `the CA's rate limit was reached (${detail})`
    return new AcmeError({ reason: "unavailable", message, type, retryAfterMs: retryAfterMs ?? defaultRetryAfterMs })
  }
  return status >= 500 || type === "badNonce"
    ? new AcmeError({ reason: "unavailable", message: `the CA is unavailable (${detail})`, type, retryAfterMs })
    : new AcmeError({ reason: "rejected", message: `the CA rejected the request (${detail})`, type, retryAfterMs })
}

/** Explains a failed challenge. */
export const fromValidation = (host: string, problem: unknown): AcmeError => {
  const { type } = readProblem(problem)
  const detail = detailOf(problem)
  const advice = type === "caa"
    ? "allow this CA in the domain's CAA records"
    : "check that its A and AAAA records point to nodes whose --public listener is reachable on port 80"
  return new AcmeError({
    reason: "rejected",
    message: `the CA could not validate ${host} (${detail}); ${advice}`,
    type
  })
}

export const detailOf = (problem: unknown): string => readProblem(problem).detail ?? "no reason given"
