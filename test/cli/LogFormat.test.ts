import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Logger from "effect/Logger"
import * as LogFormat from "../../src/cli/output/LogFormat.ts"

describe("LogFormat", () => {
  it.effect("keeps annotations from replacing the message", () =>
    Effect.gen(function*() {
      let line = ""
      const logger = Logger.layer([Logger.map(LogFormat.logfmt, (output) => line = output)])
      yield* Effect.logInfo("a message=b").pipe(Effect.annotateLogs({ message: "c d" }), Effect.provide(logger))
      assert.match(line, / message="a message=b" field\.message="c d"$/)
    }))

  it.effect.each(["x\u001b[31mred", "a\u009b31m", "a=b \"c\" \u009b\u007f", "C:\\dir\u0007", "one\ntwo\u2028"])(
    "escapes control characters reversibly (case %#)",
    (text) =>
      Effect.gen(function*() {
        let line = ""
        const logger = Logger.layer([Logger.map(LogFormat.logfmt, (output) => line = output)])
        yield* Effect.logInfo(text).pipe(Effect.annotateLogs({ plain: "a\\b", "key\u001b": 1 }), Effect.provide(logger))
        assert.match(line, /^[ -~]+$/)
        assert.strictEqual(JSON.parse(/message=(.*) plain=a\\b /.exec(line)?.[1] ?? ""), text)
      })
  )
})
