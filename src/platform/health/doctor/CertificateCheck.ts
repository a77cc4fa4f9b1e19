/** Reports hosts whose certificate is missing, expiring or failing to renew. */
import { describeProblem, type Listed } from "../../certificates/CertificateSchemas.ts"
import * as Check from "./Check.ts"
import type { Report } from "./Facts.ts"

const check = "certificates"

/** A sort key that puts hosts without a usable certificate first. */
const isServing = ({ status }: Listed): number => Number(status === "valid" || status === "expiring")

/** Whether the nodes report that none of them orders certificates. A node without a public listener omits the setting. */
export const isAcmeOff = (nodes: ReadonlyArray<Pick<Report, "settings">>): boolean =>
  nodes.some(({ settings }) => settings?.["acme-email"] === "") &&
  nodes.every(({ settings }) => settings !== undefined && !settings["acme-email"])

/** Returns nothing if the cluster does not handle HTTPS. */
export const examine = (all: ReadonlyArray<Listed>): Check.Results => {
  const used = all.filter(({ inUse }) => inUse)
  if (used.length === 0) return []
  const problems = used.toSorted((a, b) => isServing(a) - isServing(b)).flatMap((each) => {
    const message = describeProblem(each)
    return message === undefined
      ? []
      : [Check.failure(check, each.host, message, each.remedy ?? "See `shoal cert list`.")]
  })
  const [expiry] = used.flatMap(({ expiresAt }) => expiresAt ?? []).sort()
  const pending = used.filter(({ status }) => status === "pending").length
  const text = pending > 0
    ? `waiting for the CA to issue ${pending} of ${used.length} certificates`
    : `all certificates are valid until at least ${expiry?.slice(0, 10)}`
  return Check.orPass(problems, check, text)
}
