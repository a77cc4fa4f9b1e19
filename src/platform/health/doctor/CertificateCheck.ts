/** Reports hosts whose certificate is missing, expiring or failing to renew. */
import type * as Schemas from "../../api/Schemas.ts"
import { describeProblem, type Listed } from "../../certificates/CertificateSchemas.ts"
import type { Report } from "./Facts.ts"

const check = "certificates"

/** A sort key that puts hosts without a usable certificate first. */
const isServing = ({ status }: Listed): number => Number(status === "valid" || status === "expiring")

/** Whether the nodes report that none of them orders certificates. A node without a public listener omits the setting. */
export const isAcmeOff = (nodes: ReadonlyArray<Pick<Report, "settings">>): boolean =>
  nodes.some(({ settings }) => settings?.["acme-email"] === "") &&
  nodes.every(({ settings }) => settings !== undefined && !settings["acme-email"])

/** Returns no finding if the cluster does not handle HTTPS. */
export const examine = (all: ReadonlyArray<Listed>): ReadonlyArray<Schemas.Finding> => {
  const used = all.filter(({ inUse }) => inUse)
  if (used.length === 0) return []
  const [first, ...others] = used.filter((each) => describeProblem(each) !== undefined)
    .sort((a, b) => isServing(a) - isServing(b))
  if (first !== undefined) {
    const more = others.length === 0 ? "" : ` (and ${others.length} more; see \`shoal cert list\`)`
    return [{ check, isWell: false, text: `${describeProblem(first)}${more}`, remedy: first.remedy }]
  }
  const [expiry] = used.flatMap(({ expiresAt }) => expiresAt ?? []).sort()
  const pending = used.filter(({ status }) => status === "pending").length
  const text = pending > 0
    ? `waiting for the CA to issue ${pending} of ${used.length} certificates`
    : `all certificates are valid until at least ${expiry?.slice(0, 10)}`
  return [{ check, isWell: true, text, remedy: null }]
}
