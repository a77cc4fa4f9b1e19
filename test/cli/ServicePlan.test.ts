import { describe, expect, it } from "@effect/vitest"
import * as Result from "effect/Result"
import * as Fs from "node:fs"
import * as ServicePlan from "../../src/cli/service/ServicePlan.ts"
import * as NodeSettings from "../../src/platform/config/NodeSettings.ts"

const example = (name: string) => Fs.readFileSync(new URL(`../../examples/systemd/${name}`, import.meta.url), "utf8")

const plan = (input: Partial<NodeSettings.Input>, command = ["shoal"]) =>
  ServicePlan.make(
    { flags: {}, env: {}, hostname: "box", home: undefined, version: "1", addressOn: () => "10.0.0.1", ...input },
    command
  )

describe("ServicePlan", () => {
  it("generates the units in examples/systemd from the example's settings", () => {
    const file = Result.getOrThrow(NodeSettings.parseFile("node.json", example("node.json")))
    expect(Result.getOrThrow(plan({ file })).values).toEqual(file.values)
    // The example has the rest in a drop-in.
    const { units } = Result.getOrThrow(plan({ file, flags: { isolation: "off" } }))
    expect(units.size).toBe(4)
    for (const [name, text] of units) expect(text).toBe(example(name))
  })

  it("merges flags, variables and the file, without storing a key", () => {
    const file = { path: "node.json", values: { label: "old", profile: "wan", key: "secret", data: "eth0:9" } }
    const input = {
      file,
      flags: { label: "new", bind: "eth0:7000" },
      env: { SHOAL_JOIN: "a:1,b:2", SHOAL_KEY: "secret" }
    }
    expect(Result.getOrThrow(plan(input)).values)
      .toEqual({
        label: "new",
        profile: "wan",
        bind: "eth0:7000",
        rpc: "eth0:7001",
        data: "eth0:9",
        join: ["a:1", "b:2"],
        isolation: "required"
      })
  })

  it("allows sandboxes and writable grants only with isolation", () => {
    const flags = { isolation: "required", grant: ["a=/srv/read", "a=/srv/my 100%:rw"] }
    const unit = Result.getOrThrow(plan({ flags })).units.get("shoal.service")
    const overrides = example("isolation.conf").split("[Service]")[1]
    expect(unit).toContain(`${overrides}ReadWritePaths="-/srv/my 100%%"\n\n`)
    expect(example("shoal.service")).not.toContain("@mount")
  })

  it("quotes unusual paths", () => {
    expect(Result.getOrThrow(plan({}, ["/opt/my 100%/node", "/opt/$a.js"])).units.get("shoal.service"))
      .toContain("ExecStart=\"/opt/my 100%%/node\" \"/opt/$$a.js\" up ")
  })

  it.each([
    [{ public: ":0" }, "fixed port"],
    [{ public: ":80", publicTls: "80" }, "already used for --public"],
    [{ isolation: "required", grant: ["a=/home"] }, "no access to /home"],
    [{ profile: "fast" }, "--profile"]
  ])("rejects %j", (flags, problem) => expect(Result.merge(plan({ flags }))).toContain(problem))

  it("rejects a Node.js that the service cannot read", () => {
    expect(Result.merge(plan({}, ["/home/ada/.nvm/bin/node"]))).toContain("install Node.js system-wide")
  })
})
