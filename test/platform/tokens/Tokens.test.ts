import { assert, describe, it } from "@effect/vitest"
import * as Result from "effect/Result"
import type { FunctionName } from "../../../src/contract/Manifest.ts"
import * as Kind from "../../../src/platform/catalog/Kind.ts"
import * as Findings from "../../../src/platform/health/doctor/Findings.ts"
import * as TokenCheck from "../../../src/platform/health/doctor/TokenCheck.ts"
import { kind, type TokenRecord } from "../../../src/platform/tokens/TokenRecord.ts"
import type { Created, Listed } from "../../../src/platform/tokens/TokenSchemas.ts"
import { started } from "../admin/AdminWorld.ts"

const day = 86_400_000
const active: TokenRecord = {
  hash: "a".repeat(64),
  grant: { id: "a".repeat(12), name: "ci", scope: "read" },
  createdAt: 0
}

describe("merging token records", () => {
  const states: ReadonlyArray<TokenRecord> = [undefined, 5, 9].flatMap((revokedAt) => {
    const record = revokedAt === undefined ? active : { ...active, revokedAt }
    return [record, { ...record, retired: true }]
  })
  const values = states.flatMap((record) =>
    [1, 2].map((sequence) => ({ stamp: { epoch: 1, sequence, master: "a" }, text: kind.encode(record) }))
  )
  const merge = (a?: Kind.Value, b?: Kind.Value) => Kind.merge(kind, a, b)

  it("is commutative, associative and idempotent", () => {
    for (const a of values) {
      assert.deepStrictEqual(merge(a, a), a)
      for (const b of values) {
        assert.deepStrictEqual(merge(a, b), merge(b, a))
        for (const c of values) assert.deepStrictEqual(merge(merge(a, b), c), merge(a, merge(b, c)))
      }
    }
  })

  it("keeps a revocation, even against a later write, and never lets it be evicted", () => {
    const revoked = { stamp: { epoch: 1, sequence: 0, master: "a" }, text: kind.encode({ ...active, revokedAt: 1 }) }
    for (const other of values) assert.include(merge(revoked, other)?.text, `"revokedAt":1`)
    assert.isFalse(kind.isOver(revoked.text))
  })
})

describe("the token routes", () => {
  const path = "/system/tokens"

  it("reject invalid requests without creating anything", () => {
    const { ask } = started(["a"])
    const requests = [
      { name: "", scope: "read" },
      { name: `shoal_${"x".repeat(20)}`, scope: "read" },
      { name: "ci", scope: "root" },
      { name: "ci", scope: "admin", functions: ["shop"] },
      { name: "ci", scope: "deploy", function: ["shop"] },
      { name: "ci", scope: "deploy", functions: ["*"] },
      { name: "ci", scope: "deploy", domains: ["not a domain"] },
      { name: "ci", scope: "deploy", expiresInMs: 0 }
    ]
    for (const request of requests) {
      assert.strictEqual(ask("a", "POST", path, request).status, 400, JSON.stringify(request))
    }
    assert.deepStrictEqual(ask("a", "GET", path).body, [])
    assert.deepInclude(ask("a", "DELETE", `${path}/ci`).body, { reason: "no-token" })
  })

  it("give a token with named functions no secrets or domains by default", () => {
    const { ask } = started(["a"])
    const created = ask("a", "POST", path, { name: "ci", scope: "deploy", functions: ["shop"] }).body
    assert.deepInclude(created, { functions: ["shop"], secrets: [], domains: [] })
  })

  it("free a name once its token is revoked", () => {
    const { ask } = started()
    const create = () => ask("b", "POST", path, { name: "ci", scope: "deploy" }).body as Created
    const { id } = create()
    assert.deepInclude(create(), { reason: "token-exists" } as object)
    for (const target of [id, id, "ci"]) assert.strictEqual(ask("c", "DELETE", `${path}/${target}`).status, 200)
    assert.notStrictEqual(create().id, id)
    const listed = ask("a", "GET", path).body as ReadonlyArray<Listed>
    assert.deepStrictEqual(listed.map(({ status }) => status), ["revoked", "active"])
  })

  it("drop a token a week after it expires", () => {
    const { ask, cluster } = started(["a"])
    const store = (name: string, expiresAt: number) => {
      const record = { ...active, hash: name.repeat(64), grant: { ...active.grant, name, expiresAt } }
      const id = record.hash.slice(0, 40) as FunctionName
      cluster.get(cluster.catalog("a").update(kind, id, () => Result.succeed(record)))
    }
    const { createdAt: now } = ask("a", "POST", path, { name: "first", scope: "read" }).body as Created
    store("a", now - 8 * day)
    store("b", now - 6 * day)
    ask("a", "POST", path, { name: "second", scope: "read" })
    const listed = ask("a", "GET", path).body as ReadonlyArray<Listed>
    assert.deepStrictEqual(listed.map(({ name, status }) => `${name} ${status}`), [
      "b expired",
      "first active",
      "second active"
    ])
  })
})

it("shoal doctor warns only about long-lived tokens that are about to expire", () => {
  const isWell = (status: Listed["status"], lifetime: number, left: number) =>
    Findings.of(
      TokenCheck.examine([{ ...active.grant, status, createdAt: 0, expiresAt: lifetime }], lifetime - left)
    )[0]?.isWell
  assert.isFalse(isWell("active", 90 * day, 6 * day))
  assert.isTrue(isWell("active", 90 * day, 8 * day))
  assert.isTrue(isWell("active", day, day))
  assert.isUndefined(isWell("revoked", 90 * day, day))
})
