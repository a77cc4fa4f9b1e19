import { expect, it } from "vitest"
import * as Mask from "../../../../src/platform/secrets/Mask.ts"
import { CauseCounter } from "../../../../src/runtime/gateway/metrics/CauseCounter.ts"

it.each([
  ["/hook/a%20b/c+d%3F%C3%BC", "/hook/[secret]"],
  ["/100%/a%20b%2fc%2bd%3f%c3%bc", "/100%/[secret]"],
  ["/no%20secret/%ff", "/no%20secret/%ff"]
])("reports the path %s as %s", (path, text) => {
  const counter = new CauseCounter()
  counter.count("call", "path", path)
  expect(counter.list((raw) => Mask.apply(raw, Mask.formsOf("a b/c+d?ü"), Mask.decodeEscapes(raw)))).toMatchObject([{
    text
  }])
})
