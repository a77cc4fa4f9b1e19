import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Http from "node:http"
import * as LogStream from "../../src/cli/client/LogStream.ts"

const line = (text: string, at = "2026-01-31T12:00:00.000Z") =>
  `${
    JSON.stringify({
      event: "line",
      at,
      node: "n1",
      level: "info",
      function: "hello",
      version: null,
      callId: null,
      text
    })
  }\n`

/** Starts a fake node that lists `others` as members and serves logs with `log`. */
const node = async (others: () => ReadonlyArray<string>, log: (url: string, response: Http.ServerResponse) => void) => {
  const server = Http.createServer((request, response) => {
    const url = request.url ?? ""
    if (url.startsWith("/system/logs")) return log(url, response)
    const members = others().map((http) => ({ status: "alive", metadata: { http } }))
    response.end(url === "/readyz" ? "" : JSON.stringify(members))
  })
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve))
  const bound = server.address()
  return {
    address: `127.0.0.1:${typeof bound === "object" ? bound?.port : 0}`,
    [Symbol.dispose]: () => {
      server.closeAllConnections()
      server.close()
    }
  }
}

describe("LogStream", () => {
  it("applies a search that the node has ignored", async () => {
    using older = await node(() => [], (_, response) => response.end(line("Card declined") + line("paid")))
    const texts: Array<string> = []
    await Effect.runPromise(LogStream.read({
      server: new URL(`http://${older.address}`),
      query: { search: "card" },
      onEvent: (event) => Effect.sync(() => void texts.push(event.event === "line" ? event.text : event.event)),
      onMove: () => Effect.void
    }))
    assert.deepStrictEqual(texts, ["Card declined"])
  })

  it("fails over past silent and overloaded nodes without repeating lines", async () => {
    const asked: Array<string> = []
    let second = ""
    let third = ""
    using frozen = await node(() => [second, third], (url, response) => {
      asked.push(url)
      response.write(line("one"))
    })
    using full = await node(() => [third], (_, response) => {
      const error = { component: "gateway", reason: "no-capacity", retryable: true, callId: "1" }
      response.writeHead(503, { "content-type": "application/json" }).end(JSON.stringify(error))
    })
    using well = await node(() => [], (url, response) => {
      asked.push(url)
      response.write(line("one") + line("two"))
    })
    second = full.address
    third = well.address
    const texts: Array<string> = []
    const moves: Array<string> = []
    const done = Promise.withResolvers<void>()
    const reading = LogStream.read({
      server: new URL(`http://${frozen.address}`),
      query: { follow: true, tail: 1 },
      silence: "100 millis",
      onMove: ({ host }) => Effect.sync(() => void moves.push(host)),
      onEvent: (event) =>
        Effect.sync(() => {
          if (event.event === "line") texts.push(event.text)
          if (texts.length === 2) done.resolve()
        })
    })
    await Effect.runPromise(Effect.raceFirst(reading, Effect.promise(() => done.promise)))
    assert.deepStrictEqual(texts, ["one", "two"])
    assert.deepStrictEqual(moves, [full.address, well.address])
    assert.deepStrictEqual(asked.map((url) => new URL(url, "http://x").search), [
      "?follow=true&tail=1",
      "?follow=true&since=2026-01-31T11%3A59%3A55.000Z"
    ])
  })

  it("reports an error when no node is reachable", async () => {
    const { address } = await node(() => [], () => {}).then((gone) => {
      gone[Symbol.dispose]()
      return gone
    })
    const nothing = { query: { follow: true }, onMove: () => Effect.void, onEvent: () => Effect.void }
    const failure = await Effect.runPromise(
      Effect.flip(LogStream.read({ server: new URL(`http://${address}`), ...nothing }))
    )
    assert.match(failure.message, /cannot reach .*connection refused/)
  })
})
