/** Generates a connection's traffic: valid, malformed, truncated and repeated requests in random chunks. */
import * as Prng from "../../../src/library/swim/Prng.ts"

export interface Sent {
  /** An empty chunk represents a pause. */
  readonly chunks: ReadonlyArray<Buffer>
  /** Whether the client half-closes after sending. */
  readonly ends: boolean
  readonly requests: number
}

const one = <A>(random: Prng.Prng, of: readonly [A, ...ReadonlyArray<A>]): A =>
  of[Prng.below(random, of.length)] ?? of[0]
const chance = (random: Prng.Prng, percent: number): boolean => Prng.below(random, 100) < percent

const methods = ["GET", "POST", "PUT", "HEAD", "DELETE", "OPTIONS", "PATCH"] as const
const oddMethods = [
  "get",
  "TRACE",
  "CONNECT",
  "M-SEARCH",
  "QUERY",
  "PRI",
  "G E T",
  "GET\t",
  "",
  "\r\nGET",
  "\nGET",
  " GET"
] as const
const targets = [
  "/function/whole",
  "/function/whole/a/b?c=d&e",
  "/function/late?1",
  "/function/parts",
  "/function/nothing",
  "/function/whole/%20~!$'()*+,;=:@",
  "/function/unknown",
  "/function/whole?"
] as const
const oddTargets = [
  "/function/whole#part",
  "/function/whole/\u00fc",
  "/function/whole/\"<>\\^`{|}",
  "http://other/function/whole",
  "/healthz",
  "*",
  "/function/whole /b",
  "/function/who\tle",
  "/function/whole/\u0000",
  "/function/",
  "function/whole",
  ""
] as const
const versions = [
  "HTTP/1.0",
  "HTTP/1.2",
  "HTTP/2.0",
  "HTTP/0.9",
  "http/1.1",
  "HTTP/1.1 ",
  "HTTP/11",
  "HTTP/1.1\t",
  ""
] as const
const lineEnds = ["\n", "\r", "\r\r\n", "\n\r\n", " \r\n", "\r\n "] as const
const fields = [
  "Accept: */*",
  "User-Agent: a client (of some kind)",
  "accept-encoding: gzip, br",
  "X-Call-Id: its-own",
  "Cookie: a=b; c=d",
  "X-Forwarded-For: 10.0.0.1",
  "Content-Type: text/plain;charset=utf-8",
  "Connection: keep-alive",
  "connection: Keep-Alive",
  "X-Text: \u00e9\u00ff\t ~",
  "Origin: http://other",
  "X-Shoal-Depth: 1",
  "authorization:Bearer abc",
  "constructor: a",
  "If-None-Match:  \"a\"  \t"
] as const
const oddFields = [
  "Connection: close",
  "Connection: x-listed, keep-alive",
  "Connection: upgrade",
  "Upgrade: websocket",
  "Upgrade: h2c",
  "Expect: 100-continue",
  "Expect: tea",
  "Transfer-Encoding: chunked",
  "Transfer-Encoding: gzip, chunked",
  "Transfer-Encoding : chunked",
  "transfer-encoding: identity",
  "X-Transfer-Encoding: chunked",
  "Content-Length: 3",
  "Content-Length: 0",
  "Content-Length: +3",
  "Content-Length: 03",
  "Content-Length: 3, 3",
  "Content-Length: 0x3",
  "Content-Length: -1",
  "Content-Length: 99999999999999999999",
  "Content-Length:",
  "Content_Length: 3",
  "Host: another",
  "Host:",
  "Cookie: e=f",
  "Accept: text/html",
  "Set-Cookie: a",
  "Proxy-Connection: close",
  "Keep-Alive: 5",
  "TE: trailers",
  "Trailer: x",
  "__proto__: a",
  "1: a",
  "X-Empty:",
  "X-Blank: \t ",
  "X-Folded: a\r\n b",
  "X Space: a",
  "X-Space : a",
  ": a",
  "no colon",
  "X-Control: a\u0001b",
  "X-Nul: a\u0000b",
  "X-Delete: a\u007fb",
  "X-Return: a\rb",
  "X-Line: a\nb",
  " X-Lead: a",
  "X-\u00fc: a",
  "X-(: a"
] as const

