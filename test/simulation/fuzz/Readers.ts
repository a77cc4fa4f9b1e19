/** Differential fuzzing of the fast HTTP parser against `node:http` (F4). Failures report their seed. */
import type * as Http from "node:http"
import * as Prng from "../../../src/library/swim/Prng.ts"
import * as FastParser from "../../../src/runtime/gateway/http/FastParser.ts"
import * as HttpServer from "../../../src/runtime/gateway/http/HttpServer.ts"
import { GatewayMetrics } from "../../../src/runtime/gateway/metrics/GatewayMetrics.ts"
import type { Report } from "./Fuzz.ts"
import * as Requests from "./Requests.ts"
import { type Read, Side, Socket } from "./Side.ts"

export interface Options {
  /** The number of requests. */
  readonly count: number
  readonly seed: number
  /** Defaults to the gateway's parser. */
  readonly read?: Read
}

/** The batch size. */
const together = 500
/** Extra turns to wait for delayed responses. */
const lastTurns = 12

/** Waits for pending callbacks to run. */
const settled = (): Promise<void> => new Promise((done) => void setImmediate(() => setImmediate(done)))

interface Compared {
  readonly name: string
  readonly began: number
  readonly requests: number
  readonly plain: number
  readonly failure: string | undefined
}

const report = ({ began, failure, name, plain, requests }: Compared): Report => ({
  name,
  cases: requests,
  outcomes: { "read here": plain, "left to node:http": requests - plain },
  bytes: 0,
  millis: performance.now() - began,
  failure
})

/** Checks that `node:http` agrees on every request that the fast parser accepts. */
export const requests = async ({ count, read = FastParser.read, seed }: Options): Promise<Report> => {
  const began = performance.now()
  const random = Prng.make(seed)
  let found: Array<Http.IncomingMessage> = []
  const server = HttpServer.createServer({
    bootId: 1,
    metrics: new GatewayMetrics(),
    state: { draining: false },
    keepAliveMs: undefined,
    accept: ({ response }) => void found.push(response.req)
  })
  let requests = 0
  let plain = 0
  let failure: string | undefined
  while (requests < count && failure === undefined) {
    const socket = new Socket("10.0.0.1")
    server.emit("connection", socket)
    await settled()
    for (let at = 0; at < together && failure === undefined; at++) {
      const sent = Requests.make(random)
      requests += sent.requests
      for (const chunk of sent.chunks) {
        const ours = read(chunk.toString("latin1"), chunk.length)
        if (ours === undefined) continue
        plain++
        found = []
        socket.receive(chunk)
        if (!isSame(ours, chunk, found)) failure ??= `seed ${seed}, after ${requests}: ${textOf([chunk])}`
      }
    }
    socket.destroy()
    await settled()
  }
  return report({ name: "requests", began, requests, plain, failure })
}

const isSame = (
  { head, headers, method, url }: FastParser.PlainRequest,
  chunk: Buffer,
  [first, ...others]: ReadonlyArray<Http.IncomingMessage>
): boolean => {
  if (first?.complete !== true || others.length > 0 || first.method !== method || first.url !== url) return false
  const body: Buffer | null = first.read()
  return JSON.stringify(first.headers) === JSON.stringify(headers) &&
    chunk.subarray(head).equals(body ?? Buffer.alloc(0))
}

const textOf = (chunks: ReadonlyArray<Buffer>): string =>
  JSON.stringify(chunks.map((chunk) => chunk.toString("latin1")))

/** Returns the responses without their nondeterministic parts. */
const answersOf = ({ sent }: Socket): string => sent.replace(/Date: [^\r]*/g, "Date").replace(/\b1-[0-9a-z]+\b/g, "ID")

/** Sends the same traffic to gateways with and without the fast path, and compares calls, responses and closes. */
export const connections = async ({ count, read = FastParser.read, seed }: Options): Promise<Report> => {
  const began = performance.now()
  const random = Prng.make(seed)
  const sides = [new Side(read), new Side(undefined)] as const
  const turn = async () => {
    await settled()
    for (const side of sides) side.turn()
    await settled()
  }
  let requests = 0
  let failure: string | undefined
  while (requests < count && failure === undefined) {
    const clients = Array.from({ length: together }, (_, at) => {
      const address = `10.0.${at >> 8}.${at & 255}`
      return { sent: Requests.make(random), address, sockets: sides.map((side) => side.connect(address)) }
    })
    const longest = Math.max(...clients.map(({ sent }) => sent.chunks.length))
    for (let at = 0; at <= longest + lastTurns; at++) {
      for (const { sent: { chunks, ends }, sockets } of clients) {
        const chunk = chunks[at]
        if (chunk !== undefined && chunk.length > 0) { for (const socket of sockets) socket.receive(chunk) }
        if (at === chunks.length && ends) { for (const socket of sockets) socket.push(null) }
      }
      await turn()
    }
    for (const { address, sent, sockets } of clients) {
      requests += sent.requests
      const [ours, theirs] = sockets.map((socket, at) =>
        JSON.stringify([sides[at]?.calls.get(address), answersOf(socket), socket.writableEnded])
      )
      if (ours !== theirs) {
        failure ??= `seed ${seed}, after ${requests}: ${textOf(sent.chunks)}${
          sent.ends ? " and the end" : ""
        }\n${ours}\n${theirs}`
      }
      for (const socket of sockets) socket.destroy()
    }
    await settled()
  }
  return report({ name: "connections", began, requests, plain: sides[0].plain, failure })
}
