import * as Result from "effect/Result"
import { describe, expect, it } from "vitest"
import * as NodeSettings from "../../../../src/platform/config/NodeSettings.ts"
import * as SharedSettings from "../../../../src/platform/config/SharedSettings.ts"
import * as Findings from "../../../../src/platform/health/doctor/Findings.ts"
import * as MachineCheck from "../../../../src/platform/health/doctor/MachineCheck.ts"

const node = (id: string, flags: NodeSettings.Flags = {}) => {
  const input = { env: {}, hostname: id, home: "/", version: id, keyed: true }
  const config = NodeSettings.resolve({ ...input, flags: { public: ":80", isolation: "required", ...flags } })
  return { id, settings: SharedSettings.describe(Result.getOrThrow(config)) }
}

const compare = (machines: Array<string>, ...nodes: Array<ReturnType<typeof node>>) =>
  Findings.of(MachineCheck.settings(nodes, machines)).map((
    { isWell, remedy, text }
  ) => [isWell ? remedy && "warn" : "fail", text])

describe("the doctor's checks of machines", () => {
  it("fail for a machine that has left or failed, or that the cluster has forgotten", () => {
    const members = (["alive", "left", "dead"] as const).map((status) => ({ id: status, status, release: "1" }))
    expect(
      Findings.of(MachineCheck.running(["alive", "left", "dead", "unknown"], members)).map(({ text }) =>
        text.split(" ")[0]
      )
    )
      .toEqual(["left", "dead", "unknown"])
    expect(Findings.of(MachineCheck.running([], members))).toEqual([])
  })

  it("ignore names, addresses, the order of grants, and settings that do not apply", () => {
    const a = node("a", { grant: ["x=/a", "y=/b"], adminDomain: "admin.example.com", tag: ["k=v"] })
    const b = node("b", { grant: ["y=/b", "x=/a:ro"], public: undefined, bind: "127.0.0.1:9000" })
    expect(compare(["a", "b"], a, b)).toEqual([[null, "the same on 2 machines"]])
  })

  it("fail for an essential difference between machines, and only warn about others", () => {
    const nodes = [node("a", { grant: ["x=/a"], linger: "1s" }), node("b"), node("c")]
    const grant = "--grant differs: x=/a on a; not set on b, c"
    expect(compare(["a", "b", "c"], ...nodes))
      .toEqual([["fail", grant], ["warn", "--linger differs: one value on a; not set on b, c"]])
    expect(compare([], ...nodes)).toEqual([["warn", grant]])
  })

  it("never send a database's password", () => {
    expect(JSON.stringify(node("a", { queue: "postgres://u:hunter2@db/jobs?password=hunter2" }))).not.toContain(
      "hunter2"
    )
  })
})
