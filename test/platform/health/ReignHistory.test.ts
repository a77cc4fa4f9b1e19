import { assert, describe, it } from "@effect/vitest"
import type { Reign } from "../../../src/library/cluster/election/Reign.ts"
import type { ClusterView, MemberView } from "../../../src/library/cluster/state/ClusterView.ts"
import type { Incarnation, MemberId } from "../../../src/library/swim/Member.ts"
import * as ReignHistory from "../../../src/platform/health/ReignHistory.ts"

const member = (id: string, status: MemberView["status"] = "alive", bootId = 1): MemberView => ({
  id: id as MemberId,
  bootId,
  status,
  startedAt: 0,
  role: "worker",
  incarnation: 0 as Incarnation,
  address: { host: "127.0.0.1", port: 1 },
  meta: undefined
})

const reign = (epoch: number, id: string, more: Partial<Reign> = {}): Reign => ({
  epoch,
  id: id as MemberId,
  bootId: 1,
  startedAt: 0,
  predecessor: { epoch: epoch - 1, bootId: 1 },
  kind: "witnessed",
  witnesses: 1,
  ...more
})

const view = (
  reign: Reign | undefined,
  members: ReadonlyArray<MemberView>,
  more: Partial<ClusterView> = {}
): ClusterView => ({
  self: "c" as MemberId,
  bootId: 1,
  role: "worker",
  reign,
  replicas: [],
  lost: undefined,
  members,
  ...more
})

/** Returns the recorded cause of the change from master a to b. */
const cause = (second: ClusterView): string | undefined => {
  const founded = view(reign(1, "a", { predecessor: undefined }), [], { self: "a" as MemberId })
  const before = ReignHistory.follow(ReignHistory.empty, founded, 1)
  const [now, former] = ReignHistory.follow(before, second, 2).list
  assert.deepStrictEqual([former?.cause, now?.former, now?.at], ["first", "a", 2])
  return now?.cause
}

describe("ReignHistory", () => {
  it("records why the master changed", () => {
    const next = reign(2, "b")
    assert.strictEqual(cause(view(next, [member("a", "dead"), member("b")])), "failed")
    assert.strictEqual(cause(view(next, [member("a", "suspect"), member("b")])), "failed")
    assert.strictEqual(cause(view(next, [member("b")])), "failed")
    assert.strictEqual(cause(view(next, [member("a"), member("b")], { lost: "a" as MemberId })), "failed")
    assert.strictEqual(cause(view(next, [member("a", "left"), member("b")])), "left")
    assert.strictEqual(cause(view(next, [member("a", "alive", 2), member("b")])), "restarted")
    assert.strictEqual(cause(view(next, [member("a"), member("b")])), "met")
    assert.strictEqual(cause(view(reign(2, "b", { kind: "granted" }), [member("a"), member("b")])), "handover")
  })

  it("marks a reign that predates the node, and keeps only recent ones", () => {
    let reigns = ReignHistory.follow(ReignHistory.empty, view(undefined, []), 0)
    assert.deepStrictEqual(reigns, ReignHistory.empty)
    reigns = ReignHistory.follow(reigns, view(reign(7, "a"), []), 1)
    assert.deepStrictEqual(reigns.list, [{ epoch: 7, master: "a", at: 1, former: null, cause: "joined" }])
    assert.strictEqual(ReignHistory.follow(reigns, view(reign(7, "a"), [member("x")]), 2), reigns)
    for (let epoch = 8; epoch < 80; epoch++) {
      reigns = ReignHistory.follow(reigns, view(reign(epoch, `n${epoch}`), []), epoch)
    }
    assert.deepStrictEqual([reigns.list.length, reigns.list[0]?.epoch], [ReignHistory.maxReigns, 79])
  })
})
