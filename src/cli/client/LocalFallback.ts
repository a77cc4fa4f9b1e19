/** Looks for another local node when the default address refuses connections, for example after a `shoal dev` node
 * is killed. The node is only suggested, never used automatically, because it may belong to a different cluster. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as HttpProbe from "../../os/net/HttpProbe.ts"

const isReady = (url: string): Effect.Effect<boolean> =>
  HttpProbe.get(`${url}/readyz`).pipe(
    Effect.timeoutOption("500 millis"),
    Effect.map(Option.exists(({ body }) => body === `{"status":"ready"}`))
  )

/** Returns the URL of the first ready node on one of these ports. */
export const find = (ports: ReadonlyArray<number>): Effect.Effect<string | undefined> =>
  Effect.map(Effect.findFirst(ports.map((port) => `http://127.0.0.1:${port}`), isReady), Option.getOrUndefined)
