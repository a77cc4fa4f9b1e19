/** Encodes a call's metadata as nine lines of text, followed by its header block. This is much faster than JSON. PURE.
 *
 * The encoder and decoder always run the same Shoal release. HTTP forbids newlines in these fields, but a call
 * forwarded by another node could still contain them. The encoder replaces any newlines with spaces. */
import type * as Executor from "../../../contract/protocol/Executor.ts"

const line = (text: string): string => text.includes("\n") ? text.replaceAll("\n", " ") : text

export const encode = (head: Executor.CallHead): string => {
  const { base = "", callId, client = "", depth, hasBody = true, headers, method, origin = "", timeoutMs, url } = head
  const request = `${line(callId)}\n${line(method)}\n${line(url)}\n${timeoutMs}\n${depth}`
  return `${request}\n${line(origin)}\n${line(base)}\n${line(client)}\n${hasBody ? "body" : ""}\n${headers}`
}

export const decode = (text: string): Executor.CallHead => {
  let end = -1
  const next = (): string => {
    const start = end + 1
    end = text.indexOf("\n", start)
    return text.slice(start, end)
  }

  return {
    callId: next(),
    method: next(),
    url: next(),
    timeoutMs: Number(next()),
    depth: Number(next()),
    origin: next() || undefined,
    base: next() || undefined,
    client: next() || undefined,
    hasBody: next() !== "",
    headers: text.slice(end + 1)
  }
}
