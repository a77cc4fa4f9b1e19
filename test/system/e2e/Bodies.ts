/** Functions that exchange slices of one pseudorandom pattern, so that a client can verify every byte.
 *
 * A function responds with `size` bytes from `offset`, written `piece` bytes at a time and wrapping around at the end
 * of the pattern. It returns the CRC-32 of the request body in `x-crc`. The servers also echo raw WebSocket bytes. */
import { createCipheriv } from "node:crypto"
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"

export const pattern = createCipheriv("aes-128-ctr", Buffer.alloc(16), Buffer.alloc(16)).update(Buffer.alloc(4 << 20))

const common = `import { createCipheriv } from "node:crypto"
import { crc32 } from "node:zlib"
const pattern = createCipheriv("aes-128-ctr", Buffer.alloc(16), Buffer.alloc(16)).update(Buffer.alloc(4 << 20))
function* pieces({ offset = 0, size = 0, piece }) {
  for (let at = 0; at < size;) {
    const start = (Number(offset) + at) % pattern.length
    const chunk = pattern.subarray(start, start + Math.min(piece, size - at))
    at += chunk.length
    yield chunk
  }
}
const respond = async (url, body) => {
  const query = Object.fromEntries(new URL(url, "http://host").searchParams)
  let crc = 0
  for await (const chunk of body ?? []) crc = crc32(chunk, crc)
  const length = query.declared === "true" ? { "content-length": query.size } : {}
  const headers = { "x-crc": String(crc), "content-type": query.type ?? "application/octet-stream", ...length }
  return { headers, chunks: pieces(query) }
}
`

const handler = `${common}
export default async ({ body, url }) => {
  const { chunks, headers } = await respond(url, body)
  return new Response(ReadableStream.from(chunks), { headers })
}`

const server = `import { createServer } from "node:http"
import { pipeline } from "node:stream/promises"
${common}
createServer((request, response) => {
  respond(request.url, request)
    .then(({ chunks, headers }) => pipeline(chunks, response.writeHead(200, headers)))
    .catch(() => response.destroy())
}).on("upgrade", (_, socket) => {
  socket.write("HTTP/1.1 101 Switching Protocols\\r\\nConnection: Upgrade\\r\\nUpgrade: websocket\\r\\n\\r\\n")
  socket.on("error", () => {}).pipe(socket)
}).listen({ port: process.env.PORT, host: "127.0.0.1", backlog: 4096 })`

export const kinds = ["worker", "app", "command"] as const
export type Kind = typeof kinds[number]

/** Writes a function into `folder`, and returns the path to deploy. */
export const write = (folder: string, kind: Kind): string => {
  const directory = Path.join(folder, kind)
  const file = Path.join(directory, "index.mjs")
  Fs.mkdirSync(directory)
  Fs.writeFileSync(file, kind === "worker" ? handler : server)
  if (kind === "worker") return file
  const settings = kind === "app" ? { runtime: "process" } : { command: [process.execPath, "index.mjs"] }
  Fs.writeFileSync(Path.join(directory, "function.json"), JSON.stringify(settings))
  return directory
}
