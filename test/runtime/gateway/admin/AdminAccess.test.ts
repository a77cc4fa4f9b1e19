import { assert, it } from "@effect/vitest"
import { hash } from "node:crypto"
import type { Credential } from "../../../../src/platform/tokens/TokenRecord.ts"
import * as TokenText from "../../../../src/platform/tokens/TokenText.ts"
import { AdminAccess } from "../../../../src/runtime/gateway/admin/AdminAccess.ts"

it("accepts a stored access token only after the node has caught up, and until it is revoked", () => {
  const token = `shoal_${"a".repeat(43)}`
  const credential: Credential = { hash: hash("sha256", token), grant: { id: "1", name: "ci", scope: "read" } }
  const name = TokenText.recordNameOf(credential.hash)
  const accessTokens = new Map([[name, credential]])
  let delay: string | undefined = "catching up"
  // With `--admin-auth off` and no key, an invalid token must not fall back to the full access of local programs.
  const access = new AdminAccess({
    bound: new Set(["127.0.0.1"]),
    accessTokens,
    explainNotReady: () => delay,
    metrics: { reject: () => {} }
  })
  const outcomes: Array<string | undefined> = []
  const exchange = {
    request: {
      headers: { authorization: `Bearer ${token}`, host: "localhost" },
      socket: { remoteAddress: "127.0.0.1" }
    },
    error: (reason: string) => outcomes.push(reason)
  } as never
  const check = () => {
    const allowed = access.check(exchange, "the admin API")
    if (allowed !== undefined) outcomes.push(allowed.grant?.scope)
  }
  check()
  delay = undefined
  check()
  assert.isFalse(access.isRevoked(exchange))
  accessTokens.set(name, { ...credential, revokedAt: 1 })
  check()
  assert.deepStrictEqual(outcomes, ["unavailable", "read", "forbidden"])
  assert.isTrue(access.isRevoked(exchange))
})
