/** Decompresses gzipped bundles. Clients compress bundles because an app's bundle includes its asset index, which would
 * otherwise be most of the upload when only a few files have changed. */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { maxBundleBytes } from "../../contract/Manifest.ts"
import * as HttpBody from "../../os/net/HttpBody.ts"
import { type AdminError, badRequest } from "../api/AdminError.ts"

/** Decompresses `bundle` if it starts with gzip's magic number, and otherwise returns it unchanged. The check is safe
 * because no JavaScript module starts with those bytes. */
export const decompress = (bundle: Uint8Array): Effect.Effect<Uint8Array, AdminError> =>
  bundle[0] !== 0x1f || bundle[1] !== 0x8b ? Effect.succeed(bundle) : HttpBody.read(
    Stream.fromReadableStream<Uint8Array, AdminError>({
      evaluate: () => new Blob([Uint8Array.from(bundle)]).stream().pipeThrough(new DecompressionStream("gzip")),
      onError: () => badRequest("the bundle is not valid gzip data")
    }),
    { maxBytes: maxBundleBytes, tooLarge: () => badRequest(`the decompressed bundle exceeds ${maxBundleBytes} bytes`) }
  )
