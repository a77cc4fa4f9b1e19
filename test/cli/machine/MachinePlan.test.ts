import * as Result from "effect/Result"
import { describe, expect, it } from "vitest"
import * as MachinePlan from "../../../src/cli/machine/MachinePlan.ts"
import * as Survey from "../../../src/cli/machine/Survey.ts"
import { running, survey } from "./FakeMachines.ts"

const facts = (changes = {}) =>
  Result.getOrThrow(Survey.parse("m", survey(changes), () => ({ keys: ["key"], keyIds: ["id"], removedKeyIds: [] })))
const addresses = (...lines: Array<string>) =>
  facts({ addresses: lines.map((line, at) => `${at}: ${line.replace(" ", "    inet ")}/24 scope global`).join("\n") })
const make = (input: Partial<MachinePlan.Input>, flags = {}) =>
  MachinePlan.make({
    destination: "m",
    given: { flags, env: {} },
    own: facts(),
    peer: undefined,
    members: [],
    ...input
  })
const plan = (...args: Parameters<typeof make>) => Result.getOrThrow(make(...args))
const web = { id: "web", address: "10.0.0.9:7000", status: "alive" }

describe("a machine's settings", () => {
  it("prefer a private network that other machines can reach", () => {
    const bind = (...lines: Array<string>) => plan({ own: addresses(...lines) }).values["bind"]
    expect(bind("eth0 203.0.113.5", "eth0 10.19.0.5", "docker0 172.17.0.1", "eth1 10.1.0.2")).toBe("10.1.0.2:7946")
    expect(bind("docker0 172.17.0.1", "eth0 203.0.113.5")).toBe("203.0.113.5:7946")
    expect(make({ own: addresses("docker0 172.17.0.1") })).toMatchObject({ failure: { _tag: "UsageError" } })
  })

  it("inherit the shared settings and ports, but nothing that identifies a member", () => {
    const own = { name: "web", bind: web.address, rpc: "10.0.0.9:1", advertise: "10.9.9.9:1", tag: ["zone=a"] }
    const settings = { ...own, label: "shop", public: "203.0.113.9:8000", http: "10.0.0.9:9000", join: ["10.0.0.7:1"] }
    const members = [web, { id: "old", address: "10.0.0.8:7000", status: "left" }]
    expect(plan({ peer: facts(running(settings)), members }).values).toEqual({
      name: "web-2",
      bind: "10.0.0.1:7000",
      rpc: "10.0.0.1:7001",
      data: "10.0.0.1:7002",
      join: [web.address],
      label: "shop",
      public: ":8000",
      http: "127.0.0.1:9000",
      isolation: "required"
    })
  })

  it("reject the name of another member, but not that of the machine's former node", () => {
    expect(make({ members: [web] }, { name: "web" })).toMatchObject({ failure: { _tag: "UsageError" } })
    expect(plan({ members: [{ ...web, address: "10.0.0.1:7946", status: "dead" }] }).config.name).toBe("web")
  })

  it("reject a copy of a running member, but not a new port for that member", () => {
    const own = facts(running({ name: "web", bind: web.address }))
    expect(make({ own, members: [web] }, { bind: "10.0.0.1:7946" })).toMatchObject({
      failure: { reason: "name-taken" }
    })
    expect(plan({ own, members: [{ ...web, address: "10.0.0.1:7000" }] }, { bind: "10.0.0.1:7946" }).config.name).toBe(
      "web"
    )
  })

  it("need a restart for a changed flag, but not for new seeds", () => {
    const own = facts(running(plan({}, { acmeEmail: "ops@example.com", tag: ["a=b"] }).values))
    expect(plan({ own, members: [{ ...web, id: "other" }] }, { tag: ["a=b"] }).isChanged).toBe(false)
    expect(plan({ own }, { tag: ["a=c"] }).isChanged).toBe(true)
    expect(plan({ own }, { bind: "10.0.0.5:8000" }).values).toMatchObject({ rpc: "10.0.0.5:8001" })
  })

  it("can do without a public port that another program uses", () => {
    const own = facts({ listening: "LISTEN 0      511    [::]:80    [::]:*" })
    expect(make({ own })).toMatchObject({ failure: { reason: "port-in-use" } })
    expect(plan({ own }, { public: "none" }).values).not.toHaveProperty("public")
  })
})

describe("a machine's Node.js", () => {
  const system = (version: string, node = "/usr/bin/node") => facts({ node, nodeVersion: `v${version}` })
  const own = (version: string) => system(version, `/opt/shoal/node/v${version}/bin/node`)

  it.each([
    ["a suitable system build", system("26.0.0"), undefined, undefined, "/usr/bin/node"],
    ["this computer's, if the system's is old", system("24.11.0"), undefined, undefined, "v26.2.0"],
    ["this computer's, if a private build is old", own("24.11.0"), undefined, undefined, "v26.2.0"],
    ["never one in a home directory", system("26.2.0", "/home/ada/.nvm/node"), undefined, undefined, "/opt/shoal"],
    ["the cluster's major version", facts(), own("28.1.0"), undefined, "v28.1.0"],
    ["an update within the major version", own("26.1.0"), undefined, undefined, "v26.2.0"],
    ["no downgrade", own("26.10.0"), undefined, undefined, "v26.10.0"],
    ["the requested version", system("26.10.0"), undefined, "26.1.0", "v26.1.0"]
  ])("is %s", (_, own, peer, wanted, path) => {
    expect(MachinePlan.chooseNode({ own, peer }, { local: "26.2.0", wanted }).path).toContain(path)
  })
})
