import { describe, expect, it } from "vitest"
import * as AdminDomain from "../../src/cli/client/AdminDomain.ts"
import * as Client from "../../src/cli/client/Client.ts"
import * as EntryFallback from "../../src/cli/deploy/EntryFallback.ts"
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

  it.each([[0, true], [127, true], [1, false], [null, false]])("give the exit code %s", (exitCode, expected) => {
    const error = expected ? "reworded" : "a child process exited with code 0"
    expect(EntryFallback.startedNoServer(received({ reason: "start-failed", error, exitCode }))).toBe(expected)
  })
})
