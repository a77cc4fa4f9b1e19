/** Accepts a gzip-compressed bundle, because an app's file index is most of what a small redeploy uploads. */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { maxBundleBytes } from "../functions/Manifest.ts"
import * as HttpBody from "../os/HttpBody.ts"
import { type AdminError, badRequest } from "./AdminError.ts"

/** Returns an uncompressed bundle unchanged. No module starts with the two bytes that identify gzip. */
export const decompress = (bundle: Uint8Array): Effect.Effect<Uint8Array, AdminError> =>
  bundle[0] !== 0x1f || bundle[1] !== 0x8b ? Effect.succeed(bundle) : HttpBody.read(
    Stream.fromReadableStream<Uint8Array, AdminError>({
      evaluate: () => new Blob([Uint8Array.from(bundle)]).stream().pipeThrough(new DecompressionStream("gzip")),
      onError: () => badRequest("the bundle is not valid gzip data")
    }),
    { maxBytes: maxBundleBytes, tooLarge: () => badRequest(`the decompressed bundle exceeds ${maxBundleBytes} bytes`) }
  )
