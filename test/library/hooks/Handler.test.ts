import { assert, describe, it } from "@effect/vitest"
import * as Handler from "../../../src/library/hooks/Handler.ts"
import * as MembersFile from "../../../src/library/hooks/MembersFile.ts"
import { member, metadata } from "./Fixtures.ts"

const shown = (name: string, tags: Readonly<Record<string, string>>, host = "127.0.0.1") =>
  MembersFile.describe(member(name, { meta: metadata(tags), address: { host, port: 7946 } }))

const self = shown("a", { role: "web", "x-y.z": "q w" })
const message = { name: "deploy", origin: member("b").id, text: "pay\tload", count: 1 }

describe("Handler", () => {
  it("passes members as JSON and the event in environment variables", () => {
    const members = [shown("b", { zone: "$(reboot)" })]
    const given = { _tag: "Members", event: "member-failed", members, json: JSON.stringify(members) } as const
    const { stdin, variables } = Handler.input("shoal", self, given)
    assert.deepStrictEqual(variables, { SHOAL_EVENT: "member-failed", SHOAL_NODE: "a" })
    assert.deepStrictEqual(JSON.parse(stdin), members)
  })

  // Matches Serf 0.9.4, except that Serf orders tags randomly.
  it("formats members like Serf", () => {
    const members = [shown("b", { role: "db", u: "1,2\t3\\4\n" }), shown("c", {}, "::1")]
    assert.deepStrictEqual(Handler.input("serf", self, { _tag: "Members", event: "member-join", members, json: "" }), {
      variables: {
        SERF_EVENT: "member-join",
        SERF_SELF_NAME: "a",
        SERF_SELF_ROLE: "web",
        SERF_TAG_ROLE: "web",
        SERF_TAG_X_Y_Z: "q w"
      },
      stdin: "b\t127.0.0.1\tdb\trole=db,u=1,2\\t3\\4\\n\nc\t::1\t\t\n"
    })
  })

  it("formats a message like a Serf user event", () => {
    const { stdin, variables } = Handler.input("serf", shown("a", {}), { _tag: "Message", message })
    assert.strictEqual(stdin, "pay\tload\n")
    assert.deepStrictEqual(variables, {
      SERF_EVENT: "user",
      SERF_SELF_NAME: "a",
      SERF_SELF_ROLE: "",
      SERF_USER_EVENT: "deploy",
      SERF_USER_LTIME: "1"
    })
    assert.strictEqual(
      Handler.input("serf", self, { _tag: "Message", message: { ...message, text: "" } }).stdin,
      ""
    )
  })

  it("strips NUL from environment variables", () => {
    const { variables } = Handler.input("serf", shown("a", { role: "w\0eb" }), { _tag: "Message", message })
    assert.strictEqual(variables["SERF_TAG_ROLE"], "web")
  })

  it("extracts the program name without arguments or variables", () => {
    assert.strictEqual(Handler.program("TOKEN=abc ./alert.sh --password x"), "./alert.sh")
    assert.strictEqual(Handler.program("TOKEN=abc"), "sh")
  })
})
