/** Warns about access tokens that are about to expire. */
import type * as Schemas from "../../api/Schemas.ts"
import type { Listed } from "../../tokens/TokenSchemas.ts"

const check = "tokens"
const noticeMs = 7 * 86_400_000
const maxListed = 3

/** Returns no finding if the cluster has no active token. Tokens with a lifetime of two weeks or less are expected to
 * expire soon, so they do not trigger a warning. */
export const examine = (tokens: ReadonlyArray<Listed>, now: number): ReadonlyArray<Schemas.Finding> => {
  const active = tokens.filter(({ status }) => status === "active")
  if (active.length === 0) return []
  const expiring = active.filter(({ createdAt, expiresAt = Infinity }) =>
    expiresAt - now < noticeMs && expiresAt - createdAt > 2 * noticeMs
  ).map(({ name }) => name)
  if (expiring.length === 0) {
    return [{ check, isWell: true, text: "no long-lived tokens are expiring soon", remedy: null }]
  }
  const more = expiring.length > maxListed ? ` and ${expiring.length - maxListed} more` : ""
  return [{
    check,
    isWell: false,
    text: `${expiring.slice(0, maxListed).join(", ")}${more} will expire within a week`,
    remedy: "Create a replacement with `shoal token create`, and then revoke the old token."
  }]
}
