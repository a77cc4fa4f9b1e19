import { assert, describe, it } from "@effect/vitest"
import * as Fs from "node:fs"
import * as Doctor from "../../../src/cli/commands/Doctor.ts"
import * as CoreChecks from "../../../src/platform/health/doctor/CoreChecks.ts"
import type { Facts, Peer } from "../../../src/platform/health/doctor/Facts.ts"
import * as Findings from "../../../src/platform/health/doctor/Findings.ts"

const peer = (id: string, ahead: number): Peer => ({
  id,
  silent: undefined,
  clock: { ahead, within: 1 },
  datagrams: { short: true, long: true },
  closed: []
})

/** The cluster used in the documentation's example. */
const facts: Facts = {
  self: "n1",
  master: "n1",
  hasJoined: true,
  members: ["n1", "n2", "n3"].map((id) => ({ id, status: "alive", release: "0.12.0" })),
  peers: [peer("n2", 2), peer("n3", 92_400)],
  replication: { target: 3, underReplicated: 0, unavailable: 0, examples: [], unverified: [], problems: [] },
  long: 1144,
  requiresToken: true,
  machine: {
    disk: { folder: "/var/lib/shoal", free: 120_204 * 2 ** 20 },
    descriptors: { limit: 256, open: 61 },
    memory: 5310 * 2 ** 20
  },
  keys: ["n1", "n2", "n3"].map((node) => ({
    node,
    problem: undefined,
    keys: [{ id: "6a1c0e5d9f2b7a34", primary: true }]
  }))
}

describe("shoal doctor", () => {
  it("matches the documented output", () => {
    const page = Fs.readFileSync(new URL("../../../docs/reference/health-checks.md", import.meta.url), "utf8")
    const shown = /```\n\$ shoal doctor\n([^]*?)\n```/.exec(page)?.[1]
    assert.strictEqual(
      Doctor.render({ node: "n1", findings: Findings.of(CoreChecks.of(facts)) }, { color: false }),
      shown
    )
  })

  const passed = { check: "disk", isWell: true, text: "", remedy: null }
  const warning = { ...passed, remedy: "Add a volume." }
  const failure = { ...warning, isWell: false }

  it.each([
    ["all checks passed on n1", [passed]],
    ["no checks failed on n1, with 1 warning", [passed, warning]],
    ["1 of 3 checks failed on n1, with 2 warnings", [warning, failure, warning]]
  ])("ends with \"%s\"", (summary, findings) => {
    assert.strictEqual(Doctor.render({ node: "n1", findings }, { color: false }).split("\n").at(-1), summary)
  })
})
