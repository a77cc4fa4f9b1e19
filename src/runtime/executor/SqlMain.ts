/** The entry point of a database's process: `SqlMain DIRECTORY`. Its variables lead to the store, as an instance's do.
 *
 * It reads frames with an `Attempt` and a request's body, and answers each with a `Reply`. It also sends `Ready` and
 * `Warning`. The process holds only a cache, so the node may kill it at any time. */
import * as Net from "node:net"
import { performance } from "node:perf_hooks"
import process from "node:process"
import * as KvNames from "../../contract/protocol/KvNames.ts"
import type * as SqlLink from "../../contract/protocol/SqlLink.ts"
import { Client } from "../../sdk/kv/Client.ts"
import * as Wire from "../../sdk/kv/Wire.ts"
import { Database } from "./sql/Database.ts"
import * as Frames from "./sql/Frames.ts"
import * as Marker from "./sql/Marker.ts"
import type { PageFile } from "./sql/PageFile.ts"
import * as Store from "./sql/Store.ts"

const heartbeatMs = 1000
/** A file that does not fit in memory is verified for at most this share of the time. */
const scanShare = 0.1

const { env } = process
const client = new Client({ url: new URL(env[KvNames.urlVariable] ?? ""), token: env[KvNames.tokenVariable] ?? "" })
const socket = new Net.Socket({ fd: Marker.descriptors.pipe })
const send = Frames.makeWriter((frames) => Wire.write(socket, frames), (flush) => process.nextTick(flush))
const mark = Marker.makeWriter(Marker.descriptors.marker)

/** The kernel normally serves the file from memory. Once any of it has come from the disk, all of it is verified. */
const makeDiskCheck = (): (file: PageFile) => void => {
  let reads = process.resourceUsage().fsRead
  let nextAt = 0
  return (file) => {
    const began = performance.now()
    if (began < nextAt || process.resourceUsage().fsRead === reads) return
    file.scan()
    reads = process.resourceUsage().fsRead
    nextAt = began + (performance.now() - began) / scanShare
  }
}

const database = new Database({
  store: Store.make(client.run, env[KvNames.bindingsVariable] ?? ""),
  directory: process.argv[2] ?? "",
  now: Date.now,
  warn: (message) => send(0, { _tag: "Warning", message }),
  onRun: (attempt) => mark(attempt?.id),
  onRead: makeDiskCheck()
})

let waiting = 0
let heartbeat: NodeJS.Timeout | undefined

const serve = async (id: number, attempt: SqlLink.Attempt, body: Buffer): Promise<void> => {
  waiting++
  heartbeat ??= setInterval(() => {
    mark()
    if (waiting > 0) return
    clearInterval(heartbeat)
    heartbeat = undefined
  }, heartbeatMs)

  const reply = await database.run(attempt, body)
  waiting--
  Frames.sendReply(send, id, reply)
}

const read = Frames.makeReader((id, fields, body) => void serve(id, Object(fields), body), () => socket.destroy())
socket.on("data", read).on("error", () => socket.destroy()).on("close", () => process.exit())
send(0, { _tag: "Ready" })
