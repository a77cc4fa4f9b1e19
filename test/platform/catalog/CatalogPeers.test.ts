import { assert, describe, it } from "@effect/vitest"
import type { ClusterView, MemberView } from "../../../src/library/cluster/state/ClusterView.ts"
import * as Member from "../../../src/library/swim/Member.ts"
import * as CatalogPeers from "../../../src/platform/catalog/CatalogPeers.ts"

const member = (id: string, options: Partial<MemberView> = {}): MemberView => ({
  id: Member.id(id),
  bootId: 1,
  startedAt: 1,
  status: "alive",
  role: "worker",
  incarnation: 0,
  address: { host: "127.0.0.1", port: 1 },
  meta: { http: "", rpc: "127.0.0.1:1", data: "", release: "1", eligible: true, tags: {} },
  ...options
})

const view = (members: ReadonlyArray<MemberView>): ClusterView => ({
  self: Member.id("a"),
  bootId: 1,
  role: "worker",
  reign: {
    epoch: 1,
    id: Member.id("m"),
    bootId: 1,
    startedAt: 1,
    predecessor: undefined,
    kind: "plain",
    witnesses: 0
  },
  replicas: [Member.id("r")],
  lost: undefined,
  members
})

describe("CatalogPeers.others", () => {
  it("lists the master, replicas, workers and suspects in that order", () => {
    const all = [member("a"), member("r"), member("w"), member("m"), member("s", { status: "suspect" })]
    assert.deepStrictEqual(CatalogPeers.others(view(all)).map(String), ["m", "r", "w", "s"])
  })

  it("excludes departed members and membership-only agents", () => {
    const all = [
      member("a"),
      member("m"),
      member("x", { status: "dead" }),
      member("y", { status: "left" }),
      member("agent", { meta: undefined, role: undefined })
    ]
    assert.deepStrictEqual(CatalogPeers.others(view(all)).map(String), ["m"])
  })

  it("excludes a lost master that gossip still lists", () => {
    const seen = { ...view([member("a"), member("m"), member("x"), member("w")]), lost: Member.id("x") }
    assert.deepStrictEqual(CatalogPeers.others(seen).map(String), ["m", "w"])
  })
})
