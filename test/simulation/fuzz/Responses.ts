/** Differential fuzzing of the response parser against the client of `node:http`. Failures report their seed.
 *
 * The parser is the more lenient of the two, so it must agree on every response that `node:http` accepts. On all input,
 * its result must not depend on how the bytes are split. */
import * as Http from "node:http"
import { Duplex } from "node:stream"
import { isDeepStrictEqual } from "node:util"
import * as Prng from "../../../src/library/swim/Prng.ts"
import { ResponseParser } from "../../../src/runtime/executor/adapters/ResponseParser.ts"
import type { Report } from "./Fuzz.ts"
import * as Mutation from "./Mutation.ts"

export interface Options {
  readonly count: number
  readonly seed: number
  /** Rewrites the parser's input, to simulate a bug. */
  readonly mutant?: (text: string) => string
}

const corpus = [
  "HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nContent-Length: 12\r\n\r\nhello, world",
  "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nhello\r\nA;a=b\r\n0123\r\n6789\r\n0\r\nx-sum: 1\r\n\r\n",
  "HTTP/1.1 103 Early Hints\r\nLink: </a>\r\n\r\nHTTP/1.1 404 \r\nX-Name:\t voil\xc3\xa0 \r\ncontent-length: 1\r\n\r\n!",
  "HTTP/1.0 200 OK\r\nSet-Cookie: a=1\r\nSet-Cookie: b=2\r\n\r\nuntil the connection closes",
  "HTTP/1.1 304 Not Modified\r\nETag: \"1\"\r\nContent-Length: 3\r\n\r\n",
  "HTTP/1.1 204 No Content\r\n\r\n",
  "HTTP/1.1 500 Error\r\nConnection: close\r\nContent-Length: 0\r\n\r\n"
].map((text) => new Uint8Array(Buffer.from(text, "latin1")))

interface Parsed {
  readonly status: number
  readonly headers: ReadonlyArray<string>
  readonly body: string
  readonly keepsAlive: boolean
}

const parse = (bytes: Buffer, nextSize: () => number): Parsed | undefined => {
  const found = { status: 0, headers: Array<string>(), body: "" }
  const parser = new ResponseParser("GET", {
    onHead: ({ headers, status }) => Object.assign(found, { status, headers: headers.flat() }),
    onData: (chunk) => found.body += chunk.toString("latin1"),
    onUpgrade: () => false
  })
  for (let at = 0; at < bytes.length;) if (parser.push(bytes.subarray(at, at += nextSize())) !== undefined) return
  const { keepsAlive } = parser
  return parser.end() ? { ...found, keepsAlive } : undefined
}

const parseWithNode = (bytes: Buffer): Promise<Parsed | undefined> =>
  new Promise((resolve) => {
    const socket = new Duplex({ read: () => {}, write: (_, __, done) => done() })
    const request = Http.get({ createConnection: () => socket, headers: { connection: "keep-alive" } }, (response) => {
      const { rawHeaders, statusCode: status = 0 } = response
      const headers = rawHeaders.filter((_, at) => !/^transfer-encoding$/i.test(rawHeaders[at - at % 2] ?? ""))
      let body = ""
      response.setEncoding("latin1").on("data", (text) => body += text)
      response.on("end", () => resolve({ status, headers, body, keepsAlive: request.shouldKeepAlive }))
      response.on("error", () => resolve(undefined))
    })
    request.on("error", () => resolve(undefined)).on("close", () => setImmediate(resolve, undefined))
    socket.push(bytes)
    socket.push(null)
  })

/** `node:http` also accepts other protocol versions, leading line breaks and folded headers. The parser does not. */
const isComparable = (text: string, { status }: Parsed): boolean =>
  status >= 200 && /^HTTP\/1\.[01] /.test(text) && !/\n[ \t]|\r\n\r\n[\r\n]|HTTP\/(?!1\.[01])/.test(text)

export const responses = async ({ count, mutant = (text) => text, seed }: Options): Promise<Report> => {
  const began = performance.now()
  const random = Prng.make(seed)
  const outcomes = { compared: 0, "not compared": 0 }
  let failure: string | undefined
  let cases = 0
  for (; cases < count && failure === undefined; cases++) {
    const bytes = Buffer.from(Mutation.mutate(random, corpus))
    const text = bytes.toString("latin1")
    const input = Buffer.from(mutant(text), "latin1")
    const ours = parse(input, () => Infinity)
    const theirs = await parseWithNode(bytes)
    const compares = theirs !== undefined && isComparable(text, theirs)
    outcomes[compares ? "compared" : "not compared"]++
    const agrees = !compares ||
      isDeepStrictEqual(ours, { ...theirs, keepsAlive: theirs.keepsAlive && ours?.keepsAlive })
    if (agrees && isDeepStrictEqual(ours, parse(input, () => 1 + Prng.below(random, 9)))) continue
    failure = `seed ${seed}, case ${cases}: ${JSON.stringify({ text, ours, theirs })}`
  }
  return { name: "responses", cases, outcomes, bytes: 0, millis: performance.now() - began, failure }
}
