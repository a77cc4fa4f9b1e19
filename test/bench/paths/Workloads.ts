/** Load generators. `wrk` sends plain HTTP, and `h2load` sends HTTPS because `wrk` supports neither SNI nor HTTP/2. */
import { execFile } from "node:child_process"
import * as Http from "node:http"
import type { Duplex } from "node:stream"
import { promisify } from "node:util"
import { request } from "../../system/e2e/LocalCluster.ts"
import type { Ports } from "../../system/e2e/Site.ts"

export interface Target extends Ports {
  readonly host: string
}

export interface Load {
  readonly calls: number
  readonly perSecond: number
}

/** Rejects if any call fails. */
export type Workload = (target: Target, seconds: number) => Promise<Load>

const browser = [
  "User-Agent: Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 Chrome/140.0 Safari/537.36",
  "Accept: text/html,*/*;q=0.8",
  "Accept-Encoding: gzip, deflate, br, zstd",
  "Accept-Language: en-US,en;q=0.9",
  "Cookie: session=0123456789abcdef0123456789abcdef"
].flatMap((header) => ["-H", header])

const wrk = (path: string, ...flags: ReadonlyArray<string>): Workload => async ({ host, plain }, seconds) => {
  const url = `http://127.0.0.1:${plain}${path}`
  // `wrk` counts redirects as successes, and ignores the body.
  const { body, status } = await request(url, { headers: { host } })
  if (status !== 200 || body.length !== (Number(path.slice(1)) || "hello".length)) {
    throw new Error(`${host} responded with status ${status} and ${body.length} bytes`)
  }
  const args = ["-t1", `-d${seconds}s`, "--timeout=30s", ...flags, "-H", `Host: ${host}`, ...browser]
  const { stdout } = await promisify(execFile)("wrk", [...args, url])
  if (/Non-2xx|Socket errors/.test(stdout)) throw new Error(`requests to ${host} failed:\n${stdout}`)
  return {
    calls: Number(/(\d+) requests in/.exec(stdout)?.[1]),
    perSecond: Number(/Requests\/sec:\s*([\d.]+)/.exec(stdout)?.[1])
  }
}

const h2load = (...flags: ReadonlyArray<string>): Workload => async ({ host, tls }, seconds) => {
  const args = [...flags, `-D${seconds}`, ...browser, `--connect-to=127.0.0.1:${tls}`, `https://tls.${host}:${tls}/`]
  const { stdout } = await promisify(execFile)("h2load", args)
  if (!stdout.includes(" 0 failed, 0 errored") || !stdout.includes(" 0 3xx, 0 4xx, 0 5xx")) {
    throw new Error(`requests to ${host} failed:\n${stdout}`)
  }
  return { calls: Number(/(\d+) succeeded/.exec(stdout)?.[1]), perSecond: Number(/([\d.]+) req\/s/.exec(stdout)?.[1]) }
}

const connect = ({ host, plain }: Target): Promise<Duplex> =>
  new Promise((resolve, reject) => {
    const key = { "sec-websocket-key": "dGhlIHNhbXBsZSBub25jZQ==", "sec-websocket-version": "13" }
    const headers = { host, connection: "Upgrade", upgrade: "websocket", ...key }
    Http.get({ host: "127.0.0.1", port: plain, headers, agent: false })
      .on("upgrade", (_, socket) => resolve(socket))
      .on("response", ({ statusCode }) => reject(new Error(`${host} refused a WebSocket with ${statusCode}`)))
      .on("error", reject)
  })

/** A binary frame of 64 bytes with a mask of zeros. */
const message = Buffer.concat([Buffer.of(0x82, 0x80 | 64), Buffer.alloc(4 + 64)])

const messages: Workload = async (target, seconds) => {
  const sockets = await Promise.all(Array.from({ length: 32 }, () => connect(target)))
  const began = performance.now()
  let calls = 0
  await Promise.all(sockets.map((socket) =>
    new Promise((resolve, reject) => {
      socket.on("error", reject).on("end", () => reject(new Error("a WebSocket closed early"))).on("data", () => {
        calls++
        if (performance.now() - began < seconds * 1000) socket.write(message)
        else resolve(socket.destroy())
      }).write(message)
    })
  ))
  return { calls, perSecond: calls * 1000 / (performance.now() - began) }
}

export const all = {
  small: wrk("/", "-c32"),
  "64 KiB": wrk("/65536", "-c32"),
  "1 MiB": wrk("/1048576", "-c8"),
  "1 MiB upload": wrk("/", "-c8", "-s", `${import.meta.dirname}/upload.lua`),
  HTTPS: h2load("--h1", "-c32"),
  "HTTP/2": h2load("-c4", "-m8"),
  WebSocket: messages
}
