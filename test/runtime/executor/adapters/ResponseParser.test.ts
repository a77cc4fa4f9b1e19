import { assert, describe, it } from "@effect/vitest"
import * as Schema from "effect/Schema"
import { ResponseParser } from "../../../../src/runtime/executor/adapters/ResponseParser.ts"

const Size = Schema.Int.check(Schema.isBetween({ minimum: 1, maximum: 50 }))
const Parts = Schema.Array(Schema.Array(Schema.Int.check(Schema.isBetween({ minimum: 0, maximum: 255 }))))

/** Parses a response in chunks of these sizes. */
const read = (bytes: Uint8Array, sizes: ReadonlyArray<number>, method = "GET") => {
  const seen = { status: 0, headers: Array<readonly [string, string]>(), body: Array<number>() }
  const answer = new ResponseParser(method, {
    onHead: ({ headers, status }) => void Object.assign(seen, { status, headers }),
    onData: (chunk) => void seen.body.push(...chunk),
    onUpgrade: () => false
  })
  let wrong: string | undefined
  for (let at = 0, index = 0; at < bytes.length && wrong === undefined; index++) {
    const size = sizes.length === 0 ? bytes.length : sizes[index % sizes.length] ?? 1
    wrong = answer.push(Buffer.from(bytes.subarray(at, at + size)))
    at += size
  }
  return { ...seen, wrong, answer, isDone: answer.isDone }
}

const latin1 = (text: string): Uint8Array => new Uint8Array(Buffer.from(text, "latin1"))
const join = (...parts: ReadonlyArray<Uint8Array | string>): Uint8Array =>
  new Uint8Array(Buffer.concat(parts.map((part) => typeof part === "string" ? latin1(part) : part)))

describe("ResponseParser", () => {
  it.prop("parses a response with any framing and chunk boundaries", {
    parts: Parts,
    sizes: Schema.Array(Size)
  }, ({
    parts,
    sizes
  }) => {
    const body = parts.flat()
    const head = "HTTP/1.1 103 Early Hints\r\nlink: </a>\r\n\r\nHTTP/1.1 200 Fine\r\nX-One:  é \r\nx-one: 2\r\n"
    const chunks = parts.filter((part) => part.length > 0).flatMap((part) => [
      `${part.length.toString(16).toUpperCase()};ext=1\r\n`,
      new Uint8Array(part),
      "\r\n"
    ])
    const framings = [
      join(head, `content-length: ${body.length}\r\n\r\n`, new Uint8Array(body), "HTTP/1.1 500 next\r\n\r\n"),
      join(head, "Transfer-Encoding: chunked\r\n\r\n", ...chunks, "0\r\nx-sum: 1\r\n\r\n"),
      join(head, "\r\n", new Uint8Array(body))
    ]
    for (const [index, bytes] of framings.entries()) {
      const { answer, ...seen } = read(bytes, sizes)
      assert.deepStrictEqual([seen.wrong, seen.status, seen.body], [undefined, 200, body])
      assert.deepStrictEqual(seen.headers.slice(0, 2), [["X-One", "é"], ["x-one", "2"]])
      assert.deepStrictEqual([seen.isDone, answer.keepsAlive], [index !== 2, index === 1])
      assert.isTrue(answer.end())
    }
  })

  it("expects no body for HEAD or a bodiless status", () => {
    const length = "content-length: 5\r\n\r\n"
    assert.deepInclude(read(join("HTTP/1.1 200 OK\r\n", length), [], "HEAD"), { isDone: true, status: 200 })
    for (const status of [204, 304]) {
      assert.deepInclude(read(join(`HTTP/1.1 ${status} OK\r\n`, length), []), { isDone: true, status })
    }
  })

  it("detects truncated and malformed responses", () => {
    const { answer } = read(join("HTTP/1.1 200 OK\r\ncontent-length: 5\r\n\r\nfour"), [])
    assert.isFalse(answer.end())
    assert.match(read(join("hello\r\n\r\n"), []).wrong ?? "", /invalid HTTP response/)
    assert.match(read(join("HTTP/1.1 101 Switching Protocols\r\n\r\n"), []).wrong ?? "", /WebSocket/)
    assert.match(read(join("x".repeat(200_000)), []).wrong ?? "", /too large/)
    assert.match(
      read(join("HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\nzz\r\n"), []).wrong ?? "",
      /invalid chunked encoding/
    )
  })

  it.each(["5.5", "-1", "five", "5, 6", "5\r\ncontent-length: 6", "1e99"])("rejects the length %j", (length) => {
    const { wrong } = read(join(`HTTP/1.1 200 OK\r\ncontent-length: ${length}\r\n\r\nhello!`), [])
    assert.include(wrong, "Content-Length")
  })

  it("rejects endless interim responses and trailers", () => {
    assert.include(read(join("HTTP/1.1 100 Continue\r\n\r\n".repeat(10_000)), []).wrong, "too large")
    const trailers = join("HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n0\r\n", "a: b\r\n".repeat(30_000))
    assert.include(read(trailers, []).wrong, "too large")
  })

  it.each([
    [true, "GET", "HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n"],
    [true, "GET", "HTTP/1.1 304 OK\r\n\r\n"],
    [false, "GET", "HTTP/1.1 204 OK\r\ncontent-length: 5\r\n\r\n"],
    [false, "GET", "HTTP/1.0 200 OK\r\ncontent-length: 0\r\n\r\n"],
    [false, "GET", "HTTP/1.1 200 OK\r\nConnection: Close\r\ncontent-length: 0\r\n\r\n"],
    [false, "GET", "HTTP/1.1 200 OK\r\ncontent-length: 0x0\r\n\r\n"],
    [false, "GET", "HTTP/1.1 200 OK\r\ncontent-length: 5\r\ntransfer-encoding: chunked\r\n\r\n0\r\n\r\n"],
    [false, "HEAD", "HTTP/1.1 200 OK\r\ncontent-length: 5\r\n\r\n"]
  ])("reports reuse as %s after %s gets %j", (keepsAlive, method, text) => {
    const { answer } = read(join(text), [], method)
    assert.deepStrictEqual([answer.isDone, answer.keepsAlive], [true, keepsAlive])
  })

  it.prop("never throws on arbitrary bytes", [Schema.Uint8Array, Schema.Array(Size)], ([bytes, sizes]) => {
    read(bytes, sizes)
    const { body } = read(join("HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n", bytes), sizes)
    assert.isAtMost(body.length, bytes.length)
  })
})
