/** Asks the user to confirm a destructive command. */
import * as Effect from "effect/Effect"
import { createInterface } from "node:readline"
import { Session } from "../Session.ts"

/** Whether the command runs in a terminal that can answer. */
export const canAsk: Effect.Effect<boolean, never, Session> = Effect.map(
  Session,
  ({ input, terminal }) => terminal.interactive && "isTTY" in input()
)

/** Prints the question, and returns whether the answer is yes. */
export const confirm = Effect.fnUntraced(function*(question: string) {
  const { input, printError } = yield* Session
  yield* printError(`${question} [y/N] `)

  const reader = createInterface({ input: input(), terminal: false })
  const line = yield* Effect.ensuring(
    Effect.promise(() => reader[Symbol.asyncIterator]().next()),
    Effect.sync(() => reader.close())
  )
  return /^y(es)?$/i.test(String(line.value).trim())
})
