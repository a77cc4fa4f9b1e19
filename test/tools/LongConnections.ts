/** Apps for trials of planned changes, and clients that keep an event stream and a WebSocket open, as browsers do. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import { setTimeout as sleep } from "node:timers/promises"

const reconnectMs = 500

const sources = {
  /** Sends events and accepts WebSockets, without end. */
  live: `import { createHash } from "node:crypto"
import { createServer } from "node:http"
createServer((request, response) => {
  if (request.url !== "/events") return response.end("live")
  response.writeHead(200, { "content-type": "text/event-stream" }).write("data: 0\\n\\n")
  const timer = setInterval(() => response.write("data: 1\\n\\n"), 1000)
  response.on("close", () => clearInterval(timer))
}).on("upgrade", ({ headers }, socket) => {
  const key = headers["sec-websocket-key"] + "258EAFA5-E914-47DA-95CA-C5AB0DC85B11"
  socket.on("error", () => {}).on("data", () => socket.end()).on("end", () => socket.end())
  socket.write("HTTP/1.1 101 Switching Protocols\\r\\nConnection: Upgrade\\r\\nUpgrade: websocket\\r\\n" +
    "Sec-WebSocket-Accept: " + createHash("sha1").update(key).digest("base64") + "\\r\\n\\r\\n")
}).listen(process.env.PORT)`,
  /** Stores the path of each POST in the volume `data`. A GET lists them. */
  notes: `import { createServer } from "node:http"
import { DatabaseSync } from "node:sqlite"
const database = new DatabaseSync("data/notes.db")
database.exec("pragma journal_mode = wal; create table if not exists notes (path text)")
createServer((request, response) => {
  if (request.method !== "POST") {
    return response.end(JSON.stringify(database.prepare("select path from notes").all().map(({ path }) => path)))
  }
  database.prepare("insert into notes values (?)").run(request.url)
  response.end("notes")
}).listen(process.env.PORT)`
}

/** Writes an app, and returns the arguments of `shoal` that deploy it. */
export const write = (parent: string, name: keyof typeof sources): ReadonlyArray<string> => {
  const folder = Path.join(parent, name)
  Fs.mkdirSync(folder, { recursive: true })
  Fs.writeFileSync(Path.join(folder, "index.mjs"), sources[name])
  return ["deploy", folder, "--name", name, "--runtime", "process", ...name === "notes" ? ["--volume", "data"] : []]
}

/** Connects to `live` through each node. The returned function disconnects, and counts the connections that opened. */
export const keepOpen = (urls: ReadonlyArray<string>): () => { readonly streams: number; readonly sockets: number } => {
  const controller = new AbortController()
  const { signal } = controller
  const opened = { streams: 0, sockets: 0 }
  const stream = async (url: string): Promise<void> => {
    const response = await fetch(`${url}/function/live/events`, { signal })
    if (response.ok) opened.streams++
    await response.body?.pipeTo(new WritableStream())
  }
  const socket = (url: string): Promise<void> =>
    new Promise((closed) => {
      const client = new WebSocket(`${url}/function/live`)
      const close = (): void => client.close()
      signal.addEventListener("abort", close)
      client.addEventListener("open", () => opened.sockets++)
      client.addEventListener("close", () => closed(signal.removeEventListener("abort", close)))
    })
  const repeat = async (connect: () => Promise<void>): Promise<void> => {
    // A drain cuts these connections.
    for (; !signal.aborted; await sleep(reconnectMs)) await Promise.allSettled([connect()])
  }
  for (const url of urls) for (const connect of [stream, socket]) void repeat(() => connect(url))
  return () => {
    controller.abort()
    return opened
  }
}
