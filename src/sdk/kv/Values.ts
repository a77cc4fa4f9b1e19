/** Converts a binding's keys, values and metadata to and from their stored form. Invalid input throws `KvError`. */
import * as KvLink from "../../contract/protocol/KvLink.ts"
import type * as Namespace from "./Namespace.ts"
import * as Operations from "./Operations.ts"

export type Decode = (bytes: Uint8Array) => unknown

/** Unlike `TextDecoder`, this keeps a byte order mark. */
export const toText = (bytes: Uint8Array): string =>
  Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString()

export const parseJson = (text: string): unknown => {
  try {
    return JSON.parse(text)
  } catch {
    // The original error quotes the value, and would end up in the log.
    throw new SyntaxError("the stored value is not valid JSON")
  }
}

const decoders: Readonly<Record<keyof Namespace.Values, Decode>> = {
  text: toText,
  json: (bytes) => parseJson(toText(bytes)),
  arrayBuffer: (bytes) => bytes.length === 0 ? new ArrayBuffer(0) : bytes.buffer,
  stream: (bytes) =>
    new ReadableStream({
      type: "bytes",
      start: (controller) => {
        if (bytes.length > 0) controller.enqueue(bytes as Uint8Array<ArrayBuffer>)
        controller.close()
      }
    })
}

export const decoderOf = (type: keyof Namespace.Values | null | undefined): Decode =>
  Object.hasOwn(decoders, type ?? "text")
    ? decoders[type ?? "text"]
    : Operations.invalid(`the type must be "text", "json", "arrayBuffer" or "stream"`)

/** Copies the bytes, because the caller may change them before they are sent. */
export const toBytes = (value: unknown): Uint8Array => {
  if (typeof value === "string") return Buffer.from(value)
  if (typeof value === "number" || typeof value === "boolean") return Buffer.from(String(value))
  const view = value instanceof ArrayBuffer ? new Uint8Array(value) : value
  if (!ArrayBuffer.isView(view)) {
    return Operations.invalid("the value must be a string, an ArrayBuffer, an ArrayBufferView or a ReadableStream")
  }
  Operations.checkSize("the value", view.byteLength, KvLink.maxValueBytes)
  return Buffer.from(new Uint8Array(view.buffer, view.byteOffset, view.byteLength))
}

export const isStream = (value: unknown): value is AsyncIterable<unknown> =>
  typeof value === "object" && value !== null && Symbol.asyncIterator in value

/** Reads a stream in the instance, so that a slow one holds none of the node's resources. */
export const collect = async (stream: AsyncIterable<unknown>): Promise<Uint8Array> => {
  const chunks: Array<Uint8Array> = []
  let size = 0
  for await (const chunk of stream) {
    const bytes = toBytes(chunk)
    Operations.checkSize("the value", size += bytes.length, KvLink.maxValueBytes)
    chunks.push(bytes)
  }
  return Buffer.concat(chunks)
}

export const toJson = (metadata: unknown): string | undefined => {
  try {
    return metadata === null ? undefined : JSON.stringify(metadata)
  } catch {
    return Operations.invalid("the metadata cannot be converted to JSON")
  }
}

/** Workers KV converts any key to text. Only numbers are converted here, so that `undefined` is never a key. */
export const toKey = (key: unknown): unknown => typeof key === "number" ? String(key) : key
