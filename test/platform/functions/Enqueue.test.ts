import { expect, it } from "@effect/vitest"
import * as Enqueue from "../../../src/platform/functions/Enqueue.ts"

const sentFor = async (body: unknown, headers: Record<string, string>) => {
  let sent: object = {}
  const fetch = async (_: unknown, init?: RequestInit) => {
    sent = Object.fromEntries(new Headers(init?.headers))
    return new Response(null, { status: 202, headers: { "x-call-id": "1" } })
  }
  await Enqueue.make({ server: () => "http://node.invalid", fetch })("mail", body, { headers, idempotencyKey: "k" })
  return sent
}

const always = { "x-event": "push", "x-shoal-version-key": "ada", "idempotency-key": "k" }
const transport = {
  "Host": "shop.test",
  "Content-Length": "999",
  "Transfer-Encoding": "chunked",
  "Connection": "keep-alive, X-Hop, Idempotency-Key",
  "X-Hop": "1",
  "Keep-Alive": "timeout=5",
  "Expect": "100-continue",
  "Upgrade": "h2c",
  "TE": "trailers"
}
const digest = { "content-type": "text/xml", "content-digest": "sha-256=:AAAA:" }
const description = { ...digest, "content-encoding": "gzip" }

it.each([
  ["bytes", Uint8Array.of(1), description],
  ["a buffer", new ArrayBuffer(1), description],
  ["a blob", new Blob(["a"]), description],
  ["text", "<a/>", digest],
  ["a JSON value", { a: 1 }, { "content-type": "application/json" }],
  ["no body", undefined, {}]
])("forwards only the headers that can be true of %s", async (_, body, expected) => {
  expect(await sentFor(body, { ...always, ...transport, ...description })).toEqual({ ...always, ...expected })
})

it("keeps a forwarded type that is JSON", async () => {
  const type = { "content-type": "application/cloudevents+json; charset=utf-8" }
  expect(await sentFor({}, { ...transport, ...type })).toMatchObject(type)
})

it.each([["text"], [{ a: 1 }]])("keeps the caller's own description of %j", async (body) => {
  expect(await sentFor(body, { ...always, ...description })).toEqual({ ...always, ...description })
})
