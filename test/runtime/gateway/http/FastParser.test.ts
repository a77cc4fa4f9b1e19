import { assert, describe, it } from "@effect/vitest"
import * as FastParser from "../../../../src/runtime/gateway/http/FastParser.ts"

const read = (text: string) => FastParser.read(text, text.length)
const get = "GET /function/a/b?c HTTP/1.1\r\n"
const host = "Host: a\r\n"

describe("FastParser", () => {
  it("parses a complete request, lowercasing header names and trimming values", () => {
    const head = `${get}${host}X-Text: \t a b \u00fc\t \r\nContent-Length: 3\r\n\r\n`
    assert.deepStrictEqual(read(`${head}abc`), {
      method: "GET",
      url: "/function/a/b?c",
      headers: { host: "a", "x-text": "a b \u00fc", "content-length": "3" },
      head: head.length,
      bodyLength: 3
    })
  })

  it("leaves anything but exactly one simple request to node:http", () => {
    const other = [
      "",
      get,
      `${get}${host}`,
      `${get}${host}\r`,
      `${get}\r\n`,
      `${get}${host}\r\n${get}${host}\r\n`,
      `${get}${host}\r\n\r\n`,
      `\r\n${get}${host}\r\n`,
      `${get}${host}Content-Length: 3\r\n\r\nab`,
      `${get}${host}Content-Length: 3\r\n\r\nabcd`,
      `${get}${host.replace("\r", "")}\r\n`,
      ...["get", "TRACE", "CONNECT"].map((method) => `${method}${get.slice(3)}${host}\r\n`),
      ...["*", "http://a/function/a", "/function/a#b", "/function/\u00fc", "/function/a b"].map((target) =>
        `GET ${target} HTTP/1.1\r\n${host}\r\n`
      ),
      ...["HTTP/1.0", "HTTP/2.0", "http/1.1"].map((version) => `GET /function/a ${version}\r\n${host}\r\n`),
      ...[
        "Host: b",
        "Connection: close",
        "Connection: keep-alive, x",
        "Transfer-Encoding: chunked",
        "Upgrade: a",
        "Expect: 100-continue",
        "TE: trailers",
        "Set-Cookie: a",
        "Content-Length: 00",
        "Content-Length: +0",
        "Content-Length: 0, 0",
        "X-A : b",
        " X-A: b",
        "X-A: b\r\n c",
        "X-A:",
        "X-A: \u0000",
        "X_A: b",
        "1: b"
      ].map((line) => `${get}${host}${line}\r\n\r\n`),
      `${get}${host}X-A: ${"a".repeat(FastParser.maxHead)}\r\n\r\n`,
      `${get}${host}${Array.from({ length: 64 }, (_, at) => `x${at}: a\r\n`).join("")}\r\n`
    ]
    for (const text of other) assert.isUndefined(read(text), JSON.stringify(text.slice(0, 200)))
  })
})