/** Generates a request in which each part has a `percent` chance of being unusual. */
const request = (random: Prng.Prng, percent: number): string => {
  const odd = () => chance(random, percent)
  const lineEnd = () => odd() ? one(random, lineEnds) : "\r\n"
  const method = odd() ? one(random, oddMethods) : one(random, methods)
  let text = `${method} ${odd() ? one(random, oddTargets) : one(random, targets)} ${
    odd() ? one(random, versions) : "HTTP/1.1"
  }`
  text += lineEnd()
  const lines: Array<string> = odd() ? [] : ["Host: a.example"]
  for (let more = Prng.below(random, 5); more > 0; more--) {
    lines.push(odd() ? one(random, oddFields) : one(random, fields))
  }
  let body = ""
  if (chance(random, method === "GET" ? 5 : 50)) {
    body = one(random, ["abc", "", "x".repeat(300), "GET /function/whole HTTP/1.1\r\nHost: b\r\n\r\n", "\r\n\r\n"])
    if (chance(random, 15)) {
      lines.push("Transfer-Encoding: chunked")
      body = body === "" ? "0\r\n\r\n" : `${body.length.toString(16)}\r\n${body}\r\n0\r\n\r\n`
    } else lines.push(`Content-Length: ${body.length + (odd() ? Prng.below(random, 5) - 2 : 0)}`)
  }
  for (let at = lines.length; at > 0; at--) text += (lines.splice(Prng.below(random, at), 1)[0] ?? "") + lineEnd()
  return text + lineEnd() + body
}

/** Corrupts individual bytes. */
const damage = (random: Prng.Prng, bytes: Buffer): Buffer => {
  for (let times = 1 + Prng.below(random, 3); times > 0 && bytes.length > 0; times--) {
    const at = Prng.below(random, bytes.length)
    const kind = Prng.below(random, 4)
    if (kind === 0) bytes[at] = Prng.below(random, 256)
    else if (kind === 1) bytes[at] = one(random, [0, 9, 10, 13, 32, 58, 127, 255])
    else if (kind === 2) bytes = Buffer.concat([bytes.subarray(0, at), bytes.subarray(at + 1 + Prng.below(random, 3))])
    else bytes = Buffer.concat([bytes.subarray(0, at + 1), bytes.subarray(at)])
  }
  return bytes
}

const nothing = Buffer.alloc(0)

/** Usually splits the bytes in two, and occasionally into many small chunks. */
const split = (random: Prng.Prng, bytes: Buffer, into: Array<Buffer>): void => {
  const longest = chance(random, 95) ? bytes.length : 8
  for (let at = 0; at < bytes.length;) {
    const length = 1 + Prng.below(random, longest)
    into.push(bytes.subarray(at, at + length))
    at += length
  }
}

export const make = (random: Prng.Prng): Sent => {
  const requests = 1 + Prng.below(random, 4)
  const percent = one(random, [0, 0, 2, 5, 20])
  const chunks: Array<Buffer> = []
  let text = request(random, percent)
  /** Text not yet emitted as a chunk. */
  let open = ""
  for (let at = 0; at < requests; at++) {
    open += text
    // Sometimes repeat the same request.
    if (!chance(random, 20)) text = request(random, percent)
    if (at + 1 < requests && chance(random, 15)) continue
    let bytes: Buffer = Buffer.from(open, "latin1")
    open = ""
    if (chance(random, 15)) bytes = damage(random, bytes)
    if (chance(random, 15)) split(random, bytes, chunks)
    else if (bytes.length > 0) chunks.push(bytes)
    for (let pauses = Prng.below(random, 4); pauses > 0; pauses--) chunks.push(nothing)
  }
  return { chunks, ends: chance(random, 30), requests }
}
