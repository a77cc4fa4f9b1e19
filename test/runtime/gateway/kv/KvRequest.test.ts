import { expect, it } from "@effect/vitest"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as KvRequest from "../../../../src/runtime/gateway/kv/KvRequest.ts"
import { KvError } from "../../../../src/sdk/kv/KvError.ts"
import * as Operations from "../../../../src/sdk/kv/Operations.ts"

const Method = Schema.Literals(["GET", "PUT", "POST", "DELETE", "PATCH"])
const pieces = "/ .. ? & % %ff %00 + 1 1e999 limit= cursor= increment= expirationTtl= \0 \uFEFF 😀 \ud800 \" \\".split(
  " "
)
const Parts = Schema.Array(Schema.Union([Schema.Literals(pieces), Schema.String]))

it.prop("round-trips any key, prefix and metadata", [Parts], ([parts]) => {
  const key = parts.join("").toWellFormed()
  const metadata = JSON.stringify(parts)
  const headers = { "x-metadata": Buffer.from(metadata).toString("latin1") }
  expect(KvRequest.parse({ method: "PUT", url: `/KV/${encodeURIComponent(key)}`, headers }))
    .toMatchObject({ namespace: "KV", key, metadata })
  expect(KvRequest.parse({ method: "GET", url: `/KV?prefix=${encodeURIComponent(key)}`, headers }))
    .toMatchObject({ prefix: key })
})

it.prop("turns any request into an operation or a KvError", [Method, Parts], ([method, parts]) => {
  const request = { method, url: `/KV${parts.join("")}`, headers: {} }
  Result.match(Result.try(() => Operations.parse(KvRequest.parse(request), "own", 0)), {
    onSuccess: ({ namespace }) => expect(namespace).toBe("own"),
    onFailure: (error) => expect(error).toBeInstanceOf(KvError)
  })
})
