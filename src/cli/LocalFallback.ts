/** Looks for another local node when the default address refuses connections, for example after a `shoal dev` node
 * is killed. The node is only suggested, never used automatically, because it may belong to a different cluster. */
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

/** Returns the URL of the first ready node on one of these ports. */
export const find = (ports: ReadonlyArray<number>): Effect.Effect<string | undefined> =>
  Effect.map(Effect.findFirst(ports.map((port) => `http://127.0.0.1:${port}`), isReady), Option.getOrUndefined)
