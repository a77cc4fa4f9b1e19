import { describe, expect, it } from "@effect/vitest"
import * as Compression from "../../../../src/runtime/gateway/public/Compression.ts"

describe("Compression", () => {
  it.each([
    ["gzip, deflate, br, zstd", "br"],
    ["BR;q=0.0, GZip ; q=0.5", "gzip"],
    ["gzip;q=0", undefined],
    ["x-gzipped, *", undefined],
    ["", undefined]
  ])("negotiates %j", (header, encoding) => expect(Compression.negotiate(header)).toBe(encoding))

  it.each([
    "text/css",
    "application/json; charset=utf-8",
    "application/ld+json",
    "image/svg+xml",
    "application/x-ndjson"
  ])(
    "compresses %s",
    (type) => expect(Compression.isWorthwhile(200, ["Content-Type", type])).toBe(true)
  )

  it.each([
    ["content-type", "text/event-stream"],
    ["content-type", "application/octet-stream; name=a/json"],
    ["Content-Length", "1023"],
    ["Content-Encoding", "gzip"],
    ["Cache-Control", "private, No-Transform"]
  ])("leaves %s: %s alone", (name, value) => {
    expect(Compression.isWorthwhile(200, ["content-type", "text/html", name, value])).toBe(false)
  })

  it("keeps a weak ETag and an existing Vary header", () => {
    expect(Compression.rewrite(["etag", "W/\"1\"", "vary", "accept-encoding", "Content-Length", "9"], "br"))
      .toEqual(["Content-Encoding", "br", "etag", "W/\"1\"", "vary", "accept-encoding"])
  })
})
