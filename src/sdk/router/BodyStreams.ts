/** Gives body streams two properties of workerd's: any buffer is a valid chunk, and some streams know their length. */

/** The number of bytes in each stream that is known to have a fixed length. */
export const lengths = new WeakMap<object, string>()

const toBytes = (chunk: unknown): unknown => {
  if (chunk instanceof ArrayBuffer) return new Uint8Array(chunk)
  const isOtherView = ArrayBuffer.isView(chunk) && !(chunk instanceof Uint8Array)
  return isOtherView ? new Uint8Array(chunk.buffer, chunk.byteOffset, chunk.byteLength) : chunk
}

function getReader(this: ReadableStream, options?: { readonly mode?: "byob" }): unknown {
  const reader: ReadableStreamDefaultReader = Object.getPrototypeOf(this).getReader.call(this, options)
  if (options?.mode !== undefined) return reader

  const read = reader.read.bind(reader)
  return Object.assign(reader, { read: () => read().then(({ done, value }) => ({ value: toBytes(value), done })) })
}

/** Makes a stream's readers yield `Uint8Array`s. It changes the stream itself, because Shoal recognizes the body of a
 * fetched or a text response by its identity. */
export const acceptBuffers = (stream: ReadableStream): void => {
  Object.defineProperty(stream, "getReader", { value: getReader, configurable: true, writable: true })
}

export const acceptsBuffers = (value: unknown): value is ReadableStream =>
  value instanceof ReadableStream && Object.hasOwn(value, "getReader")

export const isUnused = (stream: ReadableStream): boolean =>
  !stream.locked && !process.getBuiltinModule("node:stream").Readable.isDisturbed(Object(stream))

/** Whether the runtime produced a stream's bytes, as it does for a request, a response, a blob and their copies. */
export const isByteStream = (stream: ReadableStream): boolean => {
  try {
    stream.getReader({ mode: "byob" }).releaseLock()
    return true
  } catch {
    // The standard has no other way to ask.
    return false
  }
}

/** Copies a stream on demand. Its chunks are copied too, because a byte stream takes over their buffers. */
export const toByteStream = (stream: ReadableStream, length?: string | null): ReadableStream => {
  let reader: ReadableStreamDefaultReader | undefined
  const copy = new ReadableStream({
    type: "bytes",
    async pull(controller) {
      reader ??= stream.getReader()
      for (let next = await reader.read(); !next.done; next = await reader.read()) {
        const bytes = toBytes(next.value)
        const chunk = new Uint8Array(bytes instanceof Uint8Array ? bytes : Buffer.from(Object(bytes)))
        if (chunk.length > 0) return controller.enqueue(chunk)
      }
      controller.close()
      controller.byobRequest?.respond(0)
    },
    cancel: (reason) => (reader ?? stream).cancel(reason)
  })
  if (typeof length === "string") lengths.set(copy, length)
  return copy
}
