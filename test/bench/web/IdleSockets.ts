/** Measures the memory that idle WebSockets cost a node's gateway. The function runs in another process. */
import { execFileSync } from "node:child_process"
import { writeFile } from "node:fs/promises"
import * as Path from "node:path"
import { shoal } from "../../system/e2e/LocalCluster.ts"
import { row } from "../Row.ts"
import { type Benchmark, startCluster } from "./Comparison.ts"

const source = `import { hash } from "node:crypto"
import { createServer } from "node:http"
createServer((_, response) => response.end()).on("upgrade", ({ headers }, socket) => {
  const accept = hash("sha1", headers["sec-websocket-key"] + "258EAFA5-E914-47DA-95CA-C5AB0DC85B11", "base64")
  const fields = ["Connection: Upgrade", "Upgrade: websocket", "Sec-WebSocket-Accept: " + accept]
  socket.write(["HTTP/1.1 101 Switching Protocols", ...fields, "", ""].join("\\r\\n"))
}).listen(3000)`

const connect = (url: string): Promise<WebSocket> =>
  new Promise((resolve, reject) => {
    const socket = new WebSocket(url)
    socket.addEventListener("open", () => resolve(socket))
    socket.addEventListener("error", () => reject(new Error("a WebSocket failed to connect")))
  })

/** Returns the growth of the node's resident memory, in MB. */
const measureMb = async (count: number): Promise<number> => {
  const cluster = await startCluster()
  try {
    const node = cluster.node("n1")
    const file = Path.join(cluster.folder, "idle.mjs")
    await writeFile(file, source)
    const { code, stderr } = await shoal(["deploy", file, "--server", node.http])
    if (code !== 0) throw new Error(stderr)
    const residentMb = () => Number(execFileSync("ps", ["-o", "rss=", "-p", String(node.process.pid)])) * 1024 / 1e6
    const before = residentMb()
    const sockets: Array<WebSocket> = []
    while (sockets.length < count) {
      sockets.push(...await Promise.all(Array.from({ length: 20 }, () => connect(`${node.http}/function/idle`))))
    }
    if (sockets.some(({ readyState }) => readyState !== WebSocket.OPEN)) throw new Error("a WebSocket closed early")
    return residentMb() - before
  } finally {
    await cluster.stop()
  }
}

export const run: Benchmark = async () => [
  row("gateway memory for 5,000 idle WebSockets", "MB", [await measureMb(5000)])
]
