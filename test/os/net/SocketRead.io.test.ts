import { expect, it } from "@effect/vitest"
import { once } from "node:events"
import * as Http from "node:http"
import * as Net from "node:net"
import { feedsParser, readInto } from "../../../src/os/net/SocketRead.ts"

/** Runs `use` with both ends of a connection to `server`. */
const connect = async (server: Net.Server, use: (accepted: Net.Socket, client: Net.Socket) => Promise<void> | void) => {
  await once(server.listen(0, "127.0.0.1"), "listening")
  const client = Net.connect((server.address() as Net.AddressInfo).port, "127.0.0.1")
  const [accepted] = await once(server, "connection")
  try {
    await use(accepted, client)
  } finally {
    for (const socket of [accepted, client]) socket.destroy()
    server.close()
  }
}

it("reads an accepted socket into the given buffer until it ends", () =>
  connect(Net.createServer(), async (accepted, client) => {
    const reads: Array<string> = []
    readInto(accepted.resume(), Buffer.alloc(4), (chunk) => reads.push(String(chunk)))
    client.end("0123456789")
    await once(accepted, "end")
    expect(reads).toEqual(["0123", "4567", "89"])
  }))

it("lends a buffer only while the HTTP parser is the sole, active reader", () =>
  connect(Http.createServer(), (accepted) => {
    expect(feedsParser(accepted)).toBe(true)
    expect(feedsParser(accepted.pause())).toBe(false)
    const [parser] = accepted.listeners("data")
    expect(feedsParser(accepted.resume().on("data", () => {}))).toBe(false)
    expect(feedsParser(accepted.off("data", parser as () => void))).toBe(false)
  }))
