// logouts.ts: a stream of the sessions that any member removes
import { Effect, Stream } from "effect"
import { Sessions } from "./logins.ts"

export const logouts = Stream.unwrap(Effect.map(Sessions, ({ changes }) => changes)).pipe(
  Stream.filter((change) => change._tag === "Remove")
)
