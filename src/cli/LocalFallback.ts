/** Finds another node on this machine when the one at the usual address has ended, as after `kill -9` of the first of `shoal dev`.
 *
 * Boundary: only names it. Which cluster a command speaks to is said by a person. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import { NodeHttp } from "../os/NodeHttp.ts"

const patienceMs = 500

const isReady = (url: string): Effect.Effect<boolean> =>
  Effect.callback((resume) => {
    const asked = NodeHttp.get(`${url}/readyz`, { timeout: patienceMs }, (response) => {
      let text = ""
      response.setEncoding("utf8").on("data", (part: string) => {
        text += part
        if (text.length > 100) asked.destroy()
      }).on("close", () => resume(Effect.succeed(text === `{"status":"ready"}`)))
    })
    asked.on("timeout", () => asked.destroy()).on("error", () => resume(Effect.succeed(false)))
  })

/** The first node that is ready on one of these ports. */
export const find = (ports: ReadonlyArray<number>): Effect.Effect<string | undefined> =>
  Effect.map(Effect.findFirst(ports.map((port) => `http://127.0.0.1:${port}`), isReady), Option.getOrUndefined)
