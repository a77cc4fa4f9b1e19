import { expect, it } from "@effect/vitest"
import * as Duration from "effect/Duration"
import * as Prng from "../../src/library/swim/Prng.ts"
import * as Enqueue from "../../src/sdk/Enqueue.ts"
import * as EnqueueOptions from "../../src/sdk/EnqueueOptions.ts"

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

const send = async (options: unknown, body?: unknown, reply = "{}") => {
  let sent = new Request("http://node.invalid")
  const fetch = async (url: unknown, init?: RequestInit) => {
    sent = new Request(String(url), init)
    return new Response(reply, { status: 202, headers: { "x-call-id": "1" } })
  }
  await Enqueue.make({ server: () => "http://node.invalid", fetch })("mail", body, options as never)
  return sent
}
const keyOf = async (options: unknown) => (await send(options)).headers.get("idempotency-key")

it("takes a missing key as no key", async () => {
  for (const idempotencyKey of [null, undefined, false]) expect(await keyOf({ idempotencyKey })).toBeNull()
  expect(await keyOf({ headers: { "Idempotency-Key": null } })).toBeNull()
})

it("runs a job at once if its options are switched off", async () => {
  for (const delay of [false, null, "0"]) {
    expect((await send({ delay, job: null })).headers.has("x-shoal-delay")).toBe(false)
  }
})

it("keeps a key that fits in a header, and tells any others apart", async () => {
  for (const key of ["order 7", "null", "é", "k".repeat(255), 7, 0, true]) {
    expect(await keyOf({ idempotencyKey: key })).toBe(String(key))
  }
  for (const idempotencyKey of ["a ", "\ta", "a\r\n"]) expect(await keyOf({ idempotencyKey })).toBe("a")
  const texts = [
    "✓",
    "✗",
    "a\nb",
    "a\rb",
    "\0",
    " ",
    "  ",
    "\ud800",
    "\ud801",
    "k".repeat(256),
    " ".repeat(1e6) + "✓"
  ]
  const keys = await Promise.all(texts.map((idempotencyKey) => keyOf({ idempotencyKey })))
  expect(new Set(keys).size).toBe(texts.length)
  for (const key of keys) expect(key).toMatch(/^sha256:\w{64}$/)
})

it("reads a delay as Effect does", async () => {
  const random = Prng.make(1)
  const units = ["nanos", "micro", "millis", "second", "minutes", "hour", "days", "week"] as const
  for (let round = 0; round < 200; round++) {
    const amount = Prng.below(random, 400) / 4
    const text = `${amount} ${units[Prng.below(random, units.length)] ?? "days"}` as const
    const whole = Math.floor(amount)
    const forms = [text, Duration.fromInputUnsafe(text), amount, BigInt(whole * 1e6), [whole, 5e6], {
      days: whole,
      minutes: 1
    }]
    for (const delay of forms as Array<Duration.Input>) {
      const expected = Duration.toMillis(Duration.fromInputUnsafe(delay))
      expect(EnqueueOptions.check({ delay }).delayMs, text).toBeCloseTo(expected, 3)
    }
  }
  expect((await send({ delay: "2m" })).headers.get("x-shoal-delay")).toBe("120000ms")
})

it.each<[unknown, string]>([
  ...["1 month", "30", true, new Date(), Number.NaN, { months: 1 }, Duration.infinity, { toJSON: () => undefined }]
    .map((delay): [unknown, string] => [{ delay }, `such as "30 days"`]),
  [{ delay: "1h", delayMs: 5 }, "either"],
  [{ delaySeconds: 5 }, "use { delay: duration }"],
  [{ idempotency_key: "k" }, "use { idempotencyKey }"],
  [{ job: "a/b" }, `"job"`],
  [{ job: 7 }, `"job"`],
  [{ job: "paid", path: "/paid" }, "either"],
  [{ onDuplicate: "skip" }, "a function"],
  [{ requeueDead: false }, "removed"],
  ["1 hour", "one object"]
])("sends nothing if its options are %j", async (options, advice) => {
  const fetch = () => expect.unreachable()
  await expect(Enqueue.make({ server: () => "http://node.invalid", fetch })("mail", "", options as never))
    .rejects.toMatchObject({ reason: "invalid", retryable: false, message: expect.stringContaining(advice) })
})

it.each([
  { idempotencyKey: "" },
  { idempotencyKey: { id: 1 } },
  { idempotencyKey: Number.NaN }
])("rejects %j", (options) => expect(send(options)).rejects.toMatchObject({ reason: "invalid", retryable: false }))

it("takes the options that a bundle of 0.11.0 passes for a typed job", async () => {
  const options = { requeueDead: true, path: "/.shoal/jobs/paid", headers: {}, delayMs: 0, idempotencyKey: "k" }
  expect(await keyOf(options)).toBe("k")
})

it("sends a typed job's payload as JSON, even a string", async () => {
  const sent = await send({ job: "paid" }, "7")
  expect([new URL(sent.url).pathname, await sent.text()]).toEqual(["/async-function/mail/.shoal/jobs/paid", `"7"`])
})
