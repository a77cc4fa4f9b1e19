/** An HTTPS server on loopback with a self-signed certificate. */
import * as Effect from "effect/Effect"
import * as Fs from "node:fs"
import type { RequestListener } from "node:http"
import * as Https from "node:https"
import type { AddressInfo } from "node:net"
import * as Path from "node:path"

export const certFile = Path.join(import.meta.dirname, "../fixtures/tls/loopback.pem")
export const keyFile = Path.join(import.meta.dirname, "../fixtures/tls/key.pem")

/** Returns the server's origin. With `requestCert`, clients must present the same certificate. */
export const make = Effect.fnUntraced(function*(listener: RequestListener, options: Https.ServerOptions = {}) {
  const cert = Fs.readFileSync(certFile)
  const server = Https.createServer({ cert, ca: cert, key: Fs.readFileSync(keyFile), ...options }, listener)
  yield* Effect.addFinalizer(() => Effect.sync(() => server.close().closeAllConnections()))
  yield* Effect.callback<void>((resume) => void server.listen(0, "127.0.0.1", () => resume(Effect.void)))
  return `https://127.0.0.1:${(server.address() as AddressInfo).port}`
})
