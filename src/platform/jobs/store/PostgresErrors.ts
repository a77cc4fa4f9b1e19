/** Turns the errors of the PostgreSQL driver into messages that say what to do. */
import * as Cause from "effect/Cause"
import * as Predicate from "effect/Predicate"
import { JobStoreError } from "./JobStore.ts"

const rootOf = (error: unknown): unknown => {
  if (Cause.isCause(error)) return rootOf(Cause.squash(error))
  return error instanceof Error && error.cause !== undefined ? rootOf(error.cause) : error
}

/** Returns the SQLSTATE or system code of an error. */
export const codeOf = (error: unknown): string | undefined => {
  const root = rootOf(error)
  return Predicate.hasProperty(root, "code") ? String(root.code) : undefined
}

const untrusted = /SELF_SIGNED_CERT|^UNABLE_TO_(VERIFY|GET_ISSUER)|^ERR_TLS_CERT_ALTNAME/

const explain = (label: string, error: unknown): string => {
  const root = rootOf(error)
  const code = codeOf(error) ?? ""
  const message = root instanceof Error && root.message !== "" ? root.message : code || String(root)
  if (untrusted.test(code)) {
    // Node.js appends advice about its own flags after a semicolon.
    return `${message.split(";")[0]}; add sslrootcert=FILE to the URL to trust the server's CA, or add ` +
      "uselibpqcompat=true to make sslmode=require skip verification, as it does in psql"
  }
  if (code === "25006") return "the database is read-only; point the URL at the primary server"
  const schema = code === "42501" ? /schema (\w+)$/.exec(message)?.[1] : undefined
  if (schema !== undefined) return `${message}; as its owner, run GRANT USAGE, CREATE ON SCHEMA ${schema} TO <user>`
  return code === "ENOTFOUND" && label.includes(",") ? "a URL with several hosts is not supported" : message
}

export const toStoreError = (label: string, error: unknown): JobStoreError =>
  codeOf(error) === "53100"
    ? new JobStoreError({ reason: "DiskFull", message: `the disk of PostgreSQL at ${label} is full; free some space` })
    : new JobStoreError({
      reason: "Unavailable",
      message: `cannot use PostgreSQL at ${label}: ${explain(label, error)}`
    })
