/** An HTTP client for the platform tests. */
import * as Http from "node:http"
import * as Net from "node:net"

export interface Answer {
  /** 0 if there was no response. */
  readonly status: number
  readonly body: string
  /** Identifies the node process that served the call. */
  readonly run: string
}

/** Sends a request on a new connection. */
export const call = (url: string): Promise<Answer> =>
  new Promise((resolve) => {
    const fail = ({ message }: Error) => resolve({ status: 0, body: message, run: "" })
    Http.get(url, { agent: false }, (response) => {
      let body = ""
      response.setEncoding("utf8").on("data", (text: string) => {
        body += text
      })
      response.on("error", fail).on("end", () => {
        const run = String(response.headers["x-call-id"]).split("-", 1)[0] ?? ""
        resolve({ status: response.statusCode ?? 0, body, run })
      })
    }).on("error", fail)
  })

export const freePort = (): Promise<number> =>
  new Promise((resolve) => {
    const server = Net.createServer().listen(0, "127.0.0.1", () => {
      const address = server.address()
      server.close(() => resolve(typeof address === "object" && address !== null ? address.port : 0))
    })
  })
