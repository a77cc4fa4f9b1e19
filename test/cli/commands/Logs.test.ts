import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Logs from "../../../src/cli/commands/Logs.ts"
import * as Failure from "../../../src/cli/Failure.ts"
import { Session } from "../../../src/cli/Session.ts"
import * as Sessions from "../fixtures/Sessions.ts"

const none = {
  follow: false,
  requests: false,
  status: undefined,
  level: undefined,
  call: undefined,
  search: undefined,
  since: undefined,
  tail: undefined
}

describe("shoal logs", () => {
  it.effect("validates arguments before contacting a node", () =>
    Effect.gen(function*() {
      const refused = (flags: Partial<Logs.LogsFlags>) =>
        Logs.logs({ ...none, name: undefined, server: "http://127.0.0.1:1", json: false, ...flags }).pipe(
          Effect.provideService(Session, Sessions.make().session),
          Effect.flip,
          Effect.map(Failure.render)
        )
      assert.match(yield* refused({ name: "<b>" }), /"<b>" is not a valid function name/)
      assert.match(yield* refused({ status: "50x" }), /--status: "50x" is neither a status such as 404 nor a class/)
      assert.match(yield* refused({ search: "x".repeat(201) }), /--search: expected at most 200 characters/)
      assert.match(yield* refused({ tail: "x" }), /--tail: "x" is not a non-negative integer/)
      assert.match(yield* refused({ since: "yesterday" }), /--since: "yesterday" is neither/)
    }))
})
