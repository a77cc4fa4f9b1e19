/** A minimal keep-alive HTTP client that leaves most of the CPU to the servers under test. It parses only the
 * responses they send. */
import * as Net from "node:net"

export interface Target {
  readonly port: number
  readonly path: string
}

export interface Connection {
  /** Sends one request and waits for the full response. Rejects if the response is unexpected. */
  readonly call: () => Promise<void>
  readonly close: () => void
}

const ok = "HTTP/1.1 200"

/** Returns the response's end offset, or 0 if it is incomplete. */
const endOf = (text: string): number => {
  const head = text.indexOf("\r\n\r\n")
  if (head === -1) return 0
  if (!text.startsWith(ok)) throw new Error(`unexpected response: ${text.slice(0, 300)}`)
  const length = /\r\ncontent-length: *(\d+)/i.exec(text.slice(0, head))?.[1]
  if (length === undefined) throw new Error(`the response has no Content-Length: ${text.slice(0, head)}`)
  const end = head + 4 + Number(length)
  return text.length >= end ? end : 0
}

export const requestOf = ({ path, port }: Target, body: string | undefined): string => {
  const head = `${body === undefined ? "GET" : "POST"} ${path} HTTP/1.1\r\nhost: 127.0.0.1:${port}\r\n`
  return body === undefined
    ? `${head}\r\n`
    : `${head}content-type: application/json\r\ncontent-length: ${Buffer.byteLength(body)}\r\n\r\n${body}`
}

export const connect = (target: Target, body?: string): Promise<Connection> =>
  new Promise((connected, failed) => {
    const request = requestOf(target, body)
    let text = ""
    let answered = (): void => {}
    let refused = failed
    const socket = Net.connect({ host: "127.0.0.1", port: target.port, noDelay: true }, () =>
      connected({
        call: () =>
          new Promise<void>((resolve, reject) => {
            answered = resolve
            refused = reject
            text = ""
            socket.write(request)
          }),
        close: () => void socket.destroy()
      }))
    socket.setEncoding("latin1").on("data", (part) => {
      text += part
      try {
        if (endOf(text) === text.length) answered()
      } catch (error) {
        refused(error)
      }
    })
    socket.on("error", (error) => refused(error))
    socket.on("close", () => refused(new Error("the server closed the connection")))
  })
