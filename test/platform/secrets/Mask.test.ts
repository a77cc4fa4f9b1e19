import { assert, describe, it } from "@effect/vitest"
import { inspect } from "node:util"
import * as Mask from "../../../src/platform/secrets/Mask.ts"

const mask = (text: string, ...values: ReadonlyArray<string>): string => Mask.apply(text, values.flatMap(Mask.formsOf))

describe("Mask", () => {
  it("hides a value in its common encodings", () => {
    for (const value of ["plain-token", "q\"uo\\te", "a'b\"c`d", "(.*)+$ ü", "one\ntwo"]) {
      for (
        const text of [
          value,
          JSON.stringify(value),
          inspect(value),
          encodeURIComponent(value),
          encodeURI(value),
          new URLSearchParams({ key: value }).toString().replace("key=", ""),
          Buffer.from(value).toString("base64")
        ]
      ) {
        assert.match(mask(`<${text}>`, value), /^<['"]?\[secret\]['"=]*>$/)
      }
    }
  })

  it("hides single lines of a key and the password of a URL", () => {
    assert.strictEqual(mask("got MIIEvQIBADAN", "BEGIN\nMIIEvQIBADAN\nEND"), "got [secret]")
    assert.strictEqual(mask("app:hunter2hunter2", "postgres://app:hunter2hunter2@db/app"), "app:[secret]")
  })

  it("hides overlapping and truncated values", () => {
    assert.strictEqual(mask("<abcdefgh>", "abcde", "defgh"), "<[secret]>")
    const padding = "-".repeat(500)
    assert.strictEqual(mask(`${padding}sk_live_12…`, "sk_live_123456"), `${padding}[secret]`)
  })

  it("leaves other text alone", () => {
    assert.strictEqual(mask("1 on postgres", "1", "postgres://db"), "1 on postgres")
  })
})
