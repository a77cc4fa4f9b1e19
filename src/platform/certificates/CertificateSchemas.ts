/** Request and response bodies of the certificate routes. PURE. */
import * as Schema from "effect/Schema"

export const statuses = ["valid", "expiring", "expired", "pending", "failed", "missing", "unreadable"] as const

/** The HTTPS status of one host name. Times are in ISO 8601 format. */
export const Listed = Schema.Struct({
  host: Schema.String,
  /** `pending`, `failed` and `missing` mean that the host has no certificate. `unreadable` means that this node lacks
   * the cluster key that encrypted the private key. */
  status: Schema.Literals(statuses),
  source: Schema.NullOr(Schema.Literals(["acme", "manual"])),
  issuer: Schema.NullOr(Schema.String),
  expiresAt: Schema.NullOr(Schema.String),
  /** Whether the certificate is needed for a function's domain or for this node's admin domain. */
  inUse: Schema.Boolean,
  /** Whether an order is in progress. */
  ordering: Schema.Boolean,
  /** When the cluster will renew the certificate or retry a failed order. */
  nextOrderAt: Schema.NullOr(Schema.String),
  /** Why the last order failed. */
  error: Schema.NullOr(Schema.String),
  /** The suggested fix, if one is needed. */
  remedy: Schema.NullOr(Schema.String)
})
export type Listed = typeof Listed.Type

/** Both fields are PEM text. */
export const Add = Schema.Struct({ chain: Schema.String, key: Schema.String })
export type Add = typeof Add.Type

export const Added = Schema.Struct({
  hosts: Schema.Array(Schema.String),
  expiresAt: Schema.String,
  /** The nodes that did not confirm the change in time. They apply it once they are reachable. */
  pending: Schema.Array(Schema.String)
})
export type Added = typeof Added.Type

export const Host = Schema.Struct({ host: Schema.String })

/** Describes the host's problem in one sentence. Returns undefined if it has none. */
export const describeProblem = ({ error, expiresAt, host, inUse, status }: Listed): string | undefined => {
  if (!inUse || (error === null && (status === "valid" || status === "pending"))) return undefined
  const subject = `the certificate for ${host}`
  const problem = status === "unreadable"
    ? `${subject} cannot be decrypted with this node's keys`
    : expiresAt === null
    ? `${host} has no certificate`
    : `${subject} ${status === "expired" ? "expired" : "expires"} on ${expiresAt.slice(0, 10)}`
  return error === null ? problem : `${problem}; the last order failed: ${error}`
}
