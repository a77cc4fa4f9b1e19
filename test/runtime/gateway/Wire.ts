/** A raw TCP client for sending requests that HTTP libraries would not allow. */
import * as Net from "node:net"

export class Wire implements AsyncDisposable {
  /** Everything received so far, as Latin-1. */
  text = ""
  /** How the connection ended: `end`, or the code of its error. */
  readonly ended: Promise<string>
  readonly #socket: Net.Socket
  readonly #changed = new Set<() => void>()

  constructor({ port }: { readonly port: number }) {
    this.#socket = Net.connect({ port, host: "127.0.0.1", allowHalfOpen: true })
    const { promise, resolve } = Promise.withResolvers<string>()
    this.ended = promise
    this.#socket.setEncoding("latin1")
    this.#socket.on("data", (text: string) => {
      this.text += text
      for (const look of this.#changed) look()
    })
    this.#socket.on("end", () => resolve("end"))
    this.#socket.on("error", (error: NodeJS.ErrnoException) => resolve(error.code ?? ""))
  }

  /** Sends the lines as a request head, followed by the raw body. */
  request(lines: ReadonlyArray<string>, body: string | Uint8Array = ""): this {
    return this.send(`${lines.join("\r\n")}\r\n\r\n`).send(body)
  }

  send(bytes: string | Uint8Array): this {
    if (typeof bytes === "string") this.#socket.write(bytes, "latin1")
    else this.#socket.write(bytes)
    return this
  }

  /** Closes the sending side only. */
  half(): this {
    this.#socket.end()
    return this
  }

  /** Disconnects as if the client process had been killed. */
  leave(): void {
    this.#socket.destroy()
  }

  /** Resolves with the received text once the pattern has matched `times` times. */
  async until(pattern: RegExp, times = 1): Promise<string> {
    while ([...this.text.matchAll(new RegExp(pattern, "g"))].length < times) {
      const { promise, resolve } = Promise.withResolvers<void>()
      this.#changed.add(resolve)
      await promise
      this.#changed.delete(resolve)
    }
    return this.text
  }

  [Symbol.asyncDispose](): Promise<void> {
    this.leave()
    return Promise.resolve()
  }
}

/** Parses the JSON body of the last response. */
export const errorOf = (text: string): Readonly<Record<string, unknown>> =>
  JSON.parse(text.slice(text.lastIndexOf("{")))
