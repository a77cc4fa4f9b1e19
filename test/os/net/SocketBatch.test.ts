import { assert, beforeEach, it } from "@effect/vitest"
import { Writable } from "node:stream"
import { setImmediate as nextTurn } from "node:timers/promises"
import * as SocketBatch from "../../../src/os/net/SocketBatch.ts"

let sent: Array<string> = []

const send = (text: string) => {
  const socket = new Writable({
    write: (chunk, _, done) => {
      sent.push(String(chunk))
      done()
    }
  })
  SocketBatch.hold(socket)
  socket.write(text)
  return socket
}

beforeEach(async () => {
  await nextTurn()
  sent = []
})

it("holds writes only for the turn in which the batch was opened", async () => {
  SocketBatch.open()
  send("a")
  send("b")
  assert.deepStrictEqual(sent, [])
  await nextTurn()
  send("c")
  assert.deepStrictEqual(sent, ["a", "b", "c"])
})

it("sends a full batch early", async () => {
  SocketBatch.open()
  for (let i = 0; i <= SocketBatch.maxSockets; i++) send(String(i))
  assert.lengthOf(sent, SocketBatch.maxSockets)
  await nextTurn()
  assert.lengthOf(sent, SocketBatch.maxSockets + 1)
})

it("keeps the order of a held socket that is ended, and skips one that is destroyed", async () => {
  SocketBatch.open()
  send("cancelled").destroy()
  send("head").end("body")
  send("other")
  await nextTurn()
  assert.deepStrictEqual(sent, ["head", "body", "other"])
})
