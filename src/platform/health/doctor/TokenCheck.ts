/** Reports access tokens that are about to expire. */
import type { Listed } from "../../tokens/TokenSchemas.ts"
import * as Check from "./Check.ts"

const check = "tokens"
const noticeMs = 7 * 86_400_000

/** Returns nothing if the cluster has no active token. Tokens with a lifetime of two weeks or less are expected to
 * expire soon, so they are not reported. */
export const examine = (tokens: ReadonlyArray<Listed>, now: number): Check.Results => {
  const active = tokens.filter(({ status }) => status === "active")
  const remedy = "Create a replacement with `shoal token create`, and then revoke the old token."
  const expiring = active.filter(({ createdAt, expiresAt = Infinity }) =>
    expiresAt - now < noticeMs && expiresAt - createdAt > 2 * noticeMs
  ).map(({ name }) => Check.failure(check, name, `${name} will expire within a week`, remedy))
  return active.length === 0 ? [] : Check.orPass(expiring, check, "no long-lived tokens are expiring soon")
}
