/** Probes a health endpoint such as `/readyz` over plain HTTP. */
import * as Effect from "effect/Effect"
import * as HttpRequest from "./HttpRequest.ts"

/** The status is 0 if the request fails, or if the body is too long for a health endpoint. Callers apply their own
 * timeout. */
export const get = (url: string): Effect.Effect<{ readonly status: number; readonly body: string }> =>
  Effect.match(HttpRequest.send({ url, agent: false }, { maxBytes: 64 * 1024 }), {
    onSuccess: ({ body, status }) => ({ status, body: String(body) }),
    onFailure: () => ({ status: 0, body: "" })
  })
