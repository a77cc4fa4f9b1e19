/** Probes a health endpoint such as `/readyz` over plain HTTP. */
import * as Effect from "effect/Effect"
import { NodeHttp } from "./NodeHttp.ts"

const maxBodyLength = 1024

/** Returns the status and the start of the body. The status is 0 if the request fails.
 * Callers apply their own timeout. */
export const get = (url: string): Effect.Effect<{ readonly status: number; readonly body: string }> =>
  Effect.callback((resume) => {
    const request = NodeHttp.get(url, { agent: false }, (response) => {
      let body = ""
      response.setEncoding("utf8").on("data", (chunk: string) => {
        body += chunk
        if (body.length > maxBodyLength) request.destroy()
      }).on("close", () => resume(Effect.succeed({ status: response.statusCode ?? 0, body })))
    })
    request.on("error", () => resume(Effect.succeed({ status: 0, body: "" })))
    return Effect.sync(() => request.destroy())
  })
