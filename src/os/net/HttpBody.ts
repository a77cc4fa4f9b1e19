/** Reads an HTTP body into memory, up to a size limit. */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"

/** Stops reading and fails with `tooLarge()` as soon as the body exceeds `maxBytes`. */
export const read = Effect.fnUntraced(function*<E, TooLarge>(
  body: Stream.Stream<Uint8Array, E>,
  { maxBytes, tooLarge }: { readonly maxBytes: number; readonly tooLarge: () => TooLarge }
): Effect.fn.Return<Buffer<ArrayBuffer>, E | TooLarge> {
  const chunks: Array<Uint8Array> = []
  let size = 0
  yield* Stream.runForEach(body, (chunk) => {
    chunks.push(chunk)
    size += chunk.length
    return size <= maxBytes ? Effect.void : Effect.fail(tooLarge())
  })
  return Buffer.concat(chunks)
})
