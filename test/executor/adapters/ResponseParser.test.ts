import { assert, describe, it } from "@effect/vitest"
import * as Schema from "effect/Schema"
import { ResponseParser } from "../../../src/executor/adapters/ResponseParser.ts"

const Size = Schema.Int.check(Schema.isBetween({ minimum: 1, maximum: 50 }))
const Parts = Schema.Array(Schema.Array(Schema.Int.check(Schema.isBetween({ minimum: 0, maximum: 255 }))))

/** Parses a response in chunks of these sizes. */
const read = (bytes: Uint8Array, sizes: ReadonlyArray<number>, method = "GET") => {
  const seen = { status: 0, headers: Array<readonly [string, string]>(), body: Array<number>(), ends: 0 }
  const answer = new ResponseParser(method, {
    onHead: ({ headers, status }) => void Object.assign(seen, { status, headers }),
    onData: (chunk) => void seen.body.push(...chunk),
    onEnd: () => void seen.ends++
  })
  let wrong: string | undefined
  for (let at = 0, index = 0; at < bytes.length && wrong === undefined; index++) {
    const size = sizes.length === 0 ? bytes.length : sizes[index % sizes.length] ?? 1
    wrong = answer.push(bytes.subarray(at, at + size))
    at += size
  }
  return { ...seen, wrong, answer }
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
      assert.deepStrictEqual([seen.ends, answer.isDone], index === 2 ? [0, false] : [1, true])
      assert.isTrue(answer.end())
    }
  })

  it("expects no body for HEAD or a bodiless status", () => {
    const length = "content-length: 5\r\n\r\n"
    assert.deepInclude(read(join("HTTP/1.1 200 OK\r\n", length), [], "HEAD"), { ends: 1, status: 200 })
    for (const status of [204, 304]) {
      assert.deepInclude(read(join(`HTTP/1.1 ${status} OK\r\n`, length), []), { ends: 1, status })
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

  it.prop("never throws on arbitrary bytes", [Schema.Uint8Array, Schema.Array(Size)], ([bytes, sizes]) => {
    read(bytes, sizes)
    const { body } = read(join("HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n", bytes), sizes)
    assert.isAtMost(body.length, bytes.length)
  })
})
