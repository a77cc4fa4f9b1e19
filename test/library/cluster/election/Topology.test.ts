import { assert, describe, it } from "@effect/vitest"
import type { Reign } from "../../../../src/library/cluster/election/Reign.ts"
import * as Topology from "../../../../src/library/cluster/election/Topology.ts"
import * as NodeMeta from "../../../../src/library/cluster/state/NodeMeta.ts"
import * as Member from "../../../../src/library/swim/Member.ts"

const meta = NodeMeta.encode({ http: "h:1", rpc: "h:2", data: "h:3", release: "1", eligible: true, tags: {} })

const member = (id: string, startedAt: number, options: Partial<Member.Member> = {}): Member.Member => ({
  id: Member.id(id),
  bootId: startedAt + 1,
  startedAt,
  address: { host: "127.0.0.1", port: 1 },
  incarnation: 0,
  status: "alive",
  meta: meta ?? new Uint8Array(0),
  ...options
})

const reign: Reign = {
  epoch: 1,
  id: Member.id("b"),
  bootId: 3,
  startedAt: 2,
  predecessor: undefined,
  kind: "plain",
  witnesses: 0
}

const rolesOf = (members: ReadonlyArray<Member.Member>) => {
  const topology = Topology.make()
  Topology.replace(topology, members)
  Topology.refresh(topology, reign, 0)
  return {
    topology,
    roles: Object.fromEntries(Topology.memberViews(topology).map(({ id, role }) => [id, role]))
  }
}

describe("Topology", () => {
  it("excludes membership-only nodes from roles, votes and counts", () => {
    const { roles, topology } = rolesOf([
      member("agent", 0, { meta: new Uint8Array(0) }),
      member("foreign", 1, { meta: new TextEncoder().encode("{}") }),
      member("b", 2),
      member("c", 3),
      member("d", 4),
      member("e", 5)
    ])
    assert.deepStrictEqual(roles, {
      agent: undefined,
      foreign: undefined,
      b: "master",
      c: "replica",
      d: "replica",
      e: "worker"
    })
    assert.deepStrictEqual(topology.active.map(({ id }): string => id), ["b", "c", "d", "e"])
    assert.deepStrictEqual(Topology.keepers(topology).map(({ id }): string => id), ["b", "c", "d"])
  })

  it("removes a departed member's role but keeps a suspect's", () => {
    const { roles } = rolesOf([
      member("a", 1, { status: "dead" }),
      member("b", 2),
      member("c", 3, { status: "suspect" }),
      member("d", 4, { status: "left" })
    ])
    assert.deepStrictEqual(roles, { a: undefined, b: "master", c: "replica", d: undefined })
  })

  it("reports a lost master until gossip has had time to catch up", () => {
    const { topology } = rolesOf([member("a", 1), member("b", 2), member("c", 3)])
    assert.isUndefined(Topology.lost(topology))
    const witnessed = { ...reign, epoch: 2, predecessor: { epoch: 1, bootId: 2 }, kind: "witnessed" } as const
    Topology.refresh(topology, witnessed, 100)
    assert.strictEqual(Topology.lost(topology)?.id, Member.id("a"))
    Topology.refresh(topology, witnessed, 31_000)
    assert.isUndefined(Topology.lost(topology))
    Topology.refresh(topology, { ...witnessed, epoch: 3, kind: "plain" }, 31_100)
    assert.isUndefined(Topology.lost(topology))
  })

  it("reports a change when a lost master is trusted again", () => {
    const topology = Topology.make()
    Topology.replace(topology, ["a", "b", "c", "d", "young"].map((id, i) => member(id, i + 1)))
    const witnessed = { ...reign, epoch: 2, predecessor: { epoch: 1, bootId: 6 }, kind: "witnessed" } as const
    Topology.refresh(topology, witnessed, 100)
    assert.strictEqual(Topology.lost(topology)?.id, Member.id("young"))
    assert.isFalse(Topology.refresh(topology, witnessed, 200))
    assert.isTrue(Topology.refresh(topology, witnessed, 31_000))
    assert.isUndefined(Topology.lost(topology))
  })
})
