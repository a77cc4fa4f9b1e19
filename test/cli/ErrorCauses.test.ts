import { describe, expect, it } from "vitest"
import * as AdminDomain from "../../src/cli/client/AdminDomain.ts"
import * as Client from "../../src/cli/client/Client.ts"
import * as OldNodes from "../../src/cli/client/OldNodes.ts"
import * as EntryFallback from "../../src/cli/deploy/EntryFallback.ts"
import * as AdminError from "../../src/platform/api/AdminError.ts"
import { FeatureUnavailable } from "../../src/platform/catalog/FeatureGate.ts"
import * as CallError from "../../src/runtime/gateway/dispatch/CallError.ts"

const received = (fields: object) => {
  const error = { component: "admin", reason: "not-ready", ...fields }
  return Client.failure(error, Buffer.from(JSON.stringify(error)))
}

describe("errors of current nodes, whatever their wording", () => {
  it("identify the admin domain", () => {
    const body = CallError.body("not-found", "1", { message: "reworded", cause: "admin-domain" })
    expect(Client.platformError(Buffer.from(body))).toMatchObject({ value: { cause: "admin-domain" } })
    expect(AdminDomain.isSourceOf(JSON.parse(body))).toBe(true)
    expect(AdminDomain.isSourceOf(JSON.parse(CallError.body("not-found", "1")))).toBe(false)
  })

  it.each([["0.3.0", true], ["0.4.0", false]])("name the release %s", (since, expected) => {
    const { more } = AdminError.from(new FeatureUnavailable({ feature: "a feature", since, nodes: ["n1"] }))
    const message = expected ? "reworded" : "requires Shoal 0.3.0 or later on every node"
    expect(OldNodes.isCause(received({ message, ...more }))).toBe(expected)
  })

  it.each([[0, true], [127, true], [1, false], [null, false]])("give the exit code %s", (exitCode, expected) => {
    const error = expected ? "reworded" : "a child process exited with code 0"
    expect(EntryFallback.startedNoServer(received({ reason: "start-failed", error, exitCode }))).toBe(expected)
  })
})

// These messages are those of 0.5.0, and must not be updated.
describe("errors of earlier nodes", () => {
  it("identify the admin domain", () => {
    const message = "the admin domain serves only the admin API and the dashboard"
    expect(AdminDomain.isSourceOf({ component: "router", reason: "not-found", message })).toBe(true)
  })

  it.each([["0.3.0", true], ["0.4.0", false]])("name the release %s", (since, expected) => {
    const message = `the process runtime requires Shoal ${since} or later on every node: upgrade n1`
    expect(OldNodes.isCause(received({ message }))).toBe(expected)
  })

  it.each([
    ["it finished without listening on process.env.PORT, and it has no handler", true],
    ["it exited with code 0 while loading", true],
    ["it exited with code 127 while loading: a program in the command was not found", true],
    ["it exited with code 1 while loading", false],
    ["it did not listen on process.env.PORT within 60 s, and it has no handler", false]
  ])("say `%s`", (error, expected) => {
    expect(EntryFallback.startedNoServer(received({ reason: "start-failed", error }))).toBe(expected)
  })
})
