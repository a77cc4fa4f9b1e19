/** Refuses a list of releases that anyone on the network could have changed. The list holds each archive's digest. */
import * as Effect from "effect/Effect"
import { isLoopback } from "../../../library/membership/Loopback.ts"
import { SourceError } from "../ReleaseSource.ts"
import * as Http from "./Http.ts"

/** This fails the source, and not the node's start, which would take a running node down with its next upgrade. */
export const requireSecure = (url: string, remedy: string): Effect.Effect<void, SourceError> => {
  const { hostname = "", protocol } = URL.parse(url) ?? {}
  const message = `${Http.redactUrl(url)} is not encrypted, so anyone on the network could supply a release: ${remedy}`
  return protocol === "http:" && !isLoopback(hostname)
    ? Effect.fail(new SourceError({ reason: "signature", message }))
    : Effect.void
}
