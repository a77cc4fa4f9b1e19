/** Generates load over raw keep-alive connections, which leaves most of the CPU to the servers. */
import * as Net from "node:net"
import { setTimeout as sleep } from "node:timers/promises"
import { requestOf } from "../functions/Client.ts"

export interface Result {
  /** When the call was sent, in milliseconds since the run began. */
  readonly at: number
  readonly ms: number
  /** 0 if the connection failed. */
  readonly status: number
  readonly node: string | undefined
}

interface Run {
  readonly ports: ReadonlyArray<number>
  readonly path: string
  readonly ms: number
}

const exchange = (socket: Net.Socket, request: string): Promise<string> =>
  new Promise((done) => {
    let text = ""
    const onClose = () => done("")
    const onData = (part: string) => {
      text += part
      const head = text.indexOf("\r\n\r\n")
      if (head === -1 || text.length < head + 4 + Number(/content-length: (\d+)/i.exec(text)?.[1])) return
      socket.off("data", onData).off("close", onClose)
      done(text)
    }
    socket.on("data", onData).on("close", onClose).write(request)
  })

/** Sends calls to the ports in turn. */
const makeClient = ({ path, ports }: Run) => {
  const began = performance.now()
  const elapsed = () => performance.now() - began
  const idle = ports.map((): Array<Net.Socket> => [])
  const results: Array<Result> = []
  let turn = 0
  const call = async (): Promise<void> => {
    const [index, at] = [turn++ % ports.length, elapsed()]
    const port = ports[index] ?? 0
    const kept = idle[index]?.pop()
    const socket = kept?.writable === true
      ? kept
      : Net.connect({ host: "127.0.0.1", port, noDelay: true }).setEncoding("latin1").on("error", () => {})
    const text = await exchange(socket, requestOf({ path, port }, undefined))
    const node = /X-Shoal-Node: (\S+)/.exec(text)?.[1]
    results.push({ at, ms: elapsed() - at, status: Number(text.slice(9, 12)), node })
    idle[index]?.push(socket)
  }
  const finish = (): ReadonlyArray<Result> => {
    for (const socket of idle.flat()) socket.destroy()
    return results
  }
  return { call, elapsed, finish }
}

/** Keeps a fixed number of calls in flight. */
export const closedLoop = async (run: Run, clients: number): Promise<ReadonlyArray<Result>> => {
  const { call, elapsed, finish } = makeClient(run)
  await Promise.all(Array.from({ length: clients }, async () => {
    while (elapsed() < run.ms) await call()
  }))
  return finish()
}

/** Sends calls at random (Poisson) intervals, however slowly they are answered. */
export const openLoop = async (run: Run, perSecond: number): Promise<ReadonlyArray<Result>> => {
  const { call, elapsed, finish } = makeClient(run)
  const calls: Array<Promise<void>> = []
  for (let due = 0; due < run.ms; due -= Math.log(1 - Math.random()) * 1000 / perSecond) {
    if (due > elapsed()) await sleep(Math.max(1, due - elapsed()))
    calls.push(call())
  }
  await Promise.all(calls)
  return finish()
}
