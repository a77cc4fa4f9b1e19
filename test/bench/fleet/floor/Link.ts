/** Requests between the floor's threads and processes. The messages of one turn of the event loop share a frame. */
import { createCipheriv, createDecipheriv } from "node:crypto"
import * as Net from "node:net"

/** A path names a Unix socket. A port is on loopback, and its frames are encrypted. */
export type Address = string | number

export type Handler<Request, Result> = (request: Request, done: (result: Result) => void) => void

type Send<A> = (message: A) => void

const key = Buffer.alloc(32, 1)

const nonceOf = (count: number): Buffer => {
  const bytes = Buffer.alloc(12)
  bytes.writeUInt32BE(count)
  return bytes
}

const seal = (body: Buffer, count: number): Buffer => {
  const cipher = createCipheriv("aes-256-gcm", key, nonceOf(count))
  return Buffer.concat([cipher.update(body), cipher.final(), cipher.getAuthTag()])
}

const unseal = (body: Buffer, count: number): Buffer => {
  const decipher = createDecipheriv("aes-256-gcm", key, nonceOf(count)).setAuthTag(body.subarray(-16))
  const plain = decipher.update(body.subarray(0, -16))
  decipher.final()
  return plain
}

const batched = <A>(flush: Send<ReadonlyArray<A>>): Send<A> => {
  const queue: Array<A> = []
  return (message) => {
    if (queue.push(message) === 1) setImmediate(() => flush(queue.splice(0)))
  }
}

const framed = <In, Out>(socket: Net.Socket, address: Address, receive: Send<In>): Send<Out> => {
  const isSealed = typeof address === "number"
  const counts = { sent: 0, received: 0 }
  let rest: Buffer = Buffer.alloc(0)
  socket.setNoDelay(true).on("data", (chunk: Buffer) => {
    rest = rest.length > 0 ? Buffer.concat([rest, chunk]) : chunk
    while (rest.length >= 4 && rest.length >= 4 + rest.readUInt32BE()) {
      const body = rest.subarray(4, 4 + rest.readUInt32BE())
      rest = rest.subarray(4 + body.length)
      for (const message of JSON.parse(String(isSealed ? unseal(body, counts.received++) : body))) receive(message)
    }
  })

  return batched((messages) => {
    const plain = Buffer.from(JSON.stringify(messages))
    const body = isSealed ? seal(plain, counts.sent++) : plain
    const frame = Buffer.allocUnsafe(4 + body.length)
    frame.writeUInt32BE(body.length)
    body.copy(frame, 4)
    socket.write(frame)
  })
}

const optionsOf = (address: Address) =>
  typeof address === "number" ? { host: "127.0.0.1", port: address } : { path: address }

/** Retries until the other end listens. */
const connect = (address: Address): Promise<Net.Socket> =>
  new Promise((resolve) => {
    const socket = Net.connect(optionsOf(address) as Net.NetConnectOpts, () => resolve(socket))
    socket.once("error", () => setTimeout(() => resolve(connect(address)), 100))
  })

export const dial = async <Request, Result>(address: Address): Promise<Handler<Request, Result>> => {
  const pending = new Map<number, (result: Result) => void>()
  const send = framed<[number, Result], [number, Request]>(await connect(address), address, ([id, result]) => {
    pending.get(id)?.(result)
    pending.delete(id)
  })

  let lastId = 0
  return (request, done) => {
    pending.set(++lastId, done)
    send([lastId, request])
  }
}

export const serve = <Request, Result>(address: Address, handle: Handler<Request, Result>): Net.Server =>
  Net.createServer((socket) => {
    const send: Send<[number, Result]> = framed<[number, Request], [number, Result]>(
      socket,
      address,
      ([id, request]) => handle(request, (result) => send([id, result]))
    )
  }).listen(optionsOf(address))
