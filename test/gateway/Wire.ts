/** A client that speaks HTTP byte for byte, as no library would. */
import * as Net from "node:net"

export class Wire implements AsyncDisposable {
  /** All that has come, each byte as one character. */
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

  /** Sends lines with CRLF between them and an empty one after them, then what follows as it is. */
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

  /** Ends as a process that was ended: its system closes the connection. */
  leave(): void {
    this.#socket.destroy()
  }

  /** Resolves with all the text once it matches so many times. */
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

/** The JSON of the last answer. */
export const errorOf = (text: string): Readonly<Record<string, unknown>> =>
  JSON.parse(text.slice(text.lastIndexOf("{")))
