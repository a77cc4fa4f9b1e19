import { assert, it } from "@effect/vitest"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as Broadcast from "../../../src/library/membership/Broadcast.ts"

const Note = Broadcast.define({ name: "note", schema: Schema.String })

it("a message type's `decode` takes a name, and can be passed to `map`", () => {
  const payload = new TextEncoder().encode(`"hello"`)
  const named: Broadcast.Broadcast<string> = { ...Note, decode: (_, name = "") => Result.succeed(name) }
  assert.deepStrictEqual([payload].map(Note.decode), [Result.succeed("hello")])
  assert.deepStrictEqual(named.decode(payload, "other"), Result.succeed("other"))
})
