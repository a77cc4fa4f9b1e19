/** A test HTTP server that records requests and sends scripted responses. */
import * as Effect from "effect/Effect"
import * as Http from "node:http"
import type { AddressInfo } from "node:net"
import { Readable } from "node:stream"

export interface ReceivedRequest {
  readonly method: string
  readonly url: string
  readonly headers: Http.IncomingHttpHeaders
  readonly body: Buffer
}

export interface Answer {
  readonly status?: number
  readonly headers?: Readonly<Record<string, string>>
  readonly body?: string | Uint8Array | Readable
}

/** Returns a body that stalls after its first chunk. */
export const silent = (): Readable => {
  const body = new Readable({ read: () => {} })
  body.push("{")
  return body
}
export const endless = (): Readable => {
  const part = Buffer.alloc(64 * 1024, " ")
  return new Readable({
    read() {
      this.push(part)
    }
  })
}

export interface Server {
  readonly origin: string
  readonly host: string
  readonly asked: Array<ReceivedRequest>
  /** Return undefined to leave the request hanging. */
  answer: (asked: ReceivedRequest) => Answer | undefined
}

export const make = Effect.acquireRelease(
  Effect.callback<{ readonly server: Server; readonly http: Http.Server }>((resume) => {
    const http = Http.createServer((request, response) => {
      const parts: Array<Buffer> = []
      request.on("data", (part: Buffer) => parts.push(part)).on("end", () => {
        const { headers, method = "", url = "" } = request
        const asked = { method, url, headers, body: Buffer.concat(parts) }
        server.asked.push(asked)
        const answer = server.answer(asked)
        if (answer === undefined) return
        response.writeHead(answer.status ?? 200, answer.headers)
        if (answer.body instanceof Readable && method !== "HEAD") answer.body.pipe(response)
        else response.end(method === "HEAD" ? undefined : answer.body)
      })
    })
    const server: Server = { origin: "", host: "", asked: [], answer: () => ({ status: 404 }) }
    http.listen(0, "127.0.0.1", () => {
      const host = `127.0.0.1:${(http.address() as AddressInfo).port}`
      resume(Effect.succeed({ http, server: Object.assign(server, { host, origin: `http://${host}` }) }))
    })
  }),
  ({ http }) =>
    Effect.callback<void>((resume) => {
      http.close(() => resume(Effect.void))
      http.closeAllConnections()
    })
).pipe(Effect.map(({ server }) => server))
