/** Encodes a call's metadata as nine fixed lines of text, followed by two lines per header. This is much faster than
 * JSON. PURE.
 *
 * The encoder and decoder always run the same Shoal release. HTTP forbids newlines in these fields, but a call
 * forwarded by another node could still contain them. The encoder replaces any newlines with spaces. */
import type * as Executor from "../functions/protocol/Executor.ts"

const line = (text: string): string => text.includes("\n") ? text.replaceAll("\n", " ") : text

export const encode = (head: Executor.CallHead): string => {
  const { base = "", callId, client = "", depth, hasBody = true, headers, method, origin = "", timeoutMs, url } = head
  let text = `${line(callId)}\n${line(method)}\n${line(url)}\n${timeoutMs}\n${depth}\n${line(origin)}\n${line(base)}\n${
    line(client)
  }\n${hasBody ? "body" : ""}`
  for (const pair of headers) text += `\n${line(pair[0])}\n${line(pair[1])}`
  return text
}

const fixed = 9

class Head implements Executor.CallHead {
  readonly callId: string
  readonly method: string
  readonly url: string
  readonly timeoutMs: number
  readonly depth: number
  readonly origin: string | undefined
  readonly base: string | undefined
  readonly client: string | undefined
  readonly hasBody: boolean
  readonly #lines: ReadonlyArray<string>
  #headers: ReadonlyArray<readonly [string, string]> | undefined

  constructor(lines: ReadonlyArray<string>) {
    const [callId = "", method = "", url = "", timeoutMs, depth, origin, base, client, body] = lines
    this.callId = callId
    this.method = method
    this.url = url
    this.timeoutMs = Number(timeoutMs)
    this.depth = Number(depth)
    this.origin = origin === "" ? undefined : origin
    this.base = base === "" ? undefined : base
    this.client = client === "" ? undefined : client
    this.hasBody = body !== ""
    this.#lines = lines
  }

  get headers(): ReadonlyArray<readonly [string, string]> {
    if (this.#headers !== undefined) return this.#headers
    const pairs: Array<[string, string]> = []
    for (let at = fixed; at + 1 < this.#lines.length; at += 2) {
      pairs.push([this.#lines[at] ?? "", this.#lines[at + 1] ?? ""])
    }
    return this.#headers = pairs
  }
}

export const decode = (text: string): Executor.CallHead => new Head(text.split("\n"))
