import { describe, expect, it } from "@effect/vitest"
import * as Group from "../../../../src/contract/protocol/Group.ts"
import * as Findings from "../../../../src/platform/health/doctor/Findings.ts"
import * as GroupCheck from "../../../../src/platform/health/doctor/GroupCheck.ts"
import type { Listed } from "../../../../src/platform/tokens/TokenSchemas.ts"
import { started } from "../../admin/AdminWorld.ts"

const separated = (name: string, cause: Group.Cause, node = "n1"): GroupCheck.Separated => ({
  name,
  cause,
  node,
  version: `v-${name}`,
  group: "main",
  detail: "it did something"
})

describe("GroupCheck", () => {
  it.each(Group.causes)("names a member that moved out for %s, and warns only about a fault", (cause) => {
    const findings = Findings.of(GroupCheck.separations([separated("shop", cause, "n2"), separated("shop", cause)]))
    expect(findings).toEqual([{
      check: "groups",
      isWell: true,
      text: expect.stringMatching(new RegExp(`shop.* main on n1, n2 \\(${cause}\\): it did something`)),
      remedy: Group.isFault(cause) ? expect.stringContaining("new version") : null
    }])
  })

  it("bounds its findings, and puts the faults first", () => {
    const busy = Array.from({ length: 1000 }, (_, i) => separated(`f${i}`, "busy"))
    const findings = Findings.of(GroupCheck.separations([...busy, separated("shop", "exit")]))
    expect(findings).toHaveLength(51)
    expect(findings[0]?.text).toContain("shop")
    expect(findings.at(-1)?.text).toContain("948 more")
  })

  it("names the active tokens that cover only part of a group", () => {
    const { ask, cluster } = started()
    for (const service of ["shop", "bank"]) {
      ask("a", "POST", "/system/functions", { service, bundle: btoa("1"), options: { group: "main" } })
    }
    const token = (name: string, functions: ReadonlyArray<string>, status: Listed["status"] = "active"): Listed => ({
      id: name,
      name,
      functions,
      status,
      scope: "deploy",
      createdAt: 0
    })
    const harmless = [token("whole", ["shop", "bank"]), token("outside", ["blog"]), token("old", ["shop"], "revoked")]
    const records = cluster.get(cluster.catalog("a").list)
    expect(Findings.of(GroupCheck.tokens(records, harmless))).toEqual([])
    expect(Findings.of(GroupCheck.tokens(records, [...harmless, token("part", ["shop"])])))
      .toMatchObject([{ isWell: true, text: expect.stringMatching(/: part \(group main\)$/) }])
  })
})
